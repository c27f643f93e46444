// Topics whose events have a type.

import { toBytes } from "./bytes";
import { encodeValue } from "./codec/value";
import { within } from "./misfit";
import { native } from "./native";
import type { Shape } from "./shape";
import { type Type, plain } from "./types";

/** A declared topic. `ctx.topic(…)` opens it. */
export interface TopicKind<T = unknown> {
  /** Only for the type checker. */
  readonly inferred?: [T];
  /** Its events are published under this name. */
  readonly name: string;
  /** @internal */
  readonly payload: Shape;
  /** @internal Whether the plugin lists it. */
  isListed: boolean;
}

/** A topic. Clients get its events as JSON after the command has taken effect, and not at all if it fails. */
export interface Topic<T> {
  /** Publishes under the topic's name. */
  publish(payload: T): void;
  /** Publishes under `name/suffix`, so that a client can subscribe to a part. */
  publishUnder(suffix: string, payload: T): void;
}

/** Declares a topic whose events have this type. List it in the plugin's `topics`. */
export function topic<T>(name: string, payload: Type<T>): TopicKind<T> {
  return { name, payload: plain(payload, "an event"), isListed: false };
}

export function openTopic<T>(kind: TopicKind<T>): Topic<T> {
  if (!kind.isListed) throw new TypeError(`add the topic '${kind.name}' to \`topics\` of the plugin`);
  const publish = (name: string, payload: T) => {
    const topic = toBytes(name, "topic");
    try {
      native.publish(topic, encodeValue(kind.payload, payload));
    } catch (error) {
      throw within(error, kind.name);
    }
  };
  return {
    publish: (payload) => publish(kind.name, payload),
    publishUnder: (suffix, payload) => publish(`${kind.name}/${suffix}`, payload),
  };
}
