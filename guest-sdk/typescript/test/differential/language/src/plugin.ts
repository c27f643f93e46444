import { type Context, plugin, read, t, table, write } from "@hostd/sdk";

import { declared, flows, programs } from "../target/generated.js";
import { runFlow } from "./flow.js";
import { asInNode, refused, stacks } from "./modules/index.js";
import { recursions } from "./recursion.js";
import { type Storage, attempt, run } from "./observe.js";

const fields = { id: t.u32, text: t.text, bytes: t.bytes, big: t.i64, real: t.f64, list: t.list(t.i32), note: t.text.optional() };
const rows = table("rows", t.record(fields), { key: ["id"] });
// The interpreter encodes a row that has a tuple, and the glue all others.
const slowRows = table("slow_rows", t.record({ ...fields, pair: t.tuple(t.u8, t.u8) }), { key: ["id"] });
const keys = table("keys", t.record({ key: t.text, big: t.i64 }), { key: ["key", "big"] });

const storageOf = (ctx: Context): Storage => ({
  row: (row) => (ctx.table(rows).put(row), ctx.table(rows).get(row.id)!),
  scanned: (row) => (ctx.table(rows).put(row), ctx.table(rows).all().first()!),
  slowRow: (row) => (ctx.table(slowRows).put({ ...row, pair: [1, 2] }), ctx.table(slowRows).get(row.id)!),
  key: (key, big) => (ctx.table(keys).put({ key, big }), ctx.table(keys).delete([key, big])!),
  state: (value) => (ctx.state.put("value", value), ctx.state.get("value")!),
});

const args = { program: t.u32, text: t.text, bytes: t.bytes, big: t.u64 };
const reply = t.tuple(t.list(t.text), t.text, t.bytes, t.i64, t.list(t.u8));

export default plugin({
  tables: [rows, slowRows, keys],
  limits: { fuel_per_command: 5_000_000_000, memory_bytes_max: 256 * 2 ** 20 },
  commands: {
    // The glue parses these arguments, and the interpreter those with a float.
    simple: write({ args, reply, run: (ctx, input) => run(programs[input.program], { ...input, real: 0 }, storageOf(ctx)) }),
    mixed: write({
      args: { ...args, real: t.f64 },
      reply,
      run: (ctx, input) => run(programs[input.program], input, storageOf(ctx)),
    }),
    flow: read({ args: { flow: t.u32 }, reply: t.text, run: (_, { flow }) => runFlow(flows[flow]) }),
    declared: write({ reply: t.list(t.text), run: () => declared.map(attempt) }),
    modules: read({
      args: { name: t.text },
      reply: t.text,
      run: async (_, { name }) => JSON.stringify(await { ...asInNode, ...stacks }[name]()),
    }),
    recursion: read({ args: { name: t.text }, reply: t.text, run: (_, { name }) => recursions[name](2000) }),
    refused: read({ args: { name: t.text }, reply: t.text, run: (_, { name }) => String(refused[name]()) }),
  },
});
