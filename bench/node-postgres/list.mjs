// The page of bench/plugins/list, as one prepared query of the tables in list.sql.

import { URL } from "node:url";

const text = `
  SELECT a.*, u.name, u.bio, (SELECT count(*)::int FROM likes WHERE article = a.id) AS likes
  FROM articles a JOIN users u ON u.id = a.author WHERE a.id < $1 ORDER BY a.id DESC LIMIT 20`;

/** @type {import("./server.mjs").Application} */
export async function list(pool, { url = "" }) {
  const { rows } = await pool.query({ name: "page", text, values: [new URL(url, "http://localhost").searchParams.get("before")] });
  const page = rows.map(({ id, title, summary, tags, created, author, name, bio, likes }) => {
    return { id, title, summary, tags, created, author: { id: author, name, bio }, likes };
  });
  return [200, JSON.stringify(page)];
}
