// Exact decimals. Their values are those of big.js, whose class the author passes in, so other plugins do not need the package.

import { Misfit } from "./misfit";
import type { ConvertedShape, IntegerShape } from "./shape";

/** What the SDK uses of a `Big`. */
export interface Decimal {
  /** Its digits. */
  readonly c: readonly number[];
  /** The power of ten of the first digit. */
  readonly e: number;
  /** Its sign: 1 or −1. */
  readonly s: number;
  /** All digits, without an exponent. */
  toFixed(): string;
}

export type DecimalClass<T extends Decimal = Decimal> = new (text: string) => T;

const DIGITS_MAX = 28;
const UNITS_MAX = 10n ** BigInt(DIGITS_MAX) - 1n;

/** A decimal without its point. */
const UNITS: IntegerShape = { kind: "integer", name: "i128", bytes: 16, min: -UNITS_MAX, max: UNITS_MAX };

export function isDecimal(value: Partial<Decimal>): value is Decimal {
  return typeof value.toFixed === "function" && Array.isArray(value.c);
}

/** glue/converted.wat makes values without the constructor, so they must have exactly these properties. */
function isBig(Big: DecimalClass): boolean {
  if (typeof Big !== "function") return false;
  const sample = new Big("-12.5");
  return Object.keys(sample).join() === "s,e,c,constructor" && [sample.s, sample.e, sample.c].join() === "-1,1,1,2,5";
}

/** `a < b` passes the type checker, and with big.js alone it compares text, so that 10 is less than 9. */
function toPrimitive(this: object, hint: string): unknown {
  if (hint === "number") throw new TypeError("a Big is not a number; use its methods, such as lt, gte, minus and toNumber");
  return hint === "string" ? this.toString() : this.valueOf();
}

export function decimalShape(Big: DecimalClass, scale: number): ConvertedShape {
  if (!isBig(Big)) {
    throw new TypeError(
      'a decimal is declared as `t.decimal(Big, 2)`, after `import Big from "big.js"`; run `npm install big.js @types/big.js`',
    );
  }
  if (!Number.isInteger(scale) || scale < 0 || scale > DIGITS_MAX) {
    throw new TypeError(`t.decimal needs the number of digits after the point, from 0 to ${DIGITS_MAX}`);
  }
  Object.defineProperty(Big.prototype, Symbol.toPrimitive, { value: toPrimitive, configurable: true });
  const whole = DIGITS_MAX - scale;
  const pattern = new RegExp(`^-?(?=\\d)0*\\d{0,${whole}}(\\.(?=\\d)\\d{0,${scale}}0*)?$`);

  /** The digits of the units, of which zero has none. */
  function digitsOf(value: unknown): string {
    if (!(value instanceof Big)) throw new Misfit('a Big, such as Big("19.99")', value);
    if (value.c[0] === 0) return "";
    const count = value.e + 1 + scale;
    if (count > DIGITS_MAX) {
      throw new Misfit(`a Big with at most ${whole} digits before the point`, value, "one with more; reject so large a value");
    }
    if (value.c.length > count && value.c.slice(Math.max(count, 0)).some(Boolean)) {
      const found = `one with more; round it, as with \`round(${scale}, Big.roundHalfEven)\``;
      throw new Misfit(`a Big with at most ${scale} decimals`, value, found);
    }
    return value.c.join("").slice(0, count).padEnd(count, "0");
  }

  return {
    kind: "converted",
    name: "decimal",
    decimal: { Big, scale },
    stored: UNITS,
    syntax: `a decimal with at most ${whole} digits before the point and ${scale} after it`,
    toStored: (value) => BigInt(digitsOf(value)) * BigInt((value as Decimal).s),
    fromStored: (units) => new Big(`${units as bigint}e-${scale}`),
    parse: (text) => (pattern.test(text) ? new Big(text) : undefined),
    show(value) {
      const digits = digitsOf(value);
      const text = (digits && (value as Decimal).s < 0 ? "-" : "") + digits.padStart(scale + 1, "0");
      return scale === 0 ? text : `${text.slice(0, -scale)}.${text.slice(-scale)}`;
    },
  };
}
