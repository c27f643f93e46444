// The tokens of wit/types.wit, in which replies and the arguments of calls travel.

export const NIL = 0;
export const OK = 1;
export const INTEGER = 2;
export const DOUBLE = 3;
export const TEXT = 4;
export const BYTES = 5;
export const ARRAY = 6;
export const MAP = 7;

/** For each token, its case and its value. */
export type Tokens = (number | bigint | string | Uint8Array)[];
