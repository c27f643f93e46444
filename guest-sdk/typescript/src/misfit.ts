// The error for a value that does not fit its declared type.

/** It names the place and the kind of the value, but never the value, which can be secret. */
export class Misfit extends TypeError {
  private path = "";
  private readonly problem: string;

  constructor(wanted: string, value: unknown, kind = kindOf(value, wanted)) {
    super();
    this.problem = `must be ${wanted}, but is ${kind}`;
    this.message = `the value ${this.problem}`;
  }

  /** Puts a name, or a step such as `.field` or `[3]`, in front of the place. */
  within(step: string): this {
    this.path = step + this.path;
    this.message = `\`${this.path}\` ${this.problem}`;
    return this;
  }
}

/** For `catch`: adds a step to the place of a misfit, and leaves other errors as they are. */
export function within(error: unknown, step: string): unknown {
  return error instanceof Misfit ? error.within(step) : error;
}

function kindOf(value: unknown, wanted: string): string {
  if (value === undefined || value === null) return String(value);
  if (Array.isArray(value)) return `an array of length ${value.length}`;
  if (value instanceof Uint8Array) return `a Uint8Array of length ${value.length}`;
  if (value instanceof Date) return "a Date";
  if (typeof value === "object") return "an object";
  return `${wanted.startsWith(`a ${typeof value}`) ? "another" : "a"} ${typeof value}`;
}
