// The pages of bench/shop, each as one prepared query of the tables in shop.sql.

import { URL } from "node:url";

/** @typedef {import("pg").QueryResultRow} Row */

const CARDS = `p.id, names, description, attributes, price, maker, name
  FROM products p JOIN makers m ON m.id = maker WHERE stock > 0 AND price <= $2`;

/** @type {(row: Row) => object} */
const card = ({ id, names, description, attributes, price, maker, name }) => {
  return { id, names, description, attributes, price, maker: { id: maker, name } };
};

/** @type {(rows: Row[]) => object[]} */
const mostSimilar = (rows) => {
  const product = rows.find((row) => row.chosen);
  if (!product) return [];
  /** @type {(word: string) => boolean} */
  const isShared = (word) => product.words.includes(word);
  const scored = rows
    .filter((row) => !row.chosen)
    .map((other) => ({ id: other.id, score: 2 * other.words.filter(isShared).length + Number(other.maker === product.maker) }));
  return scored.sort((a, b) => b.score - a.score || a.id - b.id).slice(0, 5);
};

/** @type {Record<string, { text: string, parameters: string[], show: (rows: Row[]) => unknown }>} */
const PAGES = {
  catalogue: {
    text: `SELECT ${CARDS} AND category = $1 ORDER BY p.id DESC LIMIT 20`,
    parameters: ["category", "most"],
    show: (rows) => rows.map(card),
  },
  search: {
    text: `SELECT count(*) OVER ()::int, ${CARDS} AND words @> ARRAY[lower($1)] ORDER BY price, p.id LIMIT 20`,
    parameters: ["word", "most"],
    show: (rows) => ({ count: rows[0]?.count ?? 0, cards: rows.map(card) }),
  },
  revenue: {
    text: `SELECT region, count(*)::int AS orders, sum(items)::int AS items, sum(total) AS revenue FROM orders
      WHERE day >= $1 AND day < $2 AND status <> 'cancelled' GROUP BY region ORDER BY revenue DESC`,
    parameters: ["from", "to"],
    show: (rows) => rows,
  },
  similar: {
    text: `SELECT id, maker, words, id = $1 AS chosen FROM products
      WHERE category = (SELECT category FROM products WHERE id = $1) AND (stock > 0 OR id = $1)`,
    parameters: ["id"],
    show: mostSimilar,
  },
};

/** @type {import("./server.mjs").Application} */
export async function shop(pool, { url = "" }) {
  const { pathname, searchParams } = new URL(url, "http://localhost");
  const name = pathname.slice(1);
  if (!Object.hasOwn(PAGES, name)) return [404, "{}"];
  const { text, parameters, show } = PAGES[name];
  const { rows } = await pool.query({ name, text, values: parameters.map((parameter) => searchParams.get(parameter)) });
  return [200, JSON.stringify(show(rows))];
}
