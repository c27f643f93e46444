// Four pages of a shop, written as a new user would. PostgreSQL has the same indexes, and neither side keeps sums.

import { plugin, query, read, rowQuery, t, table } from "@hostd/sdk";
import Big from "big.js";

const Money = t.decimal(Big, 2);
const Texts = t.map(t.text, t.text);
const Maker = t.record("Maker", { id: t.u32, name: t.text });
const shown = { id: t.u32, names: Texts, description: t.text, attributes: Texts, price: Money };
const Product = t.record("Product", { ...shown, category: t.u32, maker: t.u32, stock: t.u32, words: t.list(t.text) });
const Status = t.enum("Status", ["paid", "sent", "cancelled"]);
const Order = t.record("Order", { id: t.u32, day: t.date, region: t.text, status: Status, items: t.u32, total: Money, note: t.text });

const makers = table("makers", Maker, { key: ["id"] });
const products = table("products", Product, {
  key: ["id"],
  indexes: { by_category: ["category", "id"], by_word: ["words"] },
  references: [{ fields: ["maker"], table: "makers" }],
});
const orders = table("orders", Order, { key: ["id"], indexes: { by_day: ["day"] } });

const Card = t.record("Card", { ...shown, maker: Maker });
const CARDS = "select p.*, m as maker from products p join makers m on m.id = p.maker";

const inCategory = { category: t.u32, most: Money };
const catalogue = query({
  args: inCategory,
  row: Card,
  sql: `${CARDS} where category = :category and stock > 0 and price <= :most order by p.id desc limit 20`,
});

const withWord = { word: t.text, most: Money };
const Found = t.record("Found", { count: t.u32, cards: t.list(Card) });
const MATCHES = "lower(:word) = any(words) and stock > 0 and price <= :most";
const search = rowQuery({
  args: withWord,
  row: Found,
  sql: `select (select count(*) from products where ${MATCHES}) as count,
    array(${CARDS} where ${MATCHES} order by price, p.id limit 20) as cards`,
});

const period = { from: t.date, to: t.date };
const Group = t.record("Group", { region: t.text, orders: t.u32, items: t.u32, revenue: Money });
const revenue = query({
  args: period,
  row: Group,
  sql: `select region, count(*) as orders, sum(items) as items, sum(total) as revenue from orders
    where day >= :from and day < :to and status <> 'cancelled' group by region order by revenue desc`,
});

const Candidate = t.record("Candidate", { id: t.u32, maker: t.u32, words: t.list(t.text) });
const candidates = query({
  args: { id: t.u32, category: t.u32 },
  row: Candidate,
  sql: "select id, maker, words from products where category = :category and stock > 0 and id <> :id",
});

// This page computes in the plugin, so each of its rows passes through the interpreter.
const similar = read({
  route: "GET /similar",
  args: { id: t.u32 },
  reply: t.list(t.record("Similar", { id: t.u32, score: t.u32 })),
  run(view, { id }) {
    const product = view.table(products).get(id);
    if (!product) return [];
    const scored = view.query(candidates, { id, category: product.category }).map((other) => ({
      id: other.id,
      score: 2 * other.words.filter((word) => product.words.includes(word)).length + Number(other.maker === product.maker),
    }));
    return scored.sort((a, b) => b.score - a.score || a.id - b.id).slice(0, 5);
  },
});

export default plugin({
  tables: [makers, products, orders],
  queries: { catalogue, search, revenue, candidates },
  commands: {
    catalogue: read({ route: "GET /catalogue", args: inCategory, reply: t.list(Card), run: (view, args) => view.query(catalogue, args) }),
    search: read({ route: "GET /search", args: withWord, reply: Found, run: (view, args) => view.query(search, args)! }),
    revenue: read({ route: "GET /revenue", args: period, reply: t.list(Group), run: (view, args) => view.query(revenue, args) }),
    similar,
  },
});
