// Selects the locale data that a plugin needs from Unicode's CLDR packages. Nothing comes from this machine's Node.js.

import { collations } from "./collation.mjs";
import { libraryFile } from "./libraries.mjs";

/** The locales whose formats are compared with those of Node.js. The first of each language also stands for it. */
export const LOCALES =
  `en-US en-GB en-AU en-CA en-IE en-IN en-NZ en-SG en-ZA bg-BG ca-ES cs-CZ da-DK de-DE de-AT de-CH el-GR
  es-ES es-AR es-CO es-MX es-US et-EE fi-FI fr-FR fr-BE fr-CA fr-CH hi-IN hr-HR hu-HU id-ID it-IT ja-JP ko-KR lt-LT lv-LV nb-NO
  nl-NL nl-BE pl-PL pt-BR pt-PT ro-RO ru-RU sk-SK sl-SI sv-SE tr-TR uk-UA vi-VN zh-CN`.split(/\s+/);

/** The units of ECMA-402. */
const UNIT =
  `(acre|(|kilo|mega|giga|tera)bit|(|kilo|mega|giga|tera|peta)byte|celsius|(|centi|kilo|milli)meter|day|degree|
  fahrenheit|(|fluid-)ounce|foot|gallon|(|kilo)gram|hectare|hour|inch|(|milli)liter|(|micro|milli|nano)second|mile|
  mile-scandinavian|minute|month|percent|pound|stone|week|yard|year)`.replace(/\s/g, "");

/** @typedef {Record<string, any>} Json */

/** Shortens keys such as `unitPattern-count-one` to `one`, and drops the variants that `Intl` does not use. */
const read = async (/** @type {string} */ path) =>
  JSON.parse(
    (await libraryFile(`${path}.json`)).replace(
      /"(unitPattern|displayName|relativeTimePattern|pluralRule)-count-/g,
      '"',
    ) || "null",
    (key, value) =>
      /-alt-(?!narrow|alpha)|-count-.*-case|^\w+ive-count|^intervalFormats/.test(key) ? undefined : value,
  );

const supplemental = async (/** @type {string} */ name) => (await read(`cldr-core/supplemental/${name}`)).supplemental;

/** @type {(object: Json, change: (value: any, key: string) => unknown) => Json} */
const mapValues = (object, change) =>
  Object.fromEntries(Object.entries(object).map(([key, value]) => [key, change(value, key)]));

/**
 * The sections of each locale, and those of all under `und`. A section is JSON text, which the collector need not visit.
 *
 * @param {string[]} modules
 * @param {string} all The code of the plugin and its packages.
 * @param {string} own The author's part of it.
 */
export async function localeData(modules, all, own) {
  const uses = (/** @type {string[]} */ ...names) => names.some((name) => modules.includes(`intl/${name}`));
  const wanted = {
    plurals: uses("number", "plural", "relative"),
    numbers: uses("number", "relative", "date"),
    currencies: uses("number") && /\bcurrency\b/.test(all),
    units: uses("number") && all.includes('"unit"'),
    relative: uses("relative"),
    lists: uses("list"),
    dates: uses("date"),
    zoneNames: uses("zone") && /\b(timeZoneName|timeStyle)\b/.test(all),
  };
  // Some packages list every locale, so their strings count only as the argument of a format.
  const strings = [...own.matchAll(/["`]([\w-]{2,5})["`]/g), ...all.matchAll(/(?:String|Format|Rules)\("([\w-]+)"/g)];
  const named = new Set(["en-us", ...strings.map(([, tag]) => tag?.toLowerCase())]);
  /** @type {Json} */
  const data = { und: { locales: LOCALES } };
  for (const tag of LOCALES) {
    const language = tag.slice(0, 2);
    const isFirst = LOCALES.find((other) => other.startsWith(language)) === tag;
    if (named.has(tag.toLowerCase()) || (isFirst && named.has(language))) data[tag] = await sections(tag, wanted);
  }
  if (wanted.currencies) {
    data.und.currencyDigits = mapValues(
      (await supplemental("currencyData")).currencyData.fractions,
      (it) => +it._digits,
    );
  }
  if (uses("collator")) {
    // The rules for Chinese characters are large.
    const tags = [...LOCALES.filter((tag) => data[tag] || !/^(ja|ko|zh)/.test(tag)), "ar", "he"];
    Object.assign(data.und, await collations([...new Set(tags.map((tag) => tag.slice(0, 2)))]));
  }
  if (uses("tag")) data.und.weeks = { ...(await supplemental("weekData")).weekData, weekOfPreference: undefined };
  if (uses("zone")) Object.assign(data.und, await zones(wanted.zoneNames));
  return mapValues(data, (locale) => mapValues(locale, (section) => JSON.stringify(section)));
}

/**
 * @param {string} tag
 * @param {Record<string, boolean>} wanted
 */
async function sections(tag, wanted) {
  const [language = "", region = ""] = tag.split("-");
  /** @type {(part: string, file: string, locale?: string) => Promise<Json>} */
  const main = async (part, file, locale = tag) => {
    const of = async (/** @type {string} */ name) => (await read(`cldr-${part}-full/main/${name}/${file}`))?.main[name];
    return (await of(locale)) ?? of(language);
  };
  /** @type {Json} */
  const data = {};
  /** @type {(prefix: string, entries: Json) => unknown} */
  const add = (prefix, entries) => mapValues(entries, (value, key) => (data[`${prefix} ${key}`] = value));

  for (const [type, file] of wanted.plurals ? Object.entries({ cardinal: "plurals", ordinal: "ordinals" }) : []) {
    const rules = (await supplemental(file))[`plurals-type-${type}`];
    data[type] = mapValues(rules[tag] ?? rules[language], (rule) => rule.split("@")[0].trim());
  }
  if (wanted.numbers) {
    const { numbers } = await main("numbers", "numbers");
    data.symbols = { ...numbers["symbols-numberSystem-latn"], minimumGrouping: numbers.minimumGroupingDigits };
    for (const style of ["decimal", "percent", "currency"]) {
      const { short, long, ...patterns } = numbers[`${style}Formats-numberSystem-latn`];
      data[style] = patterns;
      add(style, { short: short?.decimalFormat ?? short?.standard, long: long?.decimalFormat });
    }
  }
  if (wanted.currencies) add("currency", (await main("numbers", "currencies")).numbers.currencies);
  if (wanted.units) {
    const { units } = await main("units", "units");
    for (const key of Object.keys(units.long)) {
      const unit = key.replace(/^\w+-/, "");
      if (!new RegExp(`^${UNIT}(-per-${UNIT})?$|^per$`).test(unit)) continue;
      for (const width of ["long", "short", "narrow"]) data[`unit ${width} ${unit}`] = units[width][key];
    }
  }
  if (wanted.lists) Object.assign(data, (await main("misc", "listPatterns")).listPatterns);
  if (wanted.relative) {
    const { fields } = (await main("dates", "dateFields")).dates;
    add(
      "relative",
      mapValues(fields, (it, key) =>
        /^(year|quarter|month|week|day|hour|minute|second)\b/.test(key) ? it : undefined,
      ),
    );
  }
  if (wanted.dates) {
    const calendar = async (locale = language) =>
      (await main("dates", "ca-gregorian", locale)).dates.calendars.gregorian;
    Object.assign(data, await calendar(tag), { quarters: undefined });
    // Of two formats that fit equally well, ICU takes a locale's own before one that it inherits.
    const parents = [
      await calendar((await supplemental("parentLocales")).parentLocales.parentLocale[tag]),
      await calendar(),
    ];
    const formats = data.dateTimeFormats.availableFormats;
    const rank = (key = "") =>
      [...parents, null].findIndex((it) => it?.dateTimeFormats.availableFormats[key] !== formats[key]);
    const keys = Object.keys(formats)
      .sort()
      .sort((a, b) => rank(a) - rank(b));
    data.dateTimeFormats.availableFormats = Object.fromEntries(keys.map((key) => [key, formats[key]]));
    const { timeData } = await supplemental("timeData");
    data.hour = (timeData[tag] ?? timeData[region])._preferred;
    const { zone, metazone, hourFormat, gmtFormat } = (await main("dates", "timeZoneNames")).dates.timeZoneNames;
    data.offsets = { hourFormat, gmtFormat };
    data["names UTC"] = zone.Etc.UTC;
    if (wanted.zoneNames) {
      const names = { ...metazone, ...flatten(zone, (it) => it._type) };
      const specific = (/** @type {Json} */ it) => it && { standard: it.standard, daylight: it.daylight };
      add(
        "names",
        mapValues(names, ({ short, long }) => (short ?? long) && { short: specific(short), long: specific(long) }),
      );
    }
  }
  return data;
}

/**
 * CLDR's name for each zone that has several, and the periods in which zones share names. These are no rules of offsets.
 *
 * @param {boolean} withNames
 */
async function zones(withNames) {
  /** @type {Json} */
  const data = {};
  for (const zone of Object.values((await read("cldr-bcp47/bcp47/timezone")).keyword.u.tz)) {
    const [name, ...aliases] = zone._alias?.split(" ") ?? [];
    for (const alias of aliases) data[`alias ${alias}`] = name;
  }
  if (!withNames) return data;
  const { timezone } = (await supplemental("metaZones")).metaZones.metazoneInfo;
  for (const [zone, periods] of Object.entries(flatten(timezone, Array.isArray))) {
    data[`metazones ${zone}`] = periods.map((/** @type {Json} */ { usesMetazone: it }) => [
      it._mzone,
      ...[it._from ?? "1970-01-01 00:00", it._to ?? "9999-12-31 23:59"].map((time) => Date.parse(`${time}Z`) / 1000),
    ]);
  }
  return data;
}

/** @type {(tree: Json, isLeaf: (node: any) => boolean, prefix?: string) => Json} */
const flatten = (tree, isLeaf, prefix = "") =>
  Object.assign(
    {},
    ...Object.entries(tree).map(([key, node]) =>
      isLeaf(node) ? { [prefix + key]: node } : flatten(node, isLeaf, `${prefix}${key}/`),
    ),
  );
