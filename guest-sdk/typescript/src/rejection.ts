/**
 * Refuses a command: throw it, and the command has no effect. Clients get its code and its message.
 *
 * In a command, `ctx.reject(code, message)` makes one whose code is checked against `rejects`.
 */
export class Rejection extends Error {
  /** `not_found`, `invalid_argument`, `wrong_arity`, or a code of the plugin's own. */
  readonly code: string;

  /**
   * @param code A short word for programs, such as `sold_out`.
   * @param message One line for a person.
   */
  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }

  /** The requested object does not exist. */
  static notFound(message: string): Rejection {
    return new Rejection("not_found", message);
  }

  /** An argument is not valid. */
  static invalidArgument(message: string): Rejection {
    return new Rejection("invalid_argument", message);
  }
}

Rejection.prototype.name = "Rejection";

/** The codes that have a case of their own in `rejection` of wit/types.wit. The case after them has all others. */
const CASES = ["not_found", "invalid_argument", "wrong_arity"];

/** A rejection as the glue has it: its case, and its message, or its code and its message. */
export type Lowered = [variant: number, first: string, second: string];

/** The rejection of a nested call. It keeps its case, so that it is passed on unchanged whatever its code is. */
export class CalleeRejection extends Rejection {
  constructor(
    readonly variant: number,
    first: string,
    second: string | undefined,
  ) {
    super(CASES[variant] ?? first, second ?? first);
  }
}

export function lower(rejection: Rejection): Lowered {
  const message = String(rejection.message).toWellFormed();
  const isOwn = rejection instanceof CalleeRejection && rejection.variant === CASES.length;
  const variant = isOwn ? -1 : CASES.indexOf(rejection.code);
  return variant < 0 ? [CASES.length, String(rejection.code).toWellFormed(), message] : [variant, message, ""];
}
