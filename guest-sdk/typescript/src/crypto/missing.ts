// Makes what a plugin lacks of a module fail by name.

import { unsupported } from "../runtime/unsupported";

/** Bundlers, promises and JSON look for these on any object. */
const PROBED = ["__esModule", "default", "then", "toJSON"];

/** Gives an object every other method, as one that throws. So a package loads even if it refers to more than it calls. */
export function withMissing<T extends object>(what: string, present: T): T {
  return new Proxy(present, {
    get(_, name) {
      if (typeof name === "symbol" || name in present || PROBED.includes(name)) return present[name as keyof T];
      return function () {
        unsupported(`${what}.${name}`, `it has ${Object.keys(present).join(", ")}`);
      };
    },
  });
}
