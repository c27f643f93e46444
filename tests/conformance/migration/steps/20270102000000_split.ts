// The twin of the step in Rust.

import { migration, t } from "@hostd/sdk";

const User = t.record({ id: t.u64, name: t.text, phone: t.text.optional() });
const Counter = t.record({ value: t.i64 });

export default [
  migration.up("members", User, t.record({ login: t.text, token: t.text }), ({ name }) => ({
    login: name,
    token: `${crypto.randomUUID()} ${Math.random()} ${Date.now()}`,
  })),
  migration.fill("phones", User, t.record({ id: t.u64, phone: t.text }), ({ id, phone }) => (phone === undefined ? [] : [{ id, phone }])),
  migration.up("tickets", t.record({ title: t.text }), t.record({ text: t.text }), ({ title }) => ({ text: title.toUpperCase() })),
  migration.up("job/own", t.record({ state: t.text }), t.record({ state: t.u32 }), ({ state }) => ({ state: state.length })),
  migration.up("counter/walked", Counter, Counter, ({ value }) => ({ value: value + 1n })),
];
