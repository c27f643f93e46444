// Loads the author's module while the plugin is built.

import { Plugin } from "../plugin";
import { type Described, type Manifest, describe } from "./describe";
import { install, settle } from "./dispatch";
import { installGlobals } from "./globals";
import { type SourceLines, explain, setSourceLines } from "./stack";

/** `evaluate` runs the author's module, and returns its default export. */
export function load(input: Manifest & { lines: SourceLines }, evaluate: () => unknown): Described | { error: string } {
  setSourceLines(input.lines);
  installGlobals();
  try {
    const plugin = settle(evaluate());
    if (!(plugin instanceof Plugin)) throw new TypeError("its module must end with `export default plugin({ … })`");
    return describe(plugin.options, install(plugin.options), input);
  } catch (error) {
    return { error: explain(error).summary };
  }
}
