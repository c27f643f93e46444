// Shows what the log and a row's history have in common: a call, the fields that it changed, and what the node cannot see.

import { code, make, pill, quiet } from "./dom.js";
import { count, date, shortened } from "./format.js";
import { link } from "./route.js";
import { showUntyped } from "./value.js";

export const SHOWN_CHARACTERS = 120;

/** An argument as one would type it. @type {(argument: any) => Node} */
function word(argument) {
  if (argument === null) return pill("secret");
  const isPlain = typeof argument === "string" && /^[^\s"\p{C}]+$|^[[{][^\p{C}]*$/u.test(argument);
  return code(shortened(isPlain ? argument : JSON.stringify(argument), SHOWN_CHARACTERS));
}

/** @type {(line: any) => Node} */
export function showCall({ kind, plugin, command, arguments: words, detail, depth }) {
  const indent = depth && quiet(`${"\u2003".repeat(depth - 1)}↳ `);
  if (kind !== "call") return make("span", {}, indent || null, quiet(`${kind} ${shortened(detail, SHOWN_CHARACTERS)}`));
  const name = plugin && !command.includes(".") ? `${plugin}.${command}` : command;
  const first = words.slice(0, 20).flatMap((one) => [" ", word(one)]);
  return make("span", {}, indent || null, make("b", {}, code(name)), ...first, words.length > 20 && " …");
}

/** @type {(revision: string) => HTMLElement} */
export const revisionLink = (revision) => make("a", { href: link(["log", revision]), title: "Show the rows that it changed" }, revision);

/** @type {(change: string) => HTMLElement} */
export const changePill = (change) => pill(change, { inserted: "good", deleted: "bad" }[change]);

/** Old and new values. @type {(fields: any[], show?: (value: any, name: string) => Node) => HTMLElement} */
export function showFields(fields, show = showUntyped) {
  if (fields.length === 0) return quiet("No field has changed.");
  return make("dl.changes", {}, ...fields.flatMap((field) => {
    const [old, now] = [["old", "del.bad"], ["new", "ins.good"]].map(([side, tag]) => side in field && make(tag, {}, show(field[side], field.name)));
    return [make("dt", {}, field.name), make("dd", {}, old, old && now && quiet(" → "), now, field.secret && pill("secret"))];
  }));
}

/** Users choose keys and names, and an admin pastes them into a shell. @type {(text: string) => string} */
function quoted(text) {
  if (/^\w[\w@%+=:,./-]*$|^-[\w@%+=:,./-]*$/.test(text)) return text;
  if (!/[\p{Cc}\\]/u.test(text)) return `'${text.replaceAll("'", "'\\''")}'`;
  return `$'${encodeURIComponent(text).replaceAll("'", "%27").replaceAll("%", "\\x")}'`;
}

/** @type {(...words: string[]) => HTMLElement} */
export const commandLine = (...words) => make("pre.command", {}, words.map(quoted).join(" "));

/** How far back the node has looked, and the arguments with which hostctl looks further. @type {(reach: any, words: string[]) => HTMLElement} */
export function showReach({ first, since, notes }, words) {
  const start = since ? [date(since), ` (entry ${count(first)})`] : ["the cluster's beginning"];
  return make("div.rows.reach", {},
    ...notes.map((note) => make("p.quiet", {}, `Note: ${note}`)),
    make("p.quiet", {}, "This reaches back to ", ...start, ". hostctl also reads the ", make("a", { href: link(["backup"]) }, "backup"), ":"),
    commandLine("hostctl", ...words));
}
