// A plugin with the same commands in each language.

import { HttpResponse, Rejection, duration, job, plugin, read, setting, t, table, topic, wake, write } from "@hostd/sdk";

const noted = topic("noted", t.i64);
const users = table("users", t.record("User", { name: t.text, apiKey: t.text.secret() }), { key: ["name"] });
const fee = setting("fee", t.u64, 7n);

const countdown = job("countdown", {
  state: t.u32,
  step(ctx, _, left): number | undefined {
    if (left === 13) throw new Rejection("unlucky", "not 13");
    ctx.topic(noted).publish(BigInt(left));
    if (left === 3) {
      ctx.job(countdown).start(0);
      ctx.job(countdown).startAfter(duration("1h"), 2);
    }
    return left > 1 ? left - 1 : undefined;
  },
});

const commands = {
  crash: write({
    args: { text: t.text },
    run(_, { text }) {
      throw new Error(`bad ${text}`);
    },
  }),
  refuse: write({
    args: { code: t.text, message: t.text },
    run(ctx, { code, message }) {
      ctx.counter("total").add(1n);
      throw new Rejection(code, message);
    },
  }),
  add: write({
    args: { amount: t.i64 },
    reply: t.i64,
    run(ctx, { amount }) {
      ctx.topic(noted).publish(amount);
      return ctx.counter("total").add(amount);
    },
  }),
  fee: read({ reply: t.u64, run: (view) => view.setting(fee) }),
  divide: read({ args: { a: t.f64, b: t.f64 }, reply: t.f64, run: (_, { a, b }) => a / b }),
  narrow: read({ args: { value: t.f32 }, reply: t.f32, run: (_, { value }) => value }),
  dates: read({
    args: { day: t.date, at: t.timestamp },
    reply: t.tuple(t.date, t.timestamp),
    run: (_, { day, at }) => [day, at] as const,
  }),
  ago: write({ args: { span: t.duration }, reply: t.time, run: (ctx, { span }) => ctx.now() - span }),
  start: write({
    args: { left: t.u32, delay: t.duration },
    run: (ctx, { left, delay }) => ctx.job(countdown).startAfter(delay, left),
  }),
  restart: write({
    args: { left: t.u32 },
    run(ctx, { left }) {
      ctx.job(countdown).cancel();
      ctx.job(countdown).start(left);
    },
  }),
  twice: write({
    args: { first: t.u32, second: t.u32 },
    run(ctx, { first, second }) {
      ctx.job(countdown).start(7);
      ctx.job(countdown).cancel();
      ctx.job(countdown).start(first);
      ctx.job(countdown).start(second);
      ctx.job(countdown).cancel();
    },
  }),
  remind: write({
    args: { id: t.text, delay: t.duration },
    run: (ctx, { id, delay }) => ctx.timer(id).setAfter(delay),
  }),
  leak: write({
    args: { smtpPassword: t.text.secret() },
    run(_, { smtpPassword }) {
      throw new Error(`wrong ${smtpPassword}`);
    },
  }),
  user: read({ route: "GET /user", reply: HttpResponse, run: () => HttpResponse.json({ name: "ada", apiKey: "sk-4711" }) }),
};

export default plugin({
  strict: true,
  commands,
  tables: [users],
  notPasswords: ["smtp_password"],
  topics: [noted],
  settings: [fee],
  jobs: [countdown],
  wake: wake(t.text, (ctx, id) => ctx.publish("due", id)),
});
