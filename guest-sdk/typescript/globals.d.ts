// The globals that a plugin has besides those of ECMAScript.

/** Writes to the node's log, which keeps 100 lines of each command. */
declare const console: Record<"error" | "warn" | "info" | "log" | "debug" | "trace", (...values: unknown[]) => void>;

/** Elapsed time. */
declare const performance: {
  /** The cluster's clock in milliseconds. It does not change while a command runs. */
  now(): number;
};

/** The command's random numbers. Not for keys or secrets: their seeds are in the log. */
declare const crypto: {
  /** Fills an array. */
  getRandomValues<T extends ArrayBufferView>(array: T): T;
  /** A UUID of version 4. */
  randomUUID(): string;
};

/** Converts text to UTF-8. */
declare class TextEncoder {
  readonly encoding: "utf-8";
  encode(text?: string): Uint8Array<ArrayBuffer>;
}

/** Converts UTF-8 to text. */
declare class TextDecoder {
  constructor(label?: "utf-8" | "utf8", options?: { fatal?: boolean; ignoreBOM?: boolean });
  readonly encoding: "utf-8";
  decode(input?: ArrayBuffer | ArrayBufferView): string;
}

/** Decodes base64. */
declare function atob(base64: string): string;

/** Encodes as base64. */
declare function btoa(text: string): string;

/** Runs a function before the command ends. */
declare function queueMicrotask(run: () => void): void;
