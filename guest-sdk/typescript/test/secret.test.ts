import "./native";

import assert from "node:assert/strict";
import { test } from "node:test";

import { callee, t, wake, write } from "../src";
import { Arguments } from "../src/arguments";
import { describe } from "../src/runtime/describe";
import { install } from "../src/runtime/dispatch";

const Card = t.record({ pin: t.text.secret() });

test("the schema has the secret marks of replies and callees", () => {
  const options = {
    commands: {
      pin: write({ reply: t.text.secret().optional(), run: () => "4711" }),
      holder: write({ reply: t.text, run: () => "ada" }),
    },
    calls: [
      callee.write("kv.set", { args: [t.text, t.text.secret()] }).inDatabase(1),
      callee.read("kv.get", { args: { key: t.text }, reply: t.text }),
      callee.read("vault.all", { reply: t.list(Card) }),
    ],
  };
  const { schema } = describe(options, install(options), { name: "bank" });
  const { commands, secret_calls } = schema as { commands: object[]; secret_calls: string[] };
  assert.deepEqual(
    commands.map((command) => "secret_reply" in command),
    [true, false],
  );
  assert.deepEqual(secret_calls, ["kv.set", "vault.all"]);
});

test("what tools must show cannot be secret", () => {
  assert.throws(() => new Arguments("go", { quiet: t.flag("QUIET").secret() }), /could be secret/);
  assert.throws(() => wake(Card, () => undefined), /cannot be secret/);
});
