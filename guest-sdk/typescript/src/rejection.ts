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
