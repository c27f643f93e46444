// Lists each value that the types offer to a plugin: globals, exports of modules, and their static and instance members.

import { resolve } from "node:path";

import { API, SignatureKind, SymbolFlags, TypeFlags } from "typescript/sync";

/** @type {Record<string, string>} An instance of each class that `new` without arguments does not give. */
const INSTANCES = {
  AbortSignal: "new AbortController().signal",
  AggregateError: "new AggregateError([])",
  BigInt: "1n",
  Buffer: "Buffer.alloc(1)",
  CryptoKey: "key",
  CustomEvent: 'new CustomEvent("a", { detail: 1 })',
  DataView: "new DataView(new ArrayBuffer(8))",
  Event: 'new Event("a")',
  FinalizationRegistry: "new FinalizationRegistry(() => {})",
  Function: "(() => {})",
  "Intl.DisplayNames": 'new Intl.DisplayNames("en", { type: "region" })',
  "Intl.Locale": 'new Intl.Locale("en-US")',
  Promise: "Promise.resolve()",
  Proxy: "new Proxy({}, {})",
  Symbol: 'Symbol("a")',
  URL: 'new URL("https://example.com")',
  WeakRef: "new WeakRef({})",
};

/** Values that only a call or the syntax gives. */
const RESULTS = [
  '/(?<a>a)/d.exec("a")!',
  '"a".match(/(?<a>a)/d)!',
  '"a".matchAll(/a/g)',
  "[].values()",
  "new Map().keys()",
  "new Set().keys()",
  '""[Symbol.iterator]()',
  "(function* () {})()",
  "(async function* () {})()",
  "(function () { return arguments; })()",
  "((parts: TemplateStringsArray) => parts)``",
  "Promise.withResolvers()",
  "Proxy.revocable({}, {})",
  'new Intl.DateTimeFormat("en", { hour: "numeric" }).resolvedOptions()',
  'new Intl.NumberFormat("en", { style: "currency", currency: "EUR" }).resolvedOptions()',
  ...["Collator", "PluralRules", "RelativeTimeFormat", "ListFormat"].map((name) => `new Intl.${name}().resolvedOptions()`),
  'nodeCrypto.createHash("md5")',
  'nodeCrypto.createHmac("md5", "key")',
];

/** What the expressions need. */
export const PRELUDE = `import * as nodeCrypto from "node:crypto";
import * as nodeBuffer from "node:buffer";
let key;
crypto.subtle.importKey("raw", new Uint8Array(8), { name: "HMAC", hash: "SHA-256" }, false, ["sign"]).then((made) => (key = made));
`;

/** The type checker finds the results in this file. */
export const SAMPLES = `${PRELUDE}${RESULTS.map((result, at) => `const result${at} = ${result};\n`).join("")}`;

/**
 * @typedef {object} Declared
 * @property {string} code An expression that uses the value.
 * @property {boolean} canBeAbsent Whether its type allows `undefined`.
 */

/**
 * @param {string} config The path of a tsconfig.json.
 * @param {string} file The path of a file that has {@link SAMPLES}.
 * @returns {Declared[]}
 */
export function declaredValues(config, file) {
  const api = new API();
  const { options } = api.parseConfigFile(resolve(config));
  const { checker } = api.createProgram([resolve(file)], options).getProject();
  /** @type {Declared[]} */
  const found = [];

  /** @type {(code: string, type: import("typescript/sync").Type, isStatic: boolean) => void} */
  function addMembers(code, type, isStatic) {
    for (const member of checker.getPropertiesOfType(type)) {
      const symbol = /^__@(\w+)@/.exec(member.name)?.[1];
      const access = symbol ? `[Symbol.${symbol}]` : /^[a-z]\w*$/i.test(member.name) ? `.${member.name}` : `["${member.name}"]`;
      if (member.name !== "prototype") add(code + access, member, isStatic);
    }
  }

  /** @type {(code: string, symbol: import("typescript/sync").Symbol, isStatic: boolean) => void} */
  function add(code, symbol, isStatic) {
    const type = checker.getTypeOfSymbol(symbol);
    const [construct] = checker.getSignaturesOfType(type, SignatureKind.Construct);
    const isFunction = checker.getSignaturesOfType(type, SignatureKind.Call).length > 0 && code !== "eval";
    // A test for a missing function finds `undefined`, as in an old browser. Its call must fail by name.
    const use = construct ? `${code} ?? new ${code}()` : isFunction ? `${code} ?? ${code}()` : code;
    found.push({ code: use, canBeAbsent: checker.isTypeAssignableTo(checker.getUndefinedType(), type) });
    if (!isStatic || /^global(This)?$|\[|\..*\./.test(code) || !(type.flags & (TypeFlags.Object | TypeFlags.Intersection))) return;
    // The members of a class that is missing are reached only through its instances.
    if (!/^Intl\.(Segmenter|DisplayNames)$/.test(code)) addMembers(code, type, true);
    const prototype = checker.getTypeOfPropertyOfType(type, "prototype");
    const instance = prototype && !(prototype.flags & TypeFlags.Any) ? prototype : construct?.getReturnType();
    if (instance) addMembers(INSTANCES[code.replace("nodeBuffer.", "")] ?? `new ${code}()`, instance, false);
  }

  for (const symbol of checker.getSymbolsInScope({ document: resolve(file), position: 0 }, SymbolFlags.Value | SymbolFlags.Alias)) {
    const result = RESULTS[Number(/^result(\d+)$/.exec(symbol.name)?.[1])];
    if (result) addMembers(result.replace(/!$|: TemplateStringsArray/, ""), checker.getTypeOfSymbol(symbol), false);
    else if (/^(?!key$)\w+$/.test(symbol.name)) add(symbol.name, symbol, true);
  }
  api.close();
  return found;
}
