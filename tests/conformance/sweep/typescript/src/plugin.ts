// Has a table and three commands for each type of field: see tests/conformance/tests/sdks/sweep.rs.

import { type Type, plugin, read, t, table, write } from "@hostd/sdk";
import Big from "big.js";

const { bool, i32, u64, f32, f64, timestamp, date, time, duration, uuid, text, bytes } = t;
const kinds = {
  ...{ bool, i32, u64, f32, f64, timestamp, date, time, duration, uuid, text, bytes },
  decimal: t.decimal(Big, 2),
  enum: t.enum("Status", ["open", "paid"]),
  union: t.union("Payment", { cash: null, voucher: t.text }),
  option: t.text.optional(),
  list: t.list(t.text),
  tuple: t.tuple(t.text, t.u32),
  map: t.map(t.text, t.u32),
  record: t.record("Person", { name: t.text, age: t.u32.optional() }),
};

const sweeps = Object.entries(kinds).map(([kind, value]) => {
  const Row = t.record({ id: t.u32, value: value as Type<boolean> });
  const rows = table(kind, Row, { key: ["id"] });
  const commands = {
    [`write-${kind}`]: write({
      args: { count: t.u32, row: Row },
      run(ctx, { count, row }) {
        for (row.id = 0; row.id < count; row.id++) ctx.table(rows).put(row);
      },
    }),
    [`read-${kind}`]: read({
      args: { count: t.u32 },
      reply: t.u32,
      run(view, { count }) {
        let found = 0;
        for (const row of view.table(rows).all().limit(count)) found = row.id + 1;
        return found;
      },
    }),
    [`reply-${kind}`]: read({
      args: { count: t.u32 },
      reply: t.list(Row),
      run: (view, { count }) => view.table(rows).all().limit(count).toArray(),
    }),
  };
  return { rows, commands };
});

export default plugin({
  tables: sweeps.map(({ rows }) => rows),
  limits: { fuel_per_command: 5_000_000_000, memory_bytes_max: 256 * 2 ** 20 },
  commands: Object.fromEntries(sweeps.flatMap(({ commands }) => Object.entries(commands))),
});
