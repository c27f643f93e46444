import assert from "node:assert/strict";
import { test } from "node:test";

import { decode, decodeReply, encode, encodeArguments } from "../dist/json.js";

test("integers are never rounded", () => {
  const text = "[9007199254740991,9007199254740992,-9223372036854775808,18446744073709551615]";
  const values = [9007199254740991, 9007199254740992n, -(2n ** 63n), 2n ** 64n - 1n];
  assert.deepEqual(decode(text), values);
  assert.equal(encode(values), text);
  assert.equal(encode([2 ** 60, 2n ** 64n]), '[1152921504606846976,"18446744073709551616"]');
});

test("digits in strings and in floats stay what they are", () => {
  const text = String.raw`{"a\":9007199254740993":["\\",9007199254740993,"\",9007199254740993",0.90071992547409931,9007199254740992.0]}`;
  assert.deepEqual(decode(text), {
    'a":9007199254740993': ["\\", 9007199254740993n, '",9007199254740993', Number("0.90071992547409931"), 2 ** 53],
  });
});

test("bytes that are not UTF-8 go both ways", () => {
  const bytes = Uint8Array.from({ length: 20_000 }, (_, index) => 255 - (index % 256));
  assert.deepEqual(decodeReply(decode(encode({ list: [bytes] }))), { list: [bytes] });
  for (const map of [{ base64: "aGk=" }, { base64: "no!" }, { base64: "/w==", other: 1 }]) {
    assert.deepEqual(decodeReply({ ...map }), map);
  }
});

test("arguments that would arrive changed are refused", () => {
  for (const args of [[undefined], [null], [{}], ["\ud800"], [() => 1], "key", new Array(1)]) {
    assert.throws(() => encodeArguments(args), { code: "invalid_argument" });
  }
  const cycle = [];
  cycle.push(cycle);
  for (const value of [cycle, new Map(), new Date()])
    assert.throws(() => encode({ value }), { code: "invalid_argument" });
  assert.equal(encodeArguments(["😀", 1.5, true, -Infinity]), '["😀",1.5,true,"-Infinity"]');
});
