// `Headers`: https://fetch.spec.whatwg.org/#headers-class

import { define, defineClasses } from "../runtime/unsupported";

function nameOf(name: string): string {
  if (!/^[\w!#$%&'*+.^`|~-]+$/.test(name)) throw new TypeError(`"${name}" is an invalid header name`);
  return `${name}`.toLowerCase();
}

function valueOf(value: string): string {
  const trimmed = `${value}`.replace(/^[ \t\r\n]+|[ \t\r\n]+$/g, "");
  if (/[\0\r\n\u0100-\uffff]/.test(trimmed)) throw new TypeError("a header's value has an invalid character");
  return trimmed;
}

class Headers {
  #values = new Map<string, string[]>();

  constructor(init: Iterable<string[]> | Record<string, string> = []) {
    for (const pair of Symbol.iterator in init ? init : Object.entries(init)) {
      if (typeof pair === "string" || pair.length !== 2) throw new TypeError("a header must be a name and a value");
      this.append(pair[0]!, pair[1]!);
    }
  }

  append(name: string, value: string): void {
    this.#values.set(nameOf(name), [...(this.#values.get(nameOf(name)) ?? []), valueOf(value)]);
  }

  set(name: string, value: string): void {
    this.#values.set(nameOf(name), [valueOf(value)]);
  }

  delete(name: string): void {
    this.#values.delete(nameOf(name));
  }

  has(name: string): boolean {
    return this.#values.has(nameOf(name));
  }

  get(name: string): string | null {
    return this.#values.get(nameOf(name))?.join(nameOf(name) === "cookie" ? "; " : ", ") ?? null;
  }

  getSetCookie(): string[] {
    return [...(this.#values.get("set-cookie") ?? [])];
  }

  *entries(): Generator<[string, string]> {
    for (const name of [...this.#values.keys()].sort()) {
      for (const value of name === "set-cookie" ? this.getSetCookie() : [this.get(name)])
        if (value !== null) yield [name, value];
    }
  }

  *keys(): Generator<string> {
    for (const [name] of this.entries()) yield name;
  }

  *values(): Generator<string> {
    for (const [, value] of this.entries()) yield value;
  }

  forEach(visit: (value: string, name: string, headers: this) => void, self?: unknown): void {
    for (const [name, value] of this.entries()) visit.call(self, value, name, this);
  }

  [Symbol.for("nodejs.util.inspect.custom")](
    _depth: number,
    _options: object,
    inspect: (value: unknown) => string,
  ): string {
    return `Headers ${inspect(Object.fromEntries([...this.#values.keys()].map((name) => [name, this.get(name)])))}`;
  }
}

define(Headers.prototype, { [Symbol.iterator]: Headers.prototype.entries });
defineClasses(globalThis, { Headers });
