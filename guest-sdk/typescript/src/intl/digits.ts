// Rounds numbers in decimal, and finds their plural category.

import { type Options, choice, integer, only, section } from "./locale";

/** 0.`digits` × 10^`point`, without zeros at either end of the digits. */
export interface Decimal {
  isNegative: boolean;
  digits: string;
  point: number;
}

export function decimalOf(text: string): Decimal | undefined {
  const [, sign, whole, fraction = "", exponent = 0] =
    /^([+-]?)(?=\.?\d)(\d*)(?:\.(\d*))?(?:e([+-]?\d+))?$/i.exec(text) ?? [];
  if (whole === undefined) return undefined;
  const digits = (whole + fraction).replace(/^0+/, "");
  const point = digits ? digits.length - fraction.length + Number(exponent) : 1;
  return { isNegative: sign === "-", digits: digits.replace(/0+$/, ""), point };
}

export type Precision = ReturnType<typeof precisionOf>;

/** SetNumberFormatDigitOptions of ECMA-402. `min` and `max` are the default numbers of fraction digits. */
export function precisionOf(options: Options, min: number, max: number, isCompact = false) {
  only(options, { roundingIncrement: 1, roundingPriority: "auto" });
  const [least, most] = ["minimum", "maximum"].map((end) => integer(options, `${end}FractionDigits`, 0, 100));
  const fewest = integer(options, "minimumSignificantDigits", 1, 21);
  const significant = integer(options, "maximumSignificantDigits", fewest ?? 1, 21) ?? (fewest && 21);
  if (!significant && least! > most!) throw new RangeError("maximumFractionDigits value is out of range.");
  const isShort = isCompact && (significant ?? least ?? most) === undefined;
  return {
    minimumIntegerDigits: integer(options, "minimumIntegerDigits", 1, 21) ?? 1,
    minimumFractionDigits: significant ? undefined : isShort ? 0 : (least ?? Math.min(min, most ?? min)),
    maximumFractionDigits: significant ? undefined : isShort ? 0 : (most ?? Math.max(max, least ?? max)),
    minimumSignificantDigits: significant || isShort ? (fewest ?? 1) : undefined,
    maximumSignificantDigits: isShort ? 2 : significant,
    roundingMode:
      choice(options, "roundingMode", "ceil floor expand trunc halfCeil halfFloor halfExpand halfTrunc halfEven") ??
      "halfExpand",
    roundingIncrement: 1,
    trailingZeroDisplay: choice(options, "trailingZeroDisplay", "auto stripIfInteger") ?? "auto",
    roundingPriority: isShort ? "morePrecision" : "auto",
  };
}

export function round(number: Decimal, precision: Precision): Decimal {
  const { isNegative, digits, point } = number;
  const { maximumFractionDigits = -Infinity, maximumSignificantDigits = -Infinity, roundingMode } = precision;
  const kept = Math.max(point + maximumFractionDigits, maximumSignificantDigits);
  if (kept >= digits.length || !digits) return number;
  const [head, tail] = kept < 0 ? [0n, "0"] : [BigInt(digits.slice(0, kept)), digits.slice(kept)];
  const directions: Record<string, boolean> = {
    ceil: !isNegative,
    floor: isNegative,
    expand: true,
    even: head % 2n === 1n,
  };
  const isUp =
    roundingMode.startsWith("half") && tail !== "5"
      ? tail > "5"
      : directions[roundingMode.replace("half", "").toLowerCase()];
  return decimalOf(`${isNegative ? "-" : ""}${isUp ? head + 1n : head}e${point - kept}`)!;
}

/** The digits before and after the decimal point. */
export function written({ digits, point }: Decimal, precision: Precision): [string, string] {
  const whole = point > 0 ? digits.slice(0, point).padEnd(point, "0") : "";
  const fraction = point > 0 ? digits.slice(point) : "0".repeat(-point) + digits;
  const isStripped = !fraction && precision.trailingZeroDisplay !== "auto";
  const length = isStripped ? 0 : (precision.minimumFractionDigits ?? precision.minimumSignificantDigits! - point);
  return [whole.padStart(precision.minimumIntegerDigits, "0"), fraction.padEnd(length, "0")];
}

/** Evaluates rules such as `v = 0 and i % 10 = 2..4`. `exponent` is that of a compact number. */
export function category(id: string, [whole, fraction]: [string, string], type = "cardinal", exponent = 0): string {
  // No rule sees more of a long number than its last digits, and that it is large.
  const short = (digits: string) => (+digits < 1e9 ? +digits : 1e9 + +digits.slice(-9));
  const [i, f, t] = [short(whole), short(fraction), short(fraction.replace(/0+$/, ""))];
  const operands: Record<string, number> = { n: f ? NaN : i, i, f, t, v: fraction.length, e: exponent };
  const holds = (relation: string) => {
    const words = relation.split(" ");
    const value = operands[words[0]!]! % (words[1] === "%" ? Number(words[2]) : Infinity);
    const ranges = words
      .at(-1)!
      .split(",")
      .map((range) => range.split(".."));
    return ranges.some(([low, high = low]) => value >= +low! && value <= +high!) === (words.at(-2) === "=");
  };
  const rules = Object.entries(section(id, type));
  return rules.find(([, rule]) => !rule || rule.split(" or ").some((all) => all.split(" and ").every(holds)))![0];
}
