// Logs the plugin's own users in and out.

import { utf8 } from "./bytes";
import { Misfit } from "./misfit";
import { native } from "./native";
import { checkOptions } from "./options";
import { checkNanos, duration } from "./time";

/** What `ctx.logIn` takes beside the user. */
export interface LoginOptions {
  /** From a second to 400 days: a duration such as `"30d"`, or nanoseconds. */
  lifetime: string | bigint;
  /** What `claim()` returns in the calls that have this login. At most 4 KiB. */
  claims?: Readonly<Record<string, string>>;
}

/** The build sets it. The import makes a plugin an issuer, so only one that declares logins has it. */
export const logins = { areDeclared: false };

function checkDeclared(): void {
  if (!logins.areDeclared) throw new TypeError("logins are not declared; add `logins: true` to the options of `plugin`");
}

function text(what: string, value: unknown): Uint8Array {
  if (typeof value !== "string") throw new Misfit(`a string as ${what}`, value);
  return utf8(value);
}

export function logIn(user: string, options: LoginOptions): string {
  checkDeclared();
  const { lifetime, claims = {} } = checkOptions("logIn", options, { lifetime: true, claims: true });
  const nanos = typeof lifetime === "string" ? duration(lifetime) : checkNanos(lifetime, "lifetime");
  const parts = Object.entries(claims).flatMap(([name, value]) => [utf8(name), text(`the claim ${name}`, value)]);
  return native.logIn(text("the user", user), nanos, ...parts);
}

export function logOut(): void {
  checkDeclared();
  native.logOut();
}

export function logOutAll(user: string, options: { keepCurrent?: boolean } = {}): number {
  checkDeclared();
  const { keepCurrent } = checkOptions("logOutAll", options, { keepCurrent: true });
  return native.logOutAll(text("the user", user), Boolean(keepCurrent));
}

export const user: () => string | undefined = native.user.bind(checkDeclared);
