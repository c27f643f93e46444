// Cases of the globals that need no locale.

import { Buffer as Imported } from "node:buffer";

import { type Group, below, call, listed, maybe, pick, several, textOf } from "./cases";

const PIECES = [..."aZ09-._~/\\?#&=+:@ '\"<{|é😀\t\ud800", "..", "%2e", "%41", "%zz", "%ff", "%C3%A9"];
const host = () =>
  pick(
    "example.com",
    "a-b.example",
    "EXAMPLE.com.",
    "bücher.example",
    "xn--bcher-kva.example",
    "faß.example",
    "0x7f.1",
    "1.2.3.256",
    "a.1",
    "[::ffff:1.2.3.4]",
    "a b",
    "",
  );
export const url = () =>
  pick("https://", "https://", "http://", "HTTP:", "ws://u:p@", "file://", "git://", "mailto:", "//", "") +
  host() +
  (maybe("", ":443", ":8080", ":65536") ?? "") +
  pick(textOf(6, "/ab/.?=#"), `/${textOf(6, PIECES)}`);
const bytes = () =>
  several(8, () =>
    pick(below(256), below(128), pick(0xef, 0xbb, 0xbf, 0xed, 0xa0, 0xf0, 0x9f, 0x80, 0xc3, 0xe0, 0xd8, 0xdc)),
  );
const encoding = () => pick<Hostd.Encoding>("utf8", "hex", "base64", "base64url", "latin1", "ascii", "utf16le");
const encoded = () => pick(textOf(9, "0aF9"), textOf(9, "aQ7+/-_ "), `${textOf(7, "aQ7")}==`, textOf(5, PIECES));

const DATES = [
  "2020-01-05T10:00:00.123Z",
  "2020-02-30",
  "0020-01-05T24:00+02:00",
  "-000001-01-05",
  "2020-01-05 10:00:00 +0200",
  "Sat, 07 Mar 2020 10:00:00 GMT-0130 (a)",
  "March 7, 99 12:04 PM EST",
  "1/2/2020 3:04:05.6",
];
const dateText = () =>
  pick(...DATES).replace(/\d+|[a-z]+|./gi, (token) =>
    below(9) ? token : pick(..."-+:.,/ Tz()", "", "", "0", "00", "13", "60", "1999", "CET", "am", "dec"),
  );

const value = (depth = 3): unknown =>
  depth === 0 || below(3) === 0
    ? pick<unknown>(
        1,
        -0,
        2.5,
        NaN,
        7n,
        "it's",
        "a longer text\nin two lines",
        "漢",
        null,
        undefined,
        true,
        new Date(0),
        /a/gi,
        Uint8Array.of(1),
        Object(1),
      )
    : pick<(items: unknown[]) => unknown>(
        (items) => items,
        (items) => Object.fromEntries(items.map((item) => [pick("a", "b", "c-d", "1"), item])),
        (items) => new Set(items),
        (items) => new Map(items.entries()),
      )(several(3, () => value(depth - 1)));

function printed(print: (console: Console) => void): string {
  let text = "";
  print(
    new (Reflect.get(console, "Console"))({ stdout: { write: (line: string) => (text += line) }, ignoreErrors: false }),
  );
  return text;
}

export const globals: Record<string, Group> = {
  urls: [
    300,
    () =>
      call([url(), maybe("https://example.com/a/b?c")], (text, base) => {
        const it = new URL(text, base);
        return [it, it.origin, it.username, it.host, it.pathname, it.search, it.hash, [...it.searchParams]];
      }),
  ],
  "url-setters": [
    100,
    () =>
      call(
        [
          pick("protocol", "password", "hostname", "port", "pathname", "search", "hash", "href"),
          pick(host(), url(), "81"),
        ],
        (name, text) => Object.assign(new URL("https://example.com/a?b#c"), { [name]: text }),
      ),
  ],
  queries: [
    100,
    () =>
      call([textOf(8, [..."ab=&&+?", "%41", "%zz", "%ff", "%C3%A9"]), textOf(4, PIECES)], (query, text) => {
        const all = new URLSearchParams(query);
        all.append("a", text);
        all.sort();
        return [`${all}`, all.size, all.getAll("a")];
      }),
  ],
  "buffers-from-text": [
    300,
    () =>
      call([encoded(), encoding(), below(7)], (text, encoding, at) => {
        const target = Buffer.alloc(6);
        return [
          [...Buffer.from(text, encoding)],
          Buffer.byteLength(text, encoding),
          target.write(text, at, encoding),
          [...target],
        ];
      }),
  ],
  "buffers-to-text": [
    300,
    () =>
      call([bytes(), encoding(), maybe(-1, 1, 9), maybe(-1, 3, 20)], (bytes, encoding, start, end) => {
        const it = Buffer.from(bytes);
        const part = it.slice(start, end);
        return [
          it.toString(encoding, start, end),
          it.indexOf(part, start),
          it.lastIndexOf(part),
          it.compare(part),
          Buffer.concat([it, Uint8Array.of(1), part], 5),
        ];
      }),
  ],
  decoders: [
    300,
    () =>
      call(
        [pick("utf-8", " UTF8", "utf-16le", "latin1"), below(4) === 0, bytes(), bytes()],
        (label, fatal, first, second) => {
          const decoder = new TextDecoder(label, { fatal });
          return decoder.decode(Uint8Array.from(first), { stream: true }) + decoder.decode(Uint8Array.from(second));
        },
      ),
  ],
  base64: [100, () => call([encoded(), below(2)], (text, way) => (way ? atob(text) : btoa(text)))],
  dates: [600, () => call([dateText()], (text) => [Date.parse(text), `${new Date(text)}`])],
  clones: [
    100,
    () => call([value()], (value) => printed((console) => console.dir(structuredClone(value), { depth: null }))),
  ],
  logs: [
    150,
    () =>
      call([textOf(3, ["%s", "%d", "%i", "%f", "%O", "%c", "%%", " a"]), several(3, () => value())], (text, values) =>
        printed((console) => console.log(text, ...values)),
      ),
  ],
  tables: [
    60,
    () => call([value(2), maybe(["a", "0"])], (rows, columns) => printed((console) => console.table(rows, columns))),
  ],
  globals: listed(
    () => {
      const [buffer, bytes] = [Buffer.from("ab"), Uint8Array.of(0, 98).subarray(1)];
      return [buffer.equals(bytes), buffer.indexOf(bytes), buffer.includes(bytes), buffer.copy(bytes), bytes[0]];
    },
    () => [
      URL.canParse("a"),
      URL.name,
      new URL("a:b") instanceof URL,
      new (class extends URL {})("a:b").href,
      global === globalThis,
    ],
    () => [
      Imported === Buffer,
      Buffer.alloc(5, "é"),
      Buffer.alloc(8, 255).readBigUint64BE(),
      Buffer.from("añb").indexOf("b"),
      Buffer.from("ab").subarray(1).toString(),
    ],
    () => Buffer.alloc(1).readUInt16BE(),
    () => Buffer.from("a", "utf-7" as never),
    () => [
      new Date(2020, 1),
      new Date(new Date(5)),
      new (class extends Date {})("1/2/3"),
      new Date(0).constructor === Date,
      new Date(0).toTimeString(),
      new Date(null as never),
    ],
    () => new TextEncoder().encodeInto("a😀é", new Uint8Array(6)),
    () => structuredClone({ run() {} }),
    () => structuredClone(new WeakMap()),
    () => {
      const memory = new ArrayBuffer(4);
      const all = {
        views: [new DataView(memory, 1), Buffer.from(memory)],
        error: new RangeError("a", { cause: [1] }),
        holes: Array(2),
        own: JSON.parse('{"__proto__":1}'),
        self: {},
      };
      const copy = structuredClone((all.self = all), { transfer: [memory] });
      return [
        copy.self === copy,
        copy.views[0].buffer === copy.views[1].buffer,
        `${copy.views}`,
        `${copy.error}`,
        copy.error.cause,
        0 in copy.holes,
        copy.own,
        memory.byteLength,
      ];
    },
    () =>
      printed((console) => {
        console.group("a");
        console.count();
        console.count();
        console.assert(false, "%d\nb", 1);
        console.groupEnd();
        console.log(
          "%j %o",
          { a: 1 },
          [1],
          Buffer.from("ab"),
          new URL("https://example.com/?a=b"),
          new (class Point {
            x = Symbol("x");
          })(),
          Math.max,
          Array(120).fill(1),
        );
      }),
    () => {
      const headers = new Headers([
        ["B", " 1 "],
        ["b", "2"],
        ["Set-Cookie", "a"],
        ["set-cookie", "b"],
        ["a", ""],
      ]);
      return [[...new Headers(headers)], headers.get("SET-cookie"), headers.get("c"), `${headers}`];
    },
    () => new Headers({ a: "b\nc" }),
    () => {
      const [target, controller, seen] = [new EventTarget(), new AbortController(), [] as unknown[]];
      const signal = AbortSignal.any([controller.signal]);
      signal.onabort = (event) => seen.push(event.type, `${signal.reason}`, signal.reason instanceof DOMException);
      target.addEventListener("a", (event: CustomEvent) => seen.push(event.detail), { signal });
      target.addEventListener("a", (event) => event.preventDefault(), { once: true });
      for (const detail of [1, 2, 3]) {
        seen.push(target.dispatchEvent(new CustomEvent("a", { detail, cancelable: true })));
        if (detail === 2) controller.abort();
      }
      return seen;
    },
  ),
};
