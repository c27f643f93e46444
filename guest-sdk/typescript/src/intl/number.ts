// `Intl.NumberFormat`, and `toLocaleString` of numbers and arrays.

import { MENTION, define, defineUnsupported, unsupported } from "../runtime/unsupported";
import { type Decimal, category, decimalOf, precisionOf, round, written } from "./digits";
import {
  type Options,
  type Part,
  type Texts,
  cached,
  choice,
  defined,
  joined,
  only,
  provide,
  resolve,
  section,
} from "./locale";

function optionsOf(locale: string, options: Options) {
  only(options, { numberingSystem: "latn" });
  const style = choice(options, "style", "decimal percent currency unit") ?? "decimal";
  const notation = choice(options, "notation", "standard scientific engineering compact") ?? "standard";
  const [isMoney, isCompact] = [style === "currency", notation === "compact"];
  if ((isMoney || style === "unit") && options[style] === undefined)
    throw new TypeError(`the style ${style} needs the option ${style}`);
  const currency = options.currency === undefined ? "XXX" : String(options.currency).toUpperCase();
  if (!/^[A-Z]{3}$/.test(currency)) throw new RangeError(`Invalid currency code : ${options.currency}`);
  const cents = isMoney
    ? ((section<Record<string, number>>("und", "currencyDigits") ?? unsupported("currency", MENTION))[currency] ?? 2)
    : 0;
  const grouping =
    options.useGrouping === true ? "always" : options.useGrouping && choice(options, "useGrouping", "min2 auto always");
  return {
    locale,
    numberingSystem: "latn",
    style,
    ...(isMoney && {
      currency,
      currencyDisplay: choice(options, "currencyDisplay", "code symbol narrowSymbol name") ?? "symbol",
      currencySign: choice(options, "currencySign", "standard accounting") ?? "standard",
    }),
    ...(style === "unit" && {
      unit: String(options.unit),
      unitDisplay: choice(options, "unitDisplay", "short narrow long") ?? "short",
    }),
    ...precisionOf(options, cents, isMoney || style === "percent" ? cents : 3, isCompact),
    useGrouping: grouping === undefined ? (isCompact ? "min2" : "auto") : grouping || false,
    notation,
    ...(isCompact && { compactDisplay: choice(options, "compactDisplay", "short long") ?? "short" }),
    signDisplay: choice(options, "signDisplay", "auto never always exceptZero negative") ?? "auto",
  };
}

/** The patterns of a unit, by plural category. */
function unitPatterns(id: string, unit: string, width: string): Texts {
  const of = (name?: string) => section<Texts | undefined>(id, `unit ${width} ${name}`);
  const [above, below, ...more] = unit.split("-per-").map(of);
  if (!of("per")) unsupported('style "unit"', MENTION);
  if (of(unit)?.other) return of(unit)!;
  if (!above?.other || !below?.other || more.length > 0) throw new RangeError(`Invalid unit argument '${unit}'`);
  const per =
    below.perUnitPattern ??
    of("per")!.compoundUnitPattern!.replace("{1}", (below.one ?? below.other).replace("{0}", "").trim());
  return Object.fromEntries(Object.entries(above).map(([key, pattern]) => [key, per.replace("{0}", pattern)]));
}

/** Text as a part of this type, with the spaces around it as literals. */
function labelled(type: string, text: string): Part[] {
  const pieces = /^(\s*)(.*?)(\s*)$/.exec(text)!.slice(1);
  return pieces.flatMap((value, at) => (value ? [{ type: at === 1 ? type : "literal", value }] : []));
}

export class NumberFormat {
  #id;
  #options;
  #symbols: Texts;
  #pattern: string;
  /** The currency as it is shown in the pattern. */
  #symbol = "";
  #currency: Texts = {};
  #unit: Texts | undefined;
  #compact: Texts | undefined;

  constructor(locales?: unknown, given: Options = {}) {
    const { locale, id } = resolve(locales);
    const options = (this.#options = optionsOf(locale, given));
    const { style, currency, currencyDisplay, currencySign, unit, unitDisplay, compactDisplay, notation } = options;
    const isPercent = style === "percent" || (unit === "percent" && unitDisplay !== "long");
    if (notation !== "standard" && (isPercent || currencyDisplay === "name" || currencySign === "accounting")) {
      unsupported(`notation "${notation}" for percent, accounting and the names of currencies`);
    }
    if (unit && notation !== "standard" && !(compactDisplay && id.startsWith("en"))) {
      unsupported(`notation "${notation}" for units in "${locale}"`);
    }
    this.#id = id;
    this.#symbols = section(id, "symbols");
    this.#pattern = section(id, isPercent ? "percent" : "decimal").standard!;
    if (unit && !isPercent) this.#unit = unitPatterns(id, unit, unitDisplay!);
    if (currency) this.#useCurrency(currency);
    if (compactDisplay) this.#compact = section(id, currency ? "currency short" : `decimal ${compactDisplay}`);
  }

  #useCurrency(code: string): void {
    const { currencyDisplay, currencySign } = this.#options;
    const own = (this.#currency = section(this.#id, `currency ${code}`) ?? {});
    const { decimal, group, currencyDecimal = decimal!, currencyGroup = group! } = this.#symbols;
    this.#symbols = { ...this.#symbols, decimal: own.decimal ?? currencyDecimal, group: own.group ?? currencyGroup };
    // ICU applies the pattern of the lira to these, whatever the currency.
    if ((this.#id === "tr-TR" || own.pattern) && (currencyDisplay === "name" || currencySign === "accounting")) {
      unsupported(`currencyDisplay "name" or currencySign "accounting" for ${code} in "${this.#id}"`);
    }
    if (currencyDisplay === "name") return;
    const narrow = currencyDisplay === "narrowSymbol" ? own["symbol-alt-narrow"] : undefined;
    this.#symbol = currencyDisplay === "code" ? code : (narrow ?? own.symbol ?? code);
    this.#pattern = own.pattern ?? section(this.#id, "currency")[currencySign!]!;
  }

  get format(): (value: unknown) => string {
    return (value) => joined(this.formatToParts(value));
  }

  formatToParts(value: unknown): Part[] {
    const options = this.#options;
    const float = Number(value);
    const isExact = typeof value === "bigint" || (typeof value === "string" && isFinite(float) && float !== 0);
    const exact =
      (isExact && decimalOf(String(value).trim())) || decimalOf(Object.is(float, -0) ? "-0" : String(float));
    if (!exact) {
      const type = isNaN(float) ? "nan" : "infinity";
      return this.#named(this.#signed([{ type, value: this.#symbols[type]! }], float < 0, isNaN(float)), () => "other");
    }
    const shifted = (number: Decimal, by: number) =>
      by && number.digits ? { ...number, point: number.point + by } : number;
    const number = shifted(exact, options.style === "percent" ? 2 : 0);
    let exponent = this.#exponent(number.point - 1);
    let rounded = round(shifted(number, -exponent), options);
    // Rounding can reach the next power of ten: 999 999 is 1M.
    const magnitude = rounded.point - 1 + exponent;
    if (magnitude >= number.point && rounded.digits)
      rounded = round(shifted(number, -(exponent = this.#exponent(magnitude))), options);
    const digits = written(rounded, options);
    const parts = this.#digits(digits);
    let compact;
    if (this.#compact && exponent) {
      const of = (count: string) => this.#compactPattern(magnitude, count);
      compact =
        (Number(digits.join(".")) === 1 && !rounded.isNegative && of("1")) ||
        of(category(this.#id, digits)) ||
        of("other");
    } else if (!this.#compact && options.notation !== "standard") {
      parts.push({ type: "exponentSeparator", value: this.#symbols.exponential! });
      if (exponent < 0) parts.push({ type: "exponentMinusSign", value: this.#symbols.minusSign! });
      parts.push({ type: "exponentInteger", value: String(Math.abs(exponent)) });
    }
    const plural = () => category(this.#id, written(shifted(rounded, exponent), options), "cardinal", exponent);
    return this.#named(this.#signed(parts, rounded.isNegative, !rounded.digits, compact), plural);
  }

  #compactPattern(magnitude: number, count: string): string | undefined {
    if (magnitude > 14) unsupported('notation "compact" from 1e15 on');
    return this.#compact![`${10 ** magnitude}-count-${count}`];
  }

  /** The power of ten by which the notation divides a number of this magnitude. */
  #exponent(magnitude: number): number {
    const { notation } = this.#options;
    if (notation === "standard") return 0;
    if (notation !== "compact") return notation === "scientific" ? magnitude : Math.floor(magnitude / 3) * 3;
    const pattern = this.#compactPattern(magnitude, "other") ?? "0";
    return pattern === "0" ? 0 : magnitude + 1 - /0+/.exec(pattern)![0].length;
  }

  #digits([whole, fraction]: [string, string]): Part[] {
    const { useGrouping } = this.#options;
    const { group, decimal, minimumGrouping } = this.#symbols;
    const parts = fraction
      ? [
          { type: "decimal", value: decimal! },
          { type: "fraction", value: fraction },
        ]
      : [];
    if (
      useGrouping &&
      whole.length >= 3 + (useGrouping === "auto" ? +minimumGrouping! : useGrouping === "min2" ? 2 : 1)
    ) {
      for (let size = 3; whole.length > size; size = this.#pattern.includes(",##,") ? 2 : 3) {
        parts.unshift({ type: "group", value: group! }, { type: "integer", value: whole.slice(-size) });
        whole = whole.slice(0, -size);
      }
    }
    return [{ type: "integer", value: whole }, ...parts];
  }

  /** Puts the digits into a pattern such as `¤#,##0.00;(¤#,##0.00)`. */
  #signed(digits: Part[], isNegative: boolean, isZero: boolean, pattern = this.#pattern): Part[] {
    const { signDisplay, unit } = this.#options;
    const isHidden =
      signDisplay === "never" || (isZero && (signDisplay === "exceptZero" || signDisplay === "negative"));
    const hasSign = !isHidden && (isNegative || signDisplay === "always" || signDisplay === "exceptZero");
    if (!hasSign && pattern === "#,##0.###") return digits;
    const [positive = "", negative = `-${positive}`] = pattern.split(";");
    const chosen = !hasSign ? positive : isNegative || negative.includes("-") ? negative : `-${positive}`;
    const sign = isNegative ? "minusSign" : "plusSign";
    const parts = chosen.match(/[#0][#0,.]*|[-¤%()]|[^-¤%()#0]+/g)!.flatMap((token) => {
      if (token[0] === "#" || token[0] === "0") return digits;
      if (token === "-") return { type: sign, value: this.#symbols[sign]! };
      if (token === "%") return { type: unit ? "unit" : "percentSign", value: this.#symbols.percentSign! };
      if (token === "¤") return { type: "currency", value: this.#symbol };
      return labelled("()".includes(token) ? "literal" : "compact", token.replaceAll("'", ""));
    });
    // A space separates a currency's letters from digits.
    const at = parts.findIndex(({ type }) => type === "currency");
    const space = { type: "literal", value: "\xa0" };
    if (/\P{S}$/u.test(this.#symbol) && /^\d/.test(parts[at + 1]?.value ?? "")) parts.splice(at + 1, 0, space);
    if (/^\P{S}/u.test(this.#symbol) && /\d$/.test(parts[at - 1]?.value ?? "")) parts.splice(at, 0, space);
    return parts;
  }

  /** Adds the name of the unit or currency. */
  #named(parts: Part[], plural: () => string): Part[] {
    const of = (texts: Texts) => texts[plural()] ?? texts.other!;
    const around = (type: string, pattern: string) =>
      pattern.split(/(\{0\})/).flatMap((text) => (text === "{0}" ? parts : labelled(type, text)));
    if (this.#unit) return around("unit", of(this.#unit));
    if (this.#options.currencyDisplay !== "name") return parts;
    const value = of(this.#currency) ?? this.#currency.displayName ?? this.#options.currency;
    return around("currency", of(section(this.#id, "currency")).replace("{1}", value));
  }

  resolvedOptions(): Options {
    return defined(this.#options);
  }
}

defineUnsupported(
  NumberFormat.prototype,
  "Intl.NumberFormat",
  ["formatRange", "formatRangeToParts"],
  "format both numbers",
);
provide("NumberFormat", NumberFormat);

const formatFor = cached((locales, options) => new NumberFormat(locales, options).format);
for (const { prototype } of [Number, BigInt]) {
  define(prototype, {
    toLocaleString(locales?: unknown, options?: Options): string {
      return formatFor(locales, options)(this.valueOf());
    },
  });
}
// The engine does not pass the locale on to the items.
for (const prototype of [Array.prototype, Object.getPrototypeOf(Uint8Array.prototype)] as number[][]) {
  define(prototype, {
    toLocaleString(locales?: string, options?: Options): string {
      return Array.from(this, (item) => item?.toLocaleString(locales, options)).join();
    },
  });
}
