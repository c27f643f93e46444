// Runs any sequence of table operations: see tests/conformance/tests/sdks/model.rs.

import { type Context, type Infer, type Query, Rejection, type Type, type View, plugin, read, t, table, write } from "@hostd/sdk";

const Item = t.record("Item", { id: t.i32, price: t.i32.optional(), name: t.text.optional(), tags: t.list(t.text) });
type Item = Infer<typeof Item>;
const items = table("items", Item, {
  key: ["id"],
  indexes: { by_price: ["price"], by_tag: ["tags"] },
  unique: { by_name: ["name"] },
  totals: { by_price: { sums: ["price"] } },
});

interface Tree {
  children: Tree[];
}
const Tree: Type<Tree> = t.record("Tree", { children: t.list(t.lazy(() => Tree)) });
const Load = t.record("Load", { id: t.u32, name: t.text, text: t.text, flags: t.list(t.bool), tree: Tree });
const loads = table("loads", Load, { key: ["id"], indexes: { by_name: ["name"] } });

const End = t.record("End", { value: t.i32.optional(), closed: t.bool }).optional();
const Plan = t.record("Plan", { order: t.text, from: End, to: End, prefix: t.text, reverse: t.bool, limit: t.u32.optional() });
const Op = t.record("Op", { kind: t.text, by: t.i32, item: Item });
const Body = t.record("Body", { ops: t.list(Op) });

function query(view: View, { order, from, to, prefix, reverse, limit }: Infer<typeof Plan>): Query<Item, []> {
  const rows = view.table(items);
  const bounds = { [from?.closed ? "gte" : "gt"]: from?.value, [to?.closed ? "lte" : "lt"]: to?.value };
  let found: Query<Item, []> = rows.all().range(bounds);
  if (order === "price") found = rows.index("by_price").range(bounds);
  if (order === "tag") found = rows.index("by_tag").startingWith(prefix);
  if (reverse) found = found.reverse();
  return limit === undefined ? found : found.limit(limit);
}

function attempt(operation: () => unknown): string {
  try {
    operation();
    return "ok";
  } catch (error) {
    if (error instanceof Rejection) return error.code;
    throw error;
  }
}

/** `base` is added to the operation's id. */
function run(ctx: Context, { kind, by, item }: Infer<typeof Op>, base: number): string {
  const rows = ctx.table(items);
  const id = base + item.id;
  const raise = (row: Item) => void (row.price = ((row.price ?? 0) % 1000) + by);
  const inside = (row: Item) => {
    row.tags = item.tags;
    const other = id + Math.trunc(by / 2);
    attempt(() => (kind === "raise-inside" ? rows.update(other, raise) : rows.delete(other)));
  };
  if (kind === "delete") return String(rows.delete(id) !== undefined);
  if (kind === "next") return String(rows.nextId());
  if (kind === "insert" || kind === "put") return attempt(() => rows[kind]({ ...item, id }));
  return attempt(() => rows.update(id, kind === "raise" ? raise : kind === "move" ? (row) => void (row.id += by) : inside));
}

const paging = { size: t.u32, after: t.cursor.optional() };

export default plugin({
  tables: [items, loads],
  limits: { fuel_per_command: 5_000_000_000, memory_bytes_max: 256 * 2 ** 20 },
  commands: {
    change: write({ args: { body: Body }, reply: t.list(t.text), run: (ctx, { body }) => body.ops.map((op) => run(ctx, op, 0)) }),
    walk: write({
      args: { plan: Plan, body: Body },
      reply: t.record("Walked", { rows: t.list(Item), outcomes: t.list(t.text) }),
      run(ctx, { plan, body }) {
        const walked = { rows: [] as Item[], outcomes: [] as string[] };
        for (const row of query(ctx, plan)) {
          walked.outcomes.push(...body.ops.map((op) => run(ctx, op, row.id)));
          walked.rows.push(row);
        }
        return walked;
      },
    }),
    rows: read({ args: { plan: Plan }, reply: t.list(Item), run: (view, { plan }) => query(view, plan).toArray() }),
    totals: read({
      args: { plan: Plan },
      reply: t.list(t.i64),
      run: (view, { plan }) => [BigInt(query(view, plan).count()), query(view, plan).sum("price")],
    }),
    page: read({
      args: { plan: Plan, ...paging },
      reply: t.page(Item),
      run: (view, { plan, size, after }) => query(view, plan).page(after, size),
    }),
    load: write({
      args: { id: t.u32, name: t.u32, text: t.u32, flags: t.u32, depth: t.u32 },
      run(ctx, { id, name, text, flags, depth }) {
        let tree: Tree = { children: [] };
        for (let level = 0; level < depth; level++) tree = { children: [tree] };
        ctx.table(loads).put({ id, name: "n".repeat(name), text: "t".repeat(text), flags: Array<boolean>(flags).fill(true), tree });
      },
    }),
    loads: read({
      args: paging,
      reply: t.page(Load),
      run: (view, { size, after }) => view.table(loads).index("by_name").page(after, size),
    }),
  },
});
