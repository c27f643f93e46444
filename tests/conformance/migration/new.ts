// The twin of new.rs.

import { convertTable, duration, job, plugin, t, table, write } from "@hostd/sdk";

const members = table("members", t.record({ id: t.u64, login: t.text, token: t.text }), {
  key: ["id"],
  indexes: { by_login: ["login"] },
  unique: { by_token: ["token"] },
});
const phones = table("phones", t.record({ id: t.u64, phone: t.text }), { key: ["id"] });
const tickets = table("tickets", t.record({ id: t.u64, title: t.text, text: t.text }), {
  key: ["id"],
  indexes: { by_title: ["title"] },
});

const conversions = [
  convertTable(members, {
    oldName: "users",
    old: t.record({ id: t.u64, name: t.text }),
    drops: ["users.fax"],
    convert: ({ id, name }) => ({ id, login: name, token: `${crypto.randomUUID()} ${Math.random()} ${Date.now()}` }),
  }),
  convertTable(phones, {
    oldName: "users",
    old: t.record({ id: t.u64, phone: t.text.optional() }),
    convert: ({ id, phone }) => (phone === undefined ? undefined : { id, phone }),
  }),
  convertTable(tickets, {
    oldName: "issues",
    join: ["bodies"],
    old: t.record({ id: t.u64, title: t.text, bodies: t.record({ text: t.text }).optional() }),
    convert: ({ id, title, bodies }) => ({ id, title, text: bodies?.text ?? "" }),
  }),
  convertTable(tickets, {
    oldName: "archive",
    old: t.record({ id: t.u64, title: t.text }),
    convert: (old) => ({ ...old, text: "" }),
  }),
];

const report = write({
  reply: t.text,
  run(ctx) {
    const first = ctx.table(members).index("by_login").first()!;
    const tokens = ctx.table(members).index("by_token").count();
    return [
      `${first.login} ${ctx.table(phones).get(first.id)?.phone};`,
      `${tokens} tokens, ${ctx.table(phones).all().count()} phones, ${ctx.counter("walked").get()} walked;`,
      `next ${ctx.table(members).nextId()} ${ctx.table(phones).nextId()} ${ctx.table(tickets).nextId()};`,
      ...Array.from(ctx.table(tickets).index("by_title"), ({ title, text }) => `${title}:${text}`),
    ].join(" ");
  },
});

const walk = job("walk", {
  state: t.text,
  step(ctx, _, cursor) {
    const page = ctx.table(members).index("by_login").page(cursor, 100);
    ctx.counter("walked").add(BigInt(page.rows.length));
    return page.next;
  },
});

const own = job("own", {
  key: t.text,
  state: t.u32,
  step(ctx, how, state): number | undefined {
    ctx.publish("step", String(state));
    if (state > 0) return undefined;
    if (how.startsWith("delay")) ctx.job(own, how).startAfter(duration("1h"), 1);
    else if (how.startsWith("restart")) ctx.job(own, how).start(1);
    else ctx.job(own, how).cancel();
    return how.endsWith("-done") ? undefined : 2;
  },
});

export default plugin({
  stateVersion: 2,
  migrates: [1],
  conversions,
  tables: [members, phones, tickets],
  jobs: [walk, own],
  commands: { report, begin: write({ args: { how: t.text }, run: (ctx, { how }) => ctx.job(own, how).start(0) }) },
});
