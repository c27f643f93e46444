// Checks the cursors that clients give. Only hostd makes and reads them.

import { native } from "../native";
import { listed } from "./layout";

/** What a cursor must be, for an error. */
export const CURSOR = "a cursor: the `next` of a page";

export function isCursor(text: string): boolean {
  // A plugin without tables can only pass a cursor on to a callee, which checks more than its form.
  if (listed.size === 0) return /^((c[\w-]{6,})?\.)?c[\w-]{6,}$/.test(text);
  const bytes = native.toBytes(text);
  return bytes !== undefined && native.isCursor(bytes);
}
