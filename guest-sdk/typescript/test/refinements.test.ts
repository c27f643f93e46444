// How partial indexes, and indexes that ignore case, are declared.

import "./native";

import assert from "node:assert/strict";
import { test } from "node:test";

import { type IndexOptions, t, table } from "../src";

const Row = t.record({ id: t.u32, mail: t.text, level: t.u8.optional() });
const declared = (index: IndexOptions<typeof Row.inferred>) => table("rows", Row, { key: ["id"], indexes: { index } }).layout.indexes[0]!;

test("an index without conditions and case rules needs no import", () => {
  assert.equal(declared({ fields: ["mail"], ignoreCase: [], where: {} }).refinements, undefined);
});

test("a constant is encoded without its option", () => {
  assert.deepEqual(declared({ fields: ["id"], where: { level: { eq: 7 }, mail: { eq: "absent" } } }).refinements, {
    ignore_case: [],
    where: [
      { field: "level", is: { equal: "07" } },
      { field: "mail", is: { equal: "616273656e74" } },
    ],
  });
});

test("a rule that cannot be read is refused, and never dropped", () => {
  for (const [options, problem] of [
    [{ ignorecase: ["mail"] }, /no option `ignorecase`/],
    [{ ignoreCase: true }, /must look like/],
    [{ where: { gone: "absent" } }, /`gone`, which is no field/],
    [{ where: { level: undefined } }, /must be "absent", "present" or/],
    [{ where: { level: 7 } }, /must be "absent", "present" or/],
    [{ where: { level: { gt: 7 } } }, /no option `gt`/],
    [{ where: { level: { eq: 256 } } }, /where\.level/],
  ] as const) {
    assert.throws(() => declared({ fields: ["mail"], ...(options as object) }), problem);
  }
  // @ts-expect-error A required field is never absent.
  declared({ fields: ["id"], where: { mail: "absent" } });
});
