// How a plugin is declared.

import type { Bytes } from "./bytes";
import type { Callee } from "./calls/callee";
import type { Command } from "./command";
import type { Invariant } from "./invariant";
import type { JobKind } from "./job";
import { checkSpelling } from "./options";
import type { Handler } from "./outbox/handler";
import type { OwnershipCheck } from "./ownership";
import type { DeclaredQuery } from "./query";
import type { Setting } from "./setting";
import type { TableDefinition } from "./table";
import type { Wake } from "./timer";
import type { TopicKind } from "./topic";

/** Limits by their names in `hostctl plugin limits`. */
export interface Limits {
  /** 100 000 000 by default. Reads get ten times the default, or this if it is more. */
  fuel_per_command?: number;
  /** 64 MiB by default. */
  memory_bytes_max?: number;
  arguments_bytes_max?: number;
  reply_bytes_max?: number;
  key_bytes_max?: number;
  value_bytes_max?: number;
  keys_max?: number;
  data_bytes_max?: number;
  timers_max?: number;
  events_max?: number;
  event_bytes_max?: number;
}

/** All that a plugin has. */
export interface PluginOptions {
  /** A lowercase letter, then lowercase letters, digits and dashes. By default the `name` in package.json, without its scope. */
  name?: string;
  /** By default the `version` in package.json. */
  version?: string;
  /** One line. By default the `description` in package.json. */
  summary?: string;
  /** The commands by name. Clients call `forgetSite` as `forget-site`. */
  commands: Record<string, Command>;
  /** What must be true after every command, named as commands are. */
  invariants?: Record<string, Invariant>;
  /** Who may see and change the rows of its tables: all that `maySee` and `mayChange` have made. */
  ownership?: readonly OwnershipCheck[];
  /** All tables that it uses. */
  tables?: readonly TableDefinition[];
  /** All declared queries that it uses, by name. */
  queries?: Record<string, DeclaredQuery>;
  /** All declared topics that it uses. */
  topics?: readonly TopicKind[];
  /** All settings that it reads. */
  settings?: readonly Setting[];
  /** All kinds of jobs that it uses. */
  jobs?: readonly JobKind[];
  /** All commands of other plugins that it calls: callees, or names such as `kv.get`. */
  calls?: readonly (Callee | string)[];
  /** All handlers of responses that it uses. Keep one for as long as requests with it can be pending. */
  handlers?: readonly Handler[];
  /** Whether it logs its own users in, with `ctx.logIn`. */
  logins?: boolean;
  /** What is called when a timer is due. */
  wake?: Wake;
  /** Prefixes of plain keys that clients may watch. They see the keys without the prefix. */
  watched?: readonly Bytes[];
  /** Limits of which it needs more than the cluster's default. An admin can overrule them. */
  limits?: Limits;
  /**
   * Lets variables live on after a call, until a node drops them. No result may depend on them. Without this, each call
   * starts with the values that they have when the modules are loaded.
   */
  keepsMemory?: boolean;
  /** Arguments and fields of plain text that are named like passwords, and are none. */
  notPasswords?: readonly string[];
  /** Has no effect, because every plugin is strict. */
  strict?: true;

  /** The version of its stored data; 1 by default. A version that does not know it cannot take over. */
  stateVersion?: number;
  /** Other state versions that it can use as they are. */
  reads?: readonly number[];
}

const OPTIONS = {
  name: true,
  version: true,
  summary: true,
  commands: true,
  invariants: true,
  ownership: true,
  tables: true,
  queries: true,
  topics: true,
  settings: true,
  jobs: true,
  calls: true,
  handlers: true,
  logins: true,
  wake: true,
  watched: true,
  limits: true,
  keepsMemory: true,
  notPasswords: true,
  strict: true,
  stateVersion: true,
  reads: true,
};

/** A plugin. It is the default export of the module that `main` in package.json names. */
export class Plugin {
  /** Plugins are made by {@link plugin}. */
  constructor(readonly options: PluginOptions) {}
}

/** Declares the plugin: `export default plugin({ … })`. */
export function plugin(options: PluginOptions): Plugin {
  checkSpelling("a plugin", options, OPTIONS);
  const names = (options.handlers ?? []).map(({ name }) => name);
  const twice = names.find((name, index) => names.indexOf(name) !== index);
  if (twice) throw new TypeError(`two handlers have the name '${twice}'`);
  return new Plugin(options);
}
