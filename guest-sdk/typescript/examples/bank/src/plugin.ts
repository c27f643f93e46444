// Accounts with balances. A transfer changes two of them, or none.

import { Rejection, invariant, plugin, read, t, table, write } from "@hostd/sdk";

const Account = t.record("Account", { name: t.text, balance: t.i64 });

const accounts = table("accounts", Account, { key: ["name"] });

function noAccount(name: string): never {
  throw Rejection.notFound(`there is no account '${name}'`);
}

const open = write({
  help: "Opens an account, or sets its balance.",
  examples: ["open ada 100"],
  args: { name: t.text.key(), balance: t.u32 },
  run: (ctx, { name, balance }) => ctx.table(accounts).put({ name, balance: BigInt(balance) }),
});

const transfer = write({
  help: "Moves an amount from one account to another, and replies with what is left in the first.",
  examples: ["transfer ada bob 10"],
  args: { from: t.text.key(), to: t.text.key(), amount: t.u32 },
  reply: t.i64,
  rejects: ["insufficient"],
  run(ctx, args) {
    if (args.from === args.to) throw Rejection.invalidArgument("`from` and `to` must differ");
    const rows = ctx.table(accounts);
    const from = rows.get(args.from) ?? noAccount(args.from);
    const to = rows.get(args.to) ?? noAccount(args.to);
    const amount = BigInt(args.amount);
    if (from.balance < amount) throw ctx.reject("insufficient", "the balance is too low");
    from.balance -= amount;
    to.balance += amount;
    rows.put(from);
    rows.put(to);
    return from.balance;
  },
});

const balance = read({
  help: "Replies with the balance of an account.",
  examples: ["balance ada"],
  args: { name: t.text.key() },
  reply: t.i64,
  run: (view, { name }) => (view.table(accounts).get(name) ?? noAccount(name)).balance,
});

const solvent = invariant({
  help: "No account is overdrawn.",
  each: accounts,
  run(_view, account) {
    if (account.balance < 0n) throw new Error(`its balance is ${account.balance}`);
  },
});

export default plugin({ tables: [accounts], commands: { open, transfer, balance }, invariants: { solvent } });
