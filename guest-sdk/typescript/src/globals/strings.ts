// Fast paths for two methods that the engine runs slowly on long texts. The engine's own method gets all unusual arguments.

import { native } from "../native";
import { define } from "../runtime/unsupported";

const { normalize } = String.prototype;
const { exec, [Symbol.split]: split } = RegExp.prototype;

/** The length from which a fast path saves more fuel than it takes to begin. */
const LONG = 128;

define(String.prototype, {
  /** ASCII is the same in all forms. */
  normalize(form: string | undefined = undefined): string {
    if (typeof this !== "string" || this.length < LONG) return normalize.call(this, form);
    const isForm = form === undefined || form === "NFC" || form === "NFD" || form === "NFKC" || form === "NFKD";
    return isForm && native.toBytes(this)?.length === this.length ? this : normalize.call(this, form);
  },
});

/** Whether the engine would match with a plain copy of the pattern, and so run none of the author's code. */
function isOrdinary(pattern: RegExp): boolean {
  return pattern instanceof RegExp && pattern.constructor === RegExp && RegExp[Symbol.species] === RegExp && RegExp.prototype.exec === exec;
}

define(RegExp.prototype, {
  /** The engine calls `exec` at each position, as ECMA-262 describes it. One call can find the next separator. */
  [Symbol.split](text: string, limit: number | undefined): string[] {
    if (typeof text !== "string" || text.length < LONG || limit !== undefined || !isOrdinary(this)) return split.call(this, text, limit);
    const { flags } = this;
    const separator = new RegExp(this, `g${flags.replace("g", "").replace("y", "")}`);
    const parts: string[] = [];
    let start = 0;
    for (let found; (found = separator.exec(text)) && found.index < text.length;) {
      if (separator.lastIndex === start) {
        // An empty separator at the start of a part does not count. With `u` or `v`, the search goes on after a whole code point.
        separator.lastIndex += text.codePointAt(start)! > 0xffff && /[uv]/.test(flags) ? 2 : 1;
        continue;
      }
      parts.push(text.slice(start, found.index));
      for (let group = 1; group < found.length; group++) parts.push(found[group]!);
      start = separator.lastIndex;
    }
    parts.push(text.slice(start));
    return parts;
  },
});
