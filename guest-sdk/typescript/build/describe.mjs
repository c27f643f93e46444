// Stores the results of the constant exports in the engine's memory, in the canonical ABI of wit/types.wit.

import { Buffer } from "node:buffer";

const KINDS = ["required", "optional", "repeated", "keyword", "flag"];
const VALUES = ["integer", "double", "text", "bytes"];

/**
 * @param {import("./engine.mjs").Engine} engine
 * @param {import("../src/runtime/describe").Described} described
 */
export function storeDescription(engine, { description, schema, watched, waiting, resetsMemory }) {
  // Everything here is made of 32-bit words. A string or list is two: its address and its length.
  const words = (/** @type {number[]} */ values) => engine.store(new Uint8Array(Uint32Array.from(values).buffer));
  const list = (/** @type {number[][]} */ items) => [words(items.flat()), items.length];
  const bytes = (/** @type {Uint8Array} */ value) => [engine.store(value), value.length];
  const text = (/** @type {string} */ value) => bytes(Buffer.from(value));

  const commands = description.commands.map((command) => [
    ...text(command.name),
    Number(command.writes),
    ...list(
      command.arguments.map(({ name, kind, keyword, value, key, secret }) => [
        ...text(name),
        KINDS.indexOf(kind),
        ...text(keyword),
        VALUES.indexOf(value) | (Number(key) << 8) | (Number(secret) << 16),
      ]),
    ),
    ...text(command.summary),
    ...text(command.details),
    ...list(command.examples.map(text)),
  ]);
  engine.set({
    descriptionResult: words([
      ...text(description.name),
      ...text(description.version),
      ...text(description.summary),
      description.stateVersion,
      ...list(description.reads.map((version) => [version])),
      // The plugin migrates from no schema version, and not by key.
      ...list([]),
      0,
      ...list(commands),
    ]),
    schemaResult: words(text(JSON.stringify(schema))),
    // No prefix is shown, no key is escaped, and no value has a hidden tail.
    watchedResult: words(
      list(watched.map((prefix) => [...bytes(Uint8Array.from(prefix)), ...text(""), 0, ...list([])])),
    ),
    waitingResult: words(list(waiting.map(text))),
    resetsMemory: Number(resetsMemory),
  });
}
