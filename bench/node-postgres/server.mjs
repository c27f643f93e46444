// plugins/recipes/bank as a service in front of PostgreSQL, with the paths and the JSON of hostd.
// Arguments: the port, the number of processes, and the connections of all pools. PGHOST and PGPORT name the database.
//
// A transfer is one prepared call of the function in ../src/system/transfer.sql. The usual BEGIN, two UPDATEs and COMMIT
// would take four round trips instead of one, and hold the locks between them.

import cluster from "node:cluster";
import { createServer } from "node:http";
import process from "node:process";
import pg from "pg";

const [port, processes, connections] = process.argv.slice(2).map(Number);

// Idle connections stay open, so that no round begins with cold backends.
const pool = new pg.Pool({ max: Math.ceil(connections / processes), idleTimeoutMillis: 0 });

/**
 * @param {string | undefined} path
 * @param {Record<string, unknown>} args
 * @returns {pg.QueryConfig}
 */
function statement(path, { from, to, amount, name }) {
  if (path === "/v1/call/bank/balance" && typeof name === "string") {
    return { name: "balance", text: "SELECT balance FROM accounts WHERE name = $1", values: [name] };
  }
  const isAmount = Number.isInteger(amount) && Number(amount) >= 0;
  if (path === "/v1/call/bank/transfer" && typeof from === "string" && typeof to === "string" && isAmount) {
    return { name: "transfer", text: "SELECT transfer($1, $2, $3) AS balance", values: [from, to, amount] };
  }
  throw new Error("unknown command or invalid arguments");
}

/**
 * @param {string | undefined} path
 * @param {string} body
 * @returns {Promise<[status: number, reply: unknown]>}
 */
async function call(path, body) {
  try {
    const { rows } = await pool.query(statement(path, JSON.parse(body)));
    return rows.length > 0 ? [200, rows[0].balance] : [404, { message: "there is no such account" }];
  } catch (error) {
    return [400, { message: String(error) }];
  }
}

if (cluster.isPrimary && processes > 1) {
  for (let started = 0; started < processes; started++) cluster.fork();
} else {
  createServer((request, response) => {
    let body = "";
    request.setEncoding("utf8");
    request.on("data", (chunk) => (body += chunk));
    request.on("end", async () => {
      const [status, reply] = await call(request.url, body);
      response.statusCode = status;
      response.setHeader("content-type", "application/json");
      response.end(JSON.stringify(reply));
    });
  }).listen(port, "127.0.0.1");
}
