// What an archive can restore: its ranges and gaps on a time axis, and as a table.

import { empty, make, pill, quiet, table } from "./dom.js";
import { count, counted, date, duration } from "./format.js";

/** A shorter lag is the pause between two uploads. */
const SHOWN_LAG_MS = 5000;

const NAMES = { good: "restorable", bad: "gap", warn: "not archived yet" };

/** @typedef {{style: string, first: number, last?: number, from: string | null, until: string | null, note?: string}} Stretch */

/** The oldest first. @type {(coverage: any, lagMs: number) => Stretch[]} */
function stretches({ restorable, gaps }, lagMs) {
  const all = [
    ...restorable.map(({ first, last }) => ({ style: "good", first: first.index, last: last.index, from: first.time, until: last.time })),
    ...gaps.map((gap) => {
      const cause = gap.recorded ? "The entries could not be uploaded." : "Objects are missing; hostctl backup verify names them.";
      return { ...gap, style: "bad", note: gap.checkpoints ? `${cause} ${counted(gap.checkpoints, "checkpoint")} in it can be restored.` : cause };
    }),
  ].sort((a, b) => a.first - b.first);
  const newest = all.at(-1);
  if (newest?.until && lagMs > SHOWN_LAG_MS) all.push({ style: "warn", first: newest.last + 1, from: newest.until, until: null });
  return all;
}

/** @type {(all: Stretch[], lagMs: number) => HTMLElement} */
function picture(all, lagMs) {
  const times = all.flatMap(({ from, until }) => [from, until]).filter(Boolean).map(Date.parse);
  const [start, newest] = [Math.min(...times), Math.max(...times)];
  // The viewer's clock may be slow.
  const end = all.at(-1).until ? newest : Math.max(Date.now(), newest + lagMs);
  const bars = all.map(({ style, from, until }) => {
    const ms = Math.max(1, (until ? Date.parse(until) : end) - (from ? Date.parse(from) : start));
    const bar = make(`span.${style}`, { title: from ? `${NAMES[style]}: ${duration(ms)}` : NAMES[style] });
    bar.style.flexGrow = ms;
    return bar;
  });
  const ticks = [0, 0.25, 0.5, 0.75, 1].map((part) => quiet(date(new Date(start + part * (end - start)).toISOString())));
  const legend = [...new Set(all.map(({ style }) => style))].map((style) => pill(NAMES[style], style));
  return make("figure.card.timeline", { "aria-hidden": "true" },
    make("div.heading", {}, quiet(duration(end - start)), ...legend), make("div.bars", {}, ...bars), make("div.axis", {}, ...ticks));
}

/** @type {(coverage: any, lagMs: number) => HTMLElement} */
export function coverageView(coverage, lagMs) {
  if (!coverage) return empty("What can be restored is unknown until the archive is listed.");
  const all = stretches(coverage, lagMs);
  const rows = all.toReversed().map(({ style, first, last, from, until, note }) =>
    [pill(NAMES[style], style), date(from), date(until), last === undefined ? `from ${count(first)}` : `${count(first)} to ${count(last)}`, note]);
  return make("div.rows", {},
    coverage.restorable.length ? picture(all, lagMs) : empty("Nothing can be restored yet."),
    rows.length > 0 && table(["Range", "From", "Until", "Entries", "Note|wide"], rows));
}
