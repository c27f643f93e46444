import {
  HttpResponse, type Infer, invariant, job, maySee, pagedQuery, plugin, query, read, Rejection, t, table, TimeZone, type View, write,
} from "@hostd/sdk";
import { logIn, logOut, me, signUp, userOf, users } from "./accounts";

const PAGE_SIZE = 10;
const LIST_LENGTH_MAX = 100;
const FILE_BYTES_MAX = 4_000_000;

const Team = t.record("Team", { name: t.text, members: t.list(t.text), digest: t.text.optional() });
const teams = table("teams", Team, { key: ["name"], indexes: { by_member: ["members"] } });

const Issue = t.record("Issue", {
  id: t.u64,
  team: t.text,
  title: t.text,
  words: t.list(t.text),
  author: t.text,
  created: t.timestamp,
  open: t.bool,
  closedBy: t.text.optional(),
  attachments: t.list(t.record("Attachment", { id: t.u64, name: t.text, type: t.text })),
});
const issues = table("issues", Issue, {
  key: ["id"],
  indexes: { by_state: ["team", "open"], by_word: ["team", "open", "words"], by_age: ["team", "created"] },
});

const files = table("files", t.record("StoredFile", { id: t.u64, issue: t.u64, type: t.text, body: t.bytes }), { key: ["id"] });

function ownTeam(view: View, name: string): Infer<typeof Team> {
  const team = view.table(teams).get(name);
  if (!team?.members.includes(userOf(view))) throw new Rejection("not_member", "You are not in this team.");
  return team;
}

function ownIssue(view: View, id: bigint): Infer<typeof Issue> {
  const issue = view.table(issues).get(id);
  if (!issue) throw Rejection.notFound(`There is no issue #${id}.`);
  ownTeam(view, issue.team);
  return issue;
}

function shortText(text: string): string {
  if (text.trim() === "" || text.length > 200) throw Rejection.invalidArgument("Write 1 to 200 characters.");
  return text;
}

function appended<T>(list: T[], item: T): T[] {
  if (list.length >= LIST_LENGTH_MAX) throw Rejection.invalidArgument(`There can be ${LIST_LENGTH_MAX} at most.`);
  return [...list, item];
}

const wordsOf = (text: string): string[] => text.normalize().toLowerCase().match(/[\p{L}\p{M}\p{N}]+/gu) ?? [];

const teamsOf = query({ args: { user: t.text }, row: Team, sql: "select * from teams where :user = any(members) order by name" });

const myTeams = read({
  help: "Lists the caller's teams.",
  reply: t.list(Team),
  run: (view) => view.query(teamsOf, { user: userOf(view) }),
});

const createTeam = write({
  help: "Creates a team, with the caller as its member.",
  args: { name: t.text },
  rejects: ["taken"],
  run(ctx, { name }) {
    if (ctx.table(teams).has(shortText(name))) throw ctx.reject("taken", "This name is taken.");
    ctx.table(teams).insert({ name, members: [userOf(ctx)] });
  },
});

const addMember = write({
  help: "Adds a user to one of the caller's teams.",
  args: { team: t.text, user: t.text },
  rejects: ["not_member"],
  run(ctx, { team, user }) {
    const row = ownTeam(ctx, team);
    // Otherwise anybody could join the team by signing up with this name.
    if (!ctx.table(users).has(shortText(user))) throw Rejection.notFound("Nobody has this name.");
    if (!row.members.includes(user)) ctx.table(teams).put({ ...row, members: appended(row.members, user) });
  },
});

const newest = pagedQuery({
  args: { team: t.text, open: t.bool, after: t.cursor.optional() },
  row: Issue,
  sql: `select * from issues where team = :team and open = :open order by id desc limit ${PAGE_SIZE}`,
});

const listIssues = read({
  help: "Lists open or closed issues, newest first; or those with all words of a search, of which the last may be incomplete.",
  args: { team: t.text, open: t.bool, search: t.text.keyword("SEARCH"), after: t.cursor.keyword("AFTER") },
  reply: t.page(Issue),
  rejects: ["not_member"],
  run(view, { team, open, search = "", after }) {
    ownTeam(view, team);
    const words = wordsOf(search);
    const last = words.pop();
    if (!last) return view.query(newest, { team, open, after });
    const found = view.table(issues).index("by_word").eq(team).eq(open).startingWith(last);
    return words.reduce((rows, word) => rows.containing(word), found).reverse().page(after, PAGE_SIZE);
  },
});

const createIssue = write({
  help: "Opens an issue, and replies with its number.",
  args: { team: t.text, title: t.text },
  reply: t.u64,
  rejects: ["not_member"],
  run(ctx, { team, title }) {
    ownTeam(ctx, team);
    const id = ctx.table(issues).nextId();
    const words = wordsOf(shortText(title));
    ctx.table(issues).insert({ id, team, title, words, author: userOf(ctx), created: ctx.timestamp(), open: true, attachments: [] });
    return id;
  },
});

const setOpen = write({
  help: "Closes or reopens an issue.",
  args: { id: t.u64, open: t.bool },
  rejects: ["not_member"],
  run(ctx, { id, open }) {
    ctx.table(issues).put({ ...ownIssue(ctx, id), open, closedBy: open ? undefined : userOf(ctx) });
  },
});

const upload = write({
  help: "Attaches a file to an issue, and replies with the file's id.",
  route: "POST /issues/{id}/files",
  bodyBytesMax: FILE_BYTES_MAX,
  headers: ["content-type"],
  args: { id: t.u64, name: t.text, body: t.bytes, contentType: t.text.optional() },
  reply: t.u64,
  rejects: ["not_member"],
  run(ctx, { id, name, body, contentType = "application/octet-stream" }) {
    const issue = ownIssue(ctx, id);
    const file = { id: ctx.table(files).nextId(), type: shortText(contentType) };
    ctx.table(files).insert({ ...file, issue: id, body });
    ctx.table(issues).put({ ...issue, attachments: appended(issue.attachments, { ...file, name: shortText(name) }) });
    return file.id;
  },
});

const download = read({
  help: "Serves a file to the members of its issue's team.",
  route: "GET /files/{id}",
  args: { id: t.u64 },
  reply: HttpResponse.optional(),
  rejects: { not_member: { status: 403 } },
  run(view, { id }) {
    const file = view.table(files).get(id);
    if (!file) return undefined;
    ownIssue(view, file.issue);
    return HttpResponse.bytes(file.body, file.type);
  },
});

/** The fields of GitHub's event that matter here. */
const Push = t.record("Push", { commits: t.list(t.record("Commit", { id: t.text, message: t.text })).optional() });

const pushed = write({
  help: 'Closes the issues that pushed commits name, as in "Fixes #7", and replies with their numbers.',
  route: "POST /hooks/github",
  signature: { style: "github", secretFile: "github" },
  args: { body: Push },
  reply: t.list(t.u64),
  run(ctx, { body }) {
    const closed: bigint[] = [];
    for (const commit of body.commits ?? []) {
      for (const [, id] of commit.message.matchAll(/\bfixes #(\d{1,18})\b/gi)) {
        const issue = ctx.table(issues).get(BigInt(id));
        if (!issue?.open) continue;
        ctx.table(issues).put({ ...issue, open: false, closedBy: `commit ${commit.id.slice(0, 7)}` });
        closed.push(issue.id);
      }
    }
    return closed;
  },
});

const zone = new TimeZone("Europe/Berlin");

/** One step for each team, so that any number of teams fits the fuel. The state is the last team that is done. */
const summarize = job("summarize", {
  key: t.date,
  state: t.text,
  step(ctx, day, last) {
    const team = ctx.table(teams).all().range({ gt: last }).first();
    if (!team) return undefined;
    const thatDay = { gte: zone.startOf(day), lt: zone.startOf(day.addDays(1)) };
    const created = ctx.table(issues).index("by_age").eq(team.name).range(thatDay).count();
    const open = ctx.table(issues).index("by_state").eq(team.name).eq(true).count();
    ctx.table(teams).put({ ...team, digest: `${day}: ${created} new. ${open} still open.` });
    return team.name;
  },
});

const digest = write({
  help: "Gives each team a summary of the day before.",
  schedule: { cron: "0 9 * * *", zone, missed: "latest" },
  args: { due: t.timestamp },
  run: (ctx, { due }) => ctx.job(summarize, zone.toLocal(due).date.addDays(-1)).start(""),
});

const staffed = invariant({
  help: "A team has members, each of them once.",
  each: teams,
  run(_view, { members }) {
    if (members.length === 0) throw new Error("it has no members");
    if (new Set(members).size < members.length) throw new Error("it has a member twice");
  },
});

const byMembers = invariant({
  help: "Only members of its team open an issue, and only they or commits close it.",
  each: issues,
  run(view, { team, author, open, closedBy }) {
    const members = view.table(teams).get(team)?.members ?? [];
    if (!members.includes(author)) throw new Error(`${author} has opened it, and is not in ${team}`);
    if (open !== (closedBy === undefined)) throw new Error(`open is ${open}, and closedBy is ${closedBy}`);
    if (closedBy && !closedBy.startsWith("commit ") && !members.includes(closedBy)) {
      throw new Error(`${closedBy} has closed it, and is not in ${team}`);
    }
  },
});

const attached = invariant({
  help: "Every attachment can be downloaded.",
  each: issues,
  run(view, { attachments }) {
    const lost = attachments.find(({ id }) => !view.table(files).has(id));
    if (lost) throw new Error(`the file of ${lost.name} is missing`);
  },
});

function isMember(view: View, team: string | undefined): boolean {
  const row = team === undefined ? undefined : view.table(teams).get(team);
  return row?.members.includes(userOf(view)) ?? false;
}

/** Tests and the fuzzer report each call that shows or changes a row which its caller may not see. */
const ownership = [
  maySee(users, (view, user) => user.name === view.user(), { publicFields: ["name"] }),
  maySee(teams, (view, team) => team.members.includes(userOf(view))),
  maySee(issues, (view, issue) => isMember(view, issue.team)),
  maySee(files, (view, file) => isMember(view, view.table(issues).get(file.issue)?.team)),
];

export default plugin({
  logins: true,
  tables: [users, teams, issues, files],
  queries: { teamsOf, newest },
  jobs: [summarize],
  commands: {
    signUp, logIn, logOut, me,
    myTeams, createTeam, addMember, listIssues, createIssue, setOpen, upload, download, pushed, digest,
  },
  invariants: { staffed, byMembers, attached },
  ownership,
});
