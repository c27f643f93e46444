// Writes to the node's log. The global `console` is in ../globals.

import { utf8 } from "../bytes";
import { native } from "../native";

// The levels of wit/log.wit.
export const ERROR = 0;
export const WARN = 1;
export const INFO = 2;
export const DEBUG = 3;
export const TRACE = 4;

export function log(level: number, message: string): void {
  native.log(level, utf8(message.toWellFormed()));
}
