// Cases of `Intl` and the locale methods.

import { type Group, below, call, listed, maybe, pick, seldom, several, textOf } from "./cases";

// prettier-ignore
const locale = () => pick(undefined, "en", "de", "en-US", "en-GB", "en-AU", "en-CA", "en-IE", "en-IN", "en-NZ", "en-SG", "en-ZA",
  "bg-BG", "ca-ES", "cs-CZ", "da-DK", "de-DE", "de-AT", "de-CH", "el-GR", "es-ES", "es-AR", "es-CO", "es-MX", "es-US", "et-EE",
  "fi-FI", "fr-FR", "fr-BE", "fr-CA", "fr-CH", "hi-IN", "hr-HR", "hu-HU", "id-ID", "it-IT", "ja-JP", "ko-KR", "lt-LT", "lv-LV",
  "nb-NO", "nl-NL", "nl-BE", "pl-PL", "pt-BR", "pt-PT", "ro-RO", "ru-RU", "sk-SK", "sl-SI", "sv-SE", "tr-TR", "uk-UA", "vi-VN", "zh-CN");

export const zone = () =>
  pick(
    "UTC",
    "Europe/Berlin",
    "europe/london",
    "Europe/Dublin",
    "America/New_York",
    "US/Pacific",
    "America/St_Johns",
    "Asia/Kolkata",
    "Asia/Tokyo",
    "Australia/Lord_Howe",
    "Etc/GMT+5",
  );
export const instant = () =>
  pick(1711846800000 - below(2), 1730613600000 - below(2), 1704067200000, 4e11 + below(13e11), 4e11 + below(13e11));
const number = () =>
  pick(1, 1, -1) *
  pick(
    below(3),
    below(30),
    below(2000) / 8,
    Number(`${below(1e5)}e${below(18) - 9}`),
    pick(1.005, 999.9995, 999999, 1e3, 1e6, NaN, Infinity),
  );
const digits = () => pick("numeric", "2-digit");
const width = () => pick("long", "short", "narrow");
const style = () => maybe("full", "long", "medium", "short");
const sorted = (options: object) => Object.entries(options).sort();
const parts = (all: { type: string; value: string }[]) => all.map(({ type, value }) => `${type}:${value}`).join("|");

const dateOptions = (): Intl.DateTimeFormatOptions => ({
  ...pick(
    { dateStyle: style(), timeStyle: style() },
    ...Array(3).fill({
      ...maybe({
        weekday: maybe(width()),
        era: seldom(width()),
        year: maybe(digits()),
        month: pick(digits(), width(), maybe(width())),
        day: maybe(digits()),
      }),
      ...maybe({
        hour: pick(digits(), maybe(digits())),
        ...maybe({ minute: digits(), second: maybe(digits()), fractionalSecondDigits: seldom(1, 3) }),
      }),
      timeZoneName: seldom("short", "long", "shortOffset", "longOffset"),
    }),
  ),
  hourCycle: seldom("h11", "h12", "h23", "h24"),
  timeZone: maybe(zone()),
});

const numberOptions = (): Intl.NumberFormatOptions => ({
  ...pick<Intl.NumberFormatOptions>(
    { style: seldom("percent") },
    {
      style: "currency",
      currency: pick("USD", "eur", "GBP", "JPY", "CHF", "KWD", "INR", "BRL", "SEK", "TRY", "HUF", "CAD", "ABC"),
      currencyDisplay: maybe("code", "name", "narrowSymbol"),
      currencySign: seldom("accounting"),
    },
    {
      style: "unit",
      unit: pick(
        "megabyte",
        "day",
        "celsius",
        "percent",
        "liter",
        "kilometer-per-hour",
        "byte-per-second",
        "gram-per-acre",
        "parsec",
      ),
      unitDisplay: width(),
    },
  ),
  notation: seldom("compact", "compact", "compact", "scientific", "engineering"),
  compactDisplay: maybe("long"),
  minimumIntegerDigits: seldom(2, 5),
  minimumFractionDigits: seldom(0, 1, 4),
  maximumFractionDigits: seldom(0, 1, 6),
  ...seldom({ minimumSignificantDigits: maybe(1, 3), maximumSignificantDigits: maybe(2, 5) }),
  roundingMode: seldom("ceil", "floor", "expand", "trunc", "halfCeil", "halfFloor", "halfTrunc", "halfEven"),
  signDisplay: seldom("never", "always", "exceptZero", "negative"),
  trailingZeroDisplay: seldom("stripIfInteger"),
  useGrouping: seldom<boolean | "min2">(false, true, "min2"),
});

const collatorOptions = (): Intl.CollatorOptions => ({
  numeric: maybe(true),
  sensitivity: maybe("base", "accent", "case"),
  caseFirst: seldom("upper", "lower"),
  ignorePunctuation: seldom(true),
});

/** Two texts of similar characters. */
function pair(...families: string[]): [string, string] {
  const places = several(4, () => pick(...families));
  return [0, 1].map(() => places.map((family) => pick(...family) + (seldom(...family) ?? "")).join("")) as [
    string,
    string,
  ];
}

const LATIN = [
  "aAáÀâäÄåãąăªæÆe",
  "oOöÖøØœôőơợº",
  "sSßẞšśşș",
  "cChHçčć",
  "dDđðÐď",
  "iIıİíîĳj",
  "lLłľnNñń",
  "uüÜvwyzZžżþ",
  "eéÉèệ",
  "00129",
  " \xa0-_.…",
  "'‘’‚\"“”„",
  "$€+<@/(,!&a1",
];
const range = (from: number, to: number) =>
  String.fromCodePoint(...Array.from({ length: to - from }, (_, at) => from + at));
const OTHERS = [
  range(0, 128),
  range(128, 0x250),
  range(0x386, 0x3cf),
  range(0x400, 0x460),
  range(0x1e00, 0x1f00),
  range(0x2000, 0x2040),
  "a1 $😀🐛❤\ufe0f漢字あ한я",
  range(0x5d0, 0x5eb) + range(0x621, 0x653),
  range(0x905, 0x94e) + range(0xe01, 0xe4c),
  range(0x4e00, 0x4f00) + range(0xac00, 0xac40),
  range(0x1f5f0, 0x1f610) + range(0x1f910, 0x1f920),
  "かカがガーあぁアゝｶ",
  "иИйЙеёгґҐії",
  "σςΣμµ",
  "an1\u0301\u0303\u0308\u0323",
];

export const locales: Record<string, Group> = {
  "date-formats": [
    400,
    () =>
      call([locale(), dateOptions(), instant()], (locale, options, time) => {
        const format = new Intl.DateTimeFormat(locale, options);
        // Node.js aborts on the parts of a pattern with the year of the week, which this locale has.
        return [
          format.format(time),
          locale === "de-CH" || parts(format.formatToParts(time)),
          format.resolvedOptions().timeZone,
        ];
      }),
  ],
  "date-methods": [
    200,
    () =>
      call(
        [locale(), maybe(dateOptions()), instant(), pick("toLocaleString", "toLocaleDateString", "toLocaleTimeString")],
        (locale, options, time, method) => new Date(time)[method as "toLocaleString"](locale, options),
      ),
  ],
  numbers: [
    600,
    () =>
      call([locale(), numberOptions(), number()], (locale, options, value) => [
        value.toLocaleString(locale, options),
        parts(new Intl.NumberFormat(locale, options).formatToParts(value)),
      ]),
  ],
  plurals: [
    200,
    () =>
      call(
        [locale(), { type: maybe("ordinal"), minimumFractionDigits: seldom(1) } as const, number()],
        (locale, options, value) => new Intl.PluralRules(locale, options).select(value),
      ),
  ],
  "relative-times": [
    200,
    () =>
      call(
        [
          locale(),
          { style: width(), numeric: maybe("auto") } as const,
          number(),
          pick("year", "quarter", "months", "week", "days", "hour", "minute", "second"),
        ],
        (locale, options, value, unit) =>
          new Intl.RelativeTimeFormat(locale, options).formatToParts(value, unit as "day"),
      ),
  ],
  lists: [
    100,
    () =>
      call(
        [
          locale(),
          { style: width(), type: maybe("disjunction", "unit") } as const,
          several(5, () => pick("a", "isla", "hielo", "ocho", "11", "{0}")),
        ],
        (locale, options, items) => parts(new Intl.ListFormat(locale, options).formatToParts(items)),
      ),
  ],
  "latin-order": [
    600,
    () =>
      call([maybe("en", "de", "fr", "es", "pl"), maybe(collatorOptions()), pair(...LATIN)], (locale, options, [a, b]) =>
        a.localeCompare(b, locale, options),
      ),
  ],
  "other-order": [
    300,
    () =>
      call([locale(), maybe(collatorOptions()), pair(...LATIN, ...OTHERS)], (locale, options, [a, b]) =>
        new Intl.Collator(locale, options).compare(a, b),
      ),
  ],
  cases: [
    100,
    () =>
      call([pick(locale(), "tr", "az", "lt", "el"), textOf(4, "iIıİaßÌάΣ ")], (locale, text) => [
        text.toLocaleUpperCase(locale),
        text.toLocaleLowerCase(locale),
      ]),
  ],
  intl: listed(
    () => [new Date(0).toLocaleString("default", { month: "long" }), "ΟΔΟΣ".toLocaleLowerCase("el")],
    () => "😀 🎉 🇩🇪 ™ 中文 东京 한국 カード سلام أحمد שלום ไทย z Ä".split(" ").sort((a, b) => a.localeCompare(b)),
    () => [[1234.5, null, new Date(0), 10n ** 25n].toLocaleString("de"), Uint16Array.of(1234).toLocaleString()],
    () => [new Date(NaN), new Date(-1e14), new Date(-2e13), new Date(8e15)].map((date) => date.toLocaleString()),
    () => [1e21, 5e-324, "12345678901234567890.1255", "", "0x10", null].map(Intl.NumberFormat().format as never),
    () =>
      [Intl.DateTimeFormat(), Intl.NumberFormat("de"), Intl.Collator(), new Intl.ListFormat()].map((it) => [
        `${it}`,
        sorted(it.resolvedOptions()),
      ]),
    () =>
      sorted(
        new Intl.DateTimeFormat("en-gb", {
          hour: "numeric",
          day: "2-digit",
          month: "long",
          weekday: "short",
        }).resolvedOptions(),
      ),
    () => [
      new Date(5e7).toLocaleTimeString("en-US", { hour12: false }),
      new Date(5e7).toLocaleTimeString("de", { hour12: true }),
    ],
    () => [
      Intl.getCanonicalLocales(["EN-us", "de"]),
      Intl.NumberFormat.supportedLocalesOf("de"),
      (1e3).toLocaleString(new Intl.Locale("de-DE")),
    ],
    () => new Date(-3e12).toLocaleString("en", { timeZone: "America/New_York", timeZoneName: "short" }),
    () => new Intl.DateTimeFormat("en", { timeZone: "Europe/Atlantis" }),
    () => new Intl.DateTimeFormat().format(NaN),
    () => (1).toLocaleString("en_US"),
    () => (1).toLocaleString("en", { style: "currency" }),
  ),
};
