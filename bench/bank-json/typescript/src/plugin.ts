// The commands of the recipe bank. Each transfer does the work of a web application: it parses JSON, validates it, and
// formats a date.

import { Rejection, plugin, read, t, table, write } from "@hostd/sdk";
import { z } from "zod";

const accounts = table("accounts", t.record({ name: t.text, balance: t.i64, booked: t.text }), { key: ["name"] });

const Order = z.object({
  from: z.string().min(1).max(64),
  to: z.string().min(1).max(64),
  amount: z.number().int().nonnegative(),
  currency: z.enum(["EUR", "USD"]),
  email: z.email(),
  tags: z.array(z.string().min(1)).max(8),
});

function parseOrder(from: string, to: string, amount: number): z.infer<typeof Order> {
  const rest = '"currency":"EUR","email":"ada@example.com","tags":["rent","monthly"]';
  return Order.parse(JSON.parse(`{"from":"${from}","to":"${to}","amount":${amount},${rest}}`));
}

// zod prepares a schema at its first use.
parseOrder("a", "b", 1);

function noAccount(): never {
  throw Rejection.notFound("there is no such account");
}

const open = write({
  args: { name: t.text, balance: t.u32 },
  run: (ctx, { name, balance }) => ctx.table(accounts).put({ name, balance: BigInt(balance), booked: "" }),
});

const transfer = write({
  args: { from: t.text, to: t.text, amount: t.u32 },
  rejects: ["insufficient"],
  reply: t.i64,
  run(ctx, args) {
    const order = parseOrder(args.from, args.to, args.amount);
    const rows = ctx.table(accounts);
    const from = rows.get(order.from) ?? noAccount();
    const to = rows.get(order.to) ?? noAccount();
    const amount = BigInt(order.amount);
    if (from.balance < amount) throw ctx.reject("insufficient", "the balance is too low");
    from.balance -= amount;
    to.balance += amount;
    from.booked = new Date().toLocaleDateString("en-US", { dateStyle: "long" });
    rows.put(from);
    rows.put(to);
    return from.balance;
  },
});

const balance = read({
  args: { name: t.text },
  reply: t.i64,
  run: (view, { name }) => (view.table(accounts).get(name) ?? noAccount()).balance,
});

export default plugin({ tables: [accounts], commands: { open, transfer, balance } });
