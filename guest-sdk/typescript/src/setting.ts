// Settings: typed values with defaults, which operators change without a build (wit/settings.wit).

import { utf8 } from "./bytes";
import { decodeValue, encodeValue } from "./codec/value";
import { within } from "./misfit";
import { native } from "./native";
import type { Shape } from "./shape";
import { Type, plain } from "./types";

/** A declared setting. `ctx.setting(…)` reads it. */
export class Setting<T = unknown> {
  /** Only for the type checker. */
  declare readonly inferred: T;
  /** @internal */
  readonly shape: Shape;
  /** @internal */
  readonly secret: boolean;
  /** @internal */
  readonly summary: string;
  /** @internal In the value encoding. */
  readonly byDefault: Uint8Array;
  /** @internal Whether the plugin lists it. */
  isListed = false;

  /** Settings are made by {@link setting}. */
  constructor(
    readonly name: string,
    type: Type<T>,
    byDefault: T,
  ) {
    if (!/^[a-z][a-z\d_-]*$/.test(name)) {
      throw new TypeError(`'${name}' cannot be a setting's name; use a lowercase letter, then lowercase letters, digits, _ and -`);
    }
    const { secret = false, summary = "", ...others } = type.marks;
    this.shape = plain(new Type(type.shape, others), `the setting '${name}'`);
    this.secret = secret;
    this.summary = summary;
    try {
      this.byDefault = encodeValue(this.shape, byDefault);
    } catch (error) {
      throw within(error, `default of ${name}`, secret);
    }
  }
}

/**
 * Declares a setting with its default: `setting("fee", t.u32.describe("In cents."), 250)`. With `secret()` on its type,
 * hostd never shows its value. List it in the plugin's `settings`.
 */
export function setting<T>(name: string, type: Type<T>, byDefault: NoInfer<T>): Setting<T> {
  return new Setting(name, type, byDefault);
}

export function readSetting<T>({ name, shape, isListed }: Setting<T>): T {
  if (!isListed) throw new TypeError(`add the setting '${name}' to \`settings\` of the plugin, and read it in a command`);
  return decodeValue(shape, native.setting(utf8(name))) as T;
}
