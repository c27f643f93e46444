// Fails where Node.js has an answer and a plugin has none. A validator that catches such an error would call good input
// invalid, so none of them passes in silence.

import { utf8 } from "../bytes";
import { native } from "../native";
import { WARN, log } from "./console";
import { explain } from "./stack";

export let isLoading = false;

/** Packages try features while they load, and must be able to catch the errors. */
export function whileLoading<T>(load: () => T): T {
  isLoading = true;
  const loaded = load();
  isLoading = false;
  return loaded;
}

/** Logs the error and throws it. With `isFatal`, a package cannot catch it: the command ends. */
export function refuse(error: Error, isFatal: boolean): never {
  const { summary, trace } = explain(error);
  const isInPackage = trace.includes("node_modules/");
  if (isFatal && isInPackage && !isLoading) native.crash(utf8(`${summary.replace(/\s+/g, " ").toWellFormed()}\n`));
  log(WARN, summary);
  throw error;
}

export function unsupported(what: string, advice = "do this in the client"): never {
  return refuse(new Error(`a plugin has no ${what}: ${advice}`), true);
}

/** Adds properties as the engine's own are: they can be replaced, and `for … in` skips them. */
export function define<T extends object>(target: T, properties: object & ThisType<T>): void {
  for (const key of Reflect.ownKeys(properties)) {
    Object.defineProperty(target, key, { value: Reflect.get(properties, key), writable: true, configurable: true });
  }
}

/** Adds methods that fail by name. */
export function defineUnsupported(target: object, owner: string, names: string[], advice?: string): void {
  for (const name of names) define(target, { [name]: () => unsupported(`${owner}.${name}`, advice) });
}

/** Adds properties that fail by name when they are read. A polyfill can replace them. */
export function defineUnsupportedValues(target: object, owner: string, names: string[], advice?: string): void {
  for (const name of names) {
    Object.defineProperty(target, name, { get: () => unsupported(`${owner}.${name}`, advice), configurable: true });
  }
}

/** Advice for what the build has left out. */
export const MENTION = "the build adds it only if the plugin's source has its name";

/** Adds classes under these names. */
export function defineClasses(target: object, classes: Record<string, { prototype: object }>, prefix = ""): void {
  for (const [name, type] of Object.entries(classes)) {
    define(type, { name });
    define(type.prototype, { [Symbol.toStringTag]: prefix + name });
  }
  define(target, classes);
}
