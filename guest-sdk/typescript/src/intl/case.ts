// `toLocaleUpperCase` and `toLocaleLowerCase`. Only a few languages have rules of their own.

import { define, unsupported } from "../runtime/unsupported";
import { tagsOf } from "./locale";

/** Whether i and ı are two letters. Fails for text to which a language applies other rules. */
function isTurkic(method: string, text: string, locales: unknown): boolean {
  if (locales === undefined) return false;
  const language = tagsOf(locales)[0]?.split("-")[0] ?? "en";
  const special = { tr: /\u0307/, az: /\u0307/, lt: /[\u0300-\u036fÌÍĨ]/, el: /[\u0370-\u03ff\u1f00-\u1fff]/, hy: /և/ }[
    language
  ];
  if (special?.test(text) && (method === "toLocaleUpperCase" || !/el|hy/.test(language)))
    unsupported(`${method} for this text in "${language}"`);
  return language === "tr" || language === "az";
}

define(String.prototype, {
  toLocaleUpperCase(locales?: unknown): string {
    const text = `${this}`;
    return (isTurkic("toLocaleUpperCase", text, locales) ? text.replaceAll("i", "İ") : text).toUpperCase();
  },
  toLocaleLowerCase(locales?: unknown): string {
    const text = `${this}`;
    return (
      isTurkic("toLocaleLowerCase", text, locales) ? text.replaceAll("I", "ı").replaceAll("İ", "i") : text
    ).toLowerCase();
  },
});
