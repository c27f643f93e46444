import { host } from "./native";

import assert from "node:assert/strict";
import { test } from "node:test";

import { type Argument, Rejection, type Type, callee, read, t } from "../src";
import { declaredName } from "../src/calls/callee";
import { context } from "../src/context";
import { lower } from "../src/rejection";
import { replier } from "../src/replies";
import { ARRAY, BYTES, DOUBLE, INTEGER, MAP, NIL, OK, TEXT, type Tokens } from "../src/tokens";

const bytes = (text: string) => new TextEncoder().encode(text);

function replied(reply: Tokens, type?: Type): unknown {
  host.call = () => reply;
  return type ? context.call(callee.read("a.b", { reply: type })) : context.call("a.b");
}

function sent(call: () => unknown): Tokens {
  let tokens: Tokens = [];
  host.call = (_, args) => ((tokens = args), [OK, 0]);
  call();
  return tokens;
}

test("a reply is read as it was written", () => {
  const All = t.record({
    big: t.u64,
    when: t.time,
    age: t.duration,
    ratio: t.f64,
    yes: t.bool,
    absent: t.text.optional(),
    pair: t.tuple(t.i8, t.fixedBytes(1)),
    sizes: t.map(t.u8, t.enum("Size", ["s", "xl"])),
    payments: t.list(t.union("Payment", { cash: null, voucher: t.text })),
  });
  const value = {
    big: 2n ** 64n - 1n,
    when: 2n ** 63n,
    age: 90_000_000_001n,
    ratio: 0.5,
    yes: false,
    pair: [-1, bytes("x")],
    sizes: new Map([[0, "xl"]]),
    payments: [{ tag: "cash" }, { tag: "voucher", value: "" }],
  };
  // The glue hands in each integer as a bigint.
  const tokens = (replier(All.shape)(value) as Tokens).map((item, at, all) =>
    at % 2 === 1 && all[at - 1] === INTEGER ? BigInt(item as number) : item,
  );
  assert.deepEqual(replied(tokens, All), value);
});

test("replies of plugins without a schema are converted", () => {
  assert.equal(replied([BYTES, bytes("-12")], t.i32), -12);
  assert.equal(replied([BYTES, bytes("1.5")], t.f64), 1.5);
  assert.equal(replied([INTEGER, 2n], t.f64), 2);
  assert.equal(replied([BYTES, bytes("é")], t.text), "é");
  assert.deepEqual(replied([TEXT, "é"], t.bytes), bytes("é"));
  assert.equal(replied([ARRAY, 1, NIL, 0], t.unit), undefined);
  assert.deepEqual(replied([ARRAY, 2, BYTES, bytes("a"), TEXT, "1"], t.map(t.text, t.u8)), new Map([["a", 1]]));
  const unknownFirst = [MAP, 2, TEXT, "new", MAP, 1, OK, 0, ARRAY, 1, NIL, 0, BYTES, bytes("id"), INTEGER, 7n];
  assert.deepEqual(replied(unknownFirst, t.record({ id: t.u8, note: t.text.optional() })), { id: 7 });
});

test("a reply that does not fit is a rejection that names the place, and not the value", () => {
  const misfits: [Tokens, Type, string][] = [
    [[INTEGER, 256n], t.u8, "`reply` must be an integer from 0 to 255, but is an integer"],
    [[NIL, 0], t.text, "`reply` must be text in UTF-8, but is nil"],
    [[BYTES, Uint8Array.of(255)], t.text, "`reply` must be text in UTF-8, but is bytes"],
    [[ARRAY, 1, TEXT, "secret"], t.list(t.bool), "`reply[0]` must be 0 or 1, but is text"],
    [[ARRAY, 0], t.tuple(t.u8), "`reply` must be an array of length 1, but is an array of length 0"],
    [[ARRAY, 1, NIL, 0], t.map(t.u8, t.u8), "`reply` must be a map, but is an array of length 1"],
    [[MAP, 0], t.record({ toString: t.u8 }), "`reply.toString` must be in the reply, but is missing"],
    [[TEXT, "a"], t.union("U", { a: t.u8 }), "`reply` must be one of the variants a, but is text"],
  ];
  for (const [tokens, type, problem] of misfits) {
    const message = `the reply of a.b has another type: ${problem}`;
    assert.throws(() => replied(tokens, type), { name: "Rejection", code: "bad_reply", message });
  }
});

test("an untyped reply has bigints, and objects whose keys cannot set their prototype", () => {
  assert.deepEqual(replied([ARRAY, 4, OK, 0, NIL, 0, INTEGER, 1n, DOUBLE, 1]), ["OK", undefined, 1n, 1]);
  assert.deepEqual(replied([MAP, 1, INTEGER, 1n, TEXT, "a"]), new Map([[1n, "a"]]));
  const object = replied([MAP, 1, TEXT, "__proto__", MAP, 1, TEXT, "admin", INTEGER, 1n]) as object;
  assert.equal(Object.getPrototypeOf(object), Object.prototype);
  assert.deepEqual(Object.entries(object), [["__proto__", { admin: 1n }]]);
});

test("untyped arguments keep their values", () => {
  const one = (value: Argument) => sent(() => context.call("a.b", value)).slice(2);
  assert.deepEqual(one(3), [INTEGER, 3]);
  assert.deepEqual(one(2 ** 53), [DOUBLE, 2 ** 53]);
  assert.deepEqual(one(2n ** 63n), [TEXT, "9223372036854775808"]);
  assert.deepEqual(one(new Date(3000)), [INTEGER, 2_000_000_000n]);
  assert.deepEqual(one({ byName: [true, null] }), [MAP, 1, TEXT, "byName", ARRAY, 2, INTEGER, 1, NIL, 0]);
  assert.deepEqual(one(new Map([[1, 2]])), [MAP, 1, INTEGER, 1, INTEGER, 2]);
  assert.throws(() => one({ tags: new Set() as never }), /`args\[0\].tags` must be a boolean/);
  assert.throws(() => one("\ud800"), /lone surrogates/);
});

test("arguments by name have the names that clients use, and absent ones are left out", () => {
  const expected = [MAP, 1, TEXT, "only-new", INTEGER, 1];
  const typed = callee.write("a.b", { args: { count: t.u8.optional(), onlyNew: t.flag("NX") } });
  for (const call of [
    () => context.call(typed, { onlyNew: true }),
    () => context.callByName("a.b", { count: undefined, onlyNew: true }),
  ])
    assert.deepEqual(sent(call), expected);
  assert.throws(() => context.call(typed, { count: 256 }), /`args.count` must be a number/);
});

test("a callee's rejection is passed on in its own case", () => {
  for (const [result, code, lowered] of [
    [["no key", 0], "not_found", [0, "no key", ""]],
    [["not_found", 3, "no plugin"], "not_found", [3, "not_found", "no plugin"]],
  ] as const) {
    assert.throws(
      () => replied([...result]),
      (error) => {
        assert.ok(error instanceof Rejection);
        assert.deepEqual([error.code, lower(error)], [code, lowered]);
        return true;
      },
    );
  }
});

test("the schema lists a callee without its database", () => {
  const other = callee.read("kv@1.GET").inDatabase(3);
  assert.deepEqual([other.target, declaredName(other)], ["kv@3.GET", "kv.get"]);
  assert.throws(() => declaredName("get"), /must name a plugin and its command/);
});

// `npm run check` fails if one of these lines compiles.
read({
  run(view) {
    // @ts-expect-error A read calls only reads.
    view.call(callee.write("a.b"));
    // @ts-expect-error The argument has another type.
    view.call(callee.read("a.b", { args: [t.u64] }), 1);
    // @ts-expect-error An argument is missing.
    view.call(callee.read("a.b", { args: { key: t.text, yes: t.bool } }), { key: "" });
    // @ts-expect-error A read sends no requests.
    view.endpoint("a");
  },
});
