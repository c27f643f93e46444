/** The cursors between which the pages of a live list lie (docs/reference/live.md, "Live pages"). It must not know queries. */

import { advised, type HostdError } from "./errors.js";

/** Pages that inserted rows can add to a list. Beyond them it drops its last ones. */
const GROWTH_MAX = 256;
/** After this many rounds of splits, the rows before the first gap are shown: fast writers must not freeze a list. */
const ROUNDS_MAX = 32;

/** An empty cursor is the beginning or the end of all rows. */
interface Span {
  from: string;
  to: string;
  rows?: number;
}

export class Chain {
  #spans: Span[] = [{ from: "", to: "" }];
  #loads = 0;
  /** Rows of the largest page so far. */
  #size = 0;
  #rounds = 0;
  /** The list has reached the last row, so it takes in those that are added behind it. */
  #followsEnd = false;
  /** The command has accepted a pair of cursors. */
  #hasPinned = false;

  /** The argument of each page. */
  cursors(): string[] {
    return this.#spans.map(({ from, to }) => (to ? `${from}.${to}` : from));
  }

  /** Adds a page, unless the last one is open. */
  extend(): boolean {
    const from = this.#spans.at(-1)?.to;
    if (!from) return false;
    this.#spans.push({ from, to: "" });
    this.#loads++;
    this.#followsEnd = false;
    return true;
  }

  /** The command has refused a cursor. If it took them before, an upgrade has changed its query. */
  restarted(cause: HostdError): Chain {
    if (!this.#hasPinned) throw unsupported(cause);
    return new Chain();
  }

  /** Takes the pages of one revision. Returns how many of them can be shown. */
  advance(pages: readonly { rows: readonly unknown[]; next: string }[]): number {
    const spans: Span[] = [];
    let [shown, hasGap, lastHasShrunk] = [0, false, false];
    for (const [at, page] of pages.entries()) {
      const [span, last, rows, next] = [this.#spans[at] as Span, spans.at(-1), page.rows.length, page.next];
      if (next && next === span.from) throw unsupported();
      this.#size = Math.max(this.#size, rows);
      this.#hasPinned ||= span.to !== "";
      if (!hasGap) shown++;
      const isCut = next !== "" && next !== span.to;
      // Only removals cause joins. Otherwise pages that a command filters would be joined and split for ever.
      const hasShrunk = rows < (span.rows ?? 0);
      if (last?.rows !== undefined && !isCut && (hasShrunk || lastHasShrunk) && last.rows + rows <= this.#size / 2) {
        [last.to, last.rows, lastHasShrunk] = [next, last.rows + rows, true];
      } else {
        spans.push({ from: span.from, to: next, rows });
        lastHasShrunk = hasShrunk;
      }
      if (!next) {
        this.#followsEnd = true;
        break;
      }
      if (isCut && (span.to || this.#followsEnd)) {
        spans.push({ from: next, to: span.to });
        hasGap = true;
      }
    }
    this.#spans = spans.slice(0, GROWTH_MAX + 2 * this.#loads);
    this.#rounds = hasGap ? this.#rounds + 1 : 0;
    return hasGap && this.#rounds < ROUNDS_MAX ? 0 : shown;
  }
}

function unsupported(cause?: HostdError): HostdError {
  const message =
    "the command does not take the cursors of live pages: it must call `page` once, or filter in a paged query; " +
    "if the plugin was built with an SDK before 0.4, build it again with `hostctl plugin build`";
  return advised("unsupported", "this list is not available; reload the page", message, cause);
}
