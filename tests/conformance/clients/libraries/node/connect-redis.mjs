// connect-redis in an Express server. Each attempt logs a user in, and all must still be logged in at the end.

import assert from "node:assert/strict";
import { once } from "node:events";
import { RedisStore } from "connect-redis";
import express from "express";
import session from "express-session";
import { createClient } from "redis";
import { serve, url } from "./attempts.mjs";

const client = await createClient({ url }).on("error", console.error).connect();
const store = new RedisStore({ client });

const app = express();
app.use(session({ store, secret: "only for this test", resave: false, saveUninitialized: false }));
app.get("/login/:user", (request, response, next) => {
  request.session.user = request.params.user;
  // Without this, the answer does not tell whether the session was stored.
  request.session.save((error) => (error ? next(error) : response.end()));
});
app.get("/user", (request, response) => response.end(request.session.user ?? "nobody"));
app.get("/logout", (request, response, next) => request.session.destroy((error) => (error ? next(error) : response.end())));
const server = app.listen(0, "127.0.0.1");
await once(server, "listening");

async function get(path, cookie = "") {
  const response = await fetch(`http://127.0.0.1:${server.address().port}${path}`, { headers: { cookie } });
  const text = await response.text();
  if (!response.ok) throw new Error(text);
  return { text, cookie: response.headers.get("set-cookie")?.split(";")[0] };
}

const { cookie } = await get("/login/ada");
assert.equal((await get("/user", cookie)).text, "ada");
assert.ok((await client.ttl(`sess:${(await store.ids())[0]}`)) > 0);
await get("/logout", cookie);
assert.equal((await get("/user", cookie)).text, "nobody");

const cookies = new Map();
await serve(async (number) => {
  const { cookie } = await get(`/login/${number}`);
  cookies.set(`${number}`, cookie);
  assert.equal((await get("/user", cookie)).text, `${number}`);
});
let known = 0;
for (const [user, cookie] of cookies) {
  if ((await get("/user", cookie)).text === user) known += 1;
}
console.log(`count ${known}`);
console.log(`count ${await store.length()}`);
await store.clear();
assert.equal(await store.length(), 0);
server.close();
await client.close();
