// The error for a value that does not fit its declared type.

/** It names the place and the kind of the value. Only a number that is no valid integer is shown, unless it is secret. */
export class Misfit extends TypeError {
  private path = "";

  constructor(
    private readonly wanted: string,
    value: unknown,
    private readonly kind = kindOf(value, wanted),
    private shown = kind,
  ) {
    super();
    this.message = `the value must be ${wanted}, but is ${shown}`;
  }

  /** For a value in the place of an integer. */
  static ofInteger(wanted: string, value: unknown): Misfit {
    const kind = kindOf(value, wanted);
    // The digits of a huge bigint could take all fuel.
    const isShown = typeof value === "number" || (typeof value === "bigint" && BigInt.asIntN(128, value) === value);
    return new Misfit(wanted, value, kind, isShown ? `the ${typeof value} ${String(value)}` : kind);
  }

  /** Puts a name, or a step such as `.field` or `[3]`, in front of the place. All that is inside a secret is secret. */
  within(step: string, isSecret = false): this {
    if (isSecret) this.shown = this.kind;
    this.path = step + this.path;
    this.message = `\`${this.path}\` must be ${this.wanted}, but is ${this.shown}`;
    return this;
  }
}

/** For `catch`: adds a step to the place of a misfit, and leaves other errors as they are. */
export function within(error: unknown, step: string, isSecret?: boolean): unknown {
  return error instanceof Misfit ? error.within(step, isSecret) : error;
}

function kindOf(value: unknown, wanted: string): string {
  if (value === undefined || value === null) return String(value);
  if (Array.isArray(value)) return `an array of length ${value.length}`;
  if (value instanceof Uint8Array) return `a Uint8Array of length ${value.length}`;
  if (value instanceof Date) return "a Date";
  if (typeof value === "object") return "an object";
  return `${wanted.startsWith(`a ${typeof value}`) ? "another" : "a"} ${typeof value}`;
}
