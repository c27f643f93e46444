// The routes of bench/overload. PostgreSQL does the work of reads and writes, and the thread pool of Node.js hashes passwords.

import { randomBytes, scrypt, timingSafeEqual } from "node:crypto";
import { URL } from "node:url";

const statements = {
  fill: "INSERT INTO users SELECT id, $1, $2 FROM scores",
  cheap: "SELECT score FROM scores WHERE id = $1 % 1000",
  compute: "SELECT score + work($1) AS score FROM scores WHERE id = $1 % 1000",
  store: "UPDATE scores SET score = work($1) WHERE id = $1 % 1000 RETURNING score",
  login: "SELECT salt, hash FROM users WHERE id = $1",
};

/**
 * The defaults take 16 MiB, and hostd's Argon2id 19 MiB.
 * @type {(password: string, salt: Buffer) => Promise<Buffer>}
 */
const hash = (password, salt) =>
  new Promise((resolve, reject) => scrypt(password, salt, 32, (error, key) => (error ? reject(error) : resolve(key))));

/** @type {import("./server.mjs").Application} */
export async function overload(pool, { url = "" }, body) {
  /** @type {(name: keyof typeof statements, ...values: unknown[]) => Promise<import("pg").QueryResult>} */
  const query = (name, ...values) => pool.query({ name, text: statements[name], values });
  const { pathname, searchParams } = new URL(url, "http://localhost");
  const { n = searchParams.get("n"), id, password } = JSON.parse(body || "{}");
  const route = pathname.replace("/app/overload/", "");
  switch (route) {
    case "cheap":
    case "compute":
    case "store":
      return [200, String((await query(route, n)).rows[0].score)];
    case "fill": {
      const salt = randomBytes(16);
      return [200, String((await query(route, salt, await hash(password, salt))).rowCount)];
    }
    case "login": {
      const [user] = (await query(route, id)).rows;
      const matches = user && timingSafeEqual(user.hash, await hash(password, user.salt));
      return matches ? [200, String(id)] : [401, "null"];
    }
    default:
      return [404, "null"];
  }
}
