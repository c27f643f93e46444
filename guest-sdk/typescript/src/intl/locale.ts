// `Intl`, and what its classes share: locales, options and patterns. They follow ECMA-402 and UTS #35, with CLDR's data.
// Where the standard falls back to another locale, they fail. This folder must not know the rules of time zones.

import cldr from "library:cldr";

import { define, defineClasses, unsupported } from "../runtime/unsupported";

export type Options = Record<string, unknown>;
export type Texts = Record<string, string>;

export interface Part {
  type: string;
  value: string;
}

/** The locales that this plugin has. */
export const IDS = Object.keys(cldr).filter((id) => id !== "und");

const parsed = new Map<string, unknown>();

/** A section of build/cldr.mjs. Those of all locales are under `und`. */
export function section<T = Texts>(id: string, name: string): T {
  const text = cldr[id]![name];
  if (text !== undefined && !parsed.has(text)) parsed.set(text, JSON.parse(text));
  return parsed.get(text!) as T;
}

const TAG =
  /^([a-z]{2,3}|[a-z]{5,8})(?:-([a-z])([a-z]{3}))?(-[a-z]{2}|-\d{3})?((?:-[a-z\d]{5,8}|-\d[a-z\d]{3})*(?:-[a-z\d](?:-[a-z\d]{1,8})+)?)$/;

export function tagsOf(locales: unknown): string[] {
  if (locales === undefined) return [];
  const isOne = typeof locales === "string" || "baseName" in (locales as object);
  return Array.from(isOne ? [locales] : (locales as unknown[]), (tag) => {
    const [, language, initial, script, region = "", rest] = TAG.exec(String(tag).toLowerCase()) ?? [];
    if (!language) throw new RangeError("Incorrect locale information provided");
    return language + (initial ? `-${initial.toUpperCase()}${script}` : "") + region.toUpperCase() + rest;
  });
}

/** No language has more than three letters, so programs write "default" for the default. */
export const firstTag = (locales: unknown): string =>
  tagsOf(locales).find((tag) => !/^\w{5}|^und$/.test(tag)) ?? "en-US";

/** The locale with its region, if the SDK supports it. */
export function idOf(tag: string): string {
  const all = section<string[]>("und", "locales");
  return (
    all.find((id) => id === tag || id.slice(0, 2) === tag) ??
    unsupported(`locale "${tag}"`, `use one of ${all.join(" ")}`)
  );
}

/** The first locale of the list, and the id of its data. */
export function resolve(locales: unknown): { locale: string; id: string } {
  const locale = firstTag(locales);
  const id = idOf(locale);
  if (!cldr[id])
    unsupported(
      `data for the locale "${locale}"`,
      `the build adds them if the plugin's code has the string "${locale}"`,
    );
  return { locale, id };
}

/** An option that is one of some words. */
export function choice(options: Options, name: string, words: string): string | undefined {
  if (options[name] === undefined) return undefined;
  const value = String(options[name]);
  if (!words.split(" ").includes(value)) throw new RangeError(`Value ${value} out of range for the option ${name}`);
  return value;
}

export function integer(options: Options, name: string, min: number, max: number): number | undefined {
  if (options[name] === undefined) return undefined;
  const value = Number(options[name]);
  if (!(value >= min && value <= max)) throw new RangeError(`${name} value is out of range.`);
  return Math.floor(value);
}

/** Refuses options that are set to other values than these. */
export function only(options: Options, supported: Options): void {
  for (const name in supported) {
    if (options[name] !== undefined && options[name] !== supported[name])
      unsupported(`Intl option ${name}: ${options[name]}`);
  }
}

export const defined = (options: object): Options =>
  Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));

export const joined = (parts: Part[]): string => parts.reduce((text, part) => text + part.value, "");

/** Puts parts into a pattern such as `{0} and {1}`. */
export function fill(pattern: string, ...values: Part[][]): Part[] {
  return pattern
    .split(/\{(\d)\}/)
    .flatMap((value, at) => (at % 2 ? values[+value]! : value ? [{ type: "literal", value }] : []));
}

/** Keeps the last formats, since methods such as `toLocaleString` ask for the same one for each value. */
export function cached<T>(make: (locales: unknown, options?: Options) => T): typeof make {
  const made = new Map<string, T>();
  return (locales, options) => {
    if (options === null) return make(locales, options);
    let key = typeof locales === "string" ? `'${locales}` : `${JSON.stringify(locales)}`;
    if (options !== undefined && Object.getPrototypeOf(options) !== Object.prototype) return make(locales, options);
    for (const name in options) key += `\0${name}\0${typeof options[name]}${options[name]}`;
    if (made.size > 32) made.clear();
    return made.get(key) ?? made.set(key, make(locales, options)).get(key)!;
  };
}

export const intl = {};

/** Adds a class to `Intl`. The older ones can be called without `new`. */
export function provide(name: string, type: new (locales: unknown) => object): void {
  const callable = new Proxy(type, { apply: (_, _this, values) => Reflect.construct(type, values) });
  define(type, {
    supportedLocalesOf: (locales: unknown) => [...new Set(tagsOf(locales))].filter((tag) => new type(tag)),
  });
  define(type.prototype, { constructor: callable });
  defineClasses(intl, { [name]: callable }, "Intl.");
}

define(intl, {
  [Symbol.toStringTag]: "Intl",
  // Other tags can be aliases.
  getCanonicalLocales: (locales: unknown) => [...new Set(tagsOf(locales))].filter(idOf),
});
define(globalThis, { Intl: intl });
