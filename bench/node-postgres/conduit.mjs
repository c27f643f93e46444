// The routes of examples/conduit that the benchmark calls, on the tables of conduit.sql. A list has at most one filter.
//
// Each request is one prepared statement, so it takes one round trip, and a write is its own transaction. PostgreSQL also makes the JSON:
// for a list, that takes a quarter less CPU time than parsing its rows here. A token is signed, so its check needs no query. Unlike
// hostd's, it cannot be revoked.

import { Buffer } from "node:buffer";
import { createHmac, pbkdf2Sync, timingSafeEqual } from "node:crypto";
import { URLSearchParams } from "node:url";

/** @typedef {import("./server.mjs").Answer} Answer */
/** @typedef {import("pg").QueryResultRow} Row */
/** @typedef {(name: keyof typeof STATEMENTS, ...values: unknown[]) => Promise<Row | undefined>} Query */

// Columns. $1 is the caller, `a` an article, and `u` an author.
const PROFILE = "u.username, u.bio, u.image, EXISTS (SELECT FROM follows WHERE follower = $1 AND author = u.id) AS following";
const ARTICLE = "a.slug, a.title, a.description, a.tags, a.created, a.updated";
const PREVIEW = `${ARTICLE}, a.fans, EXISTS (SELECT FROM favorites WHERE fan = $1 AND article = a.id) AS favorited, ${PROFILE}`;
const NAMED = "FROM users WHERE lower(username) = lower($4)";

// The JSON of these columns.
const time = (/** @type {string} */ column) => `to_char(${column} AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.MS"Z"')`;
const json = (/** @type {string} */ fields) => `(
  SELECT row_to_json(shown)::text FROM (SELECT ${fields}, (SELECT p FROM (SELECT username, bio, image, following) p) AS author) shown)`;
const FIELDS = `slug, title, description, tags AS "tagList", ${time("created")} AS "createdAt", ${time("updated")} AS "updatedAt",
  favorited, fans AS "favoritesCount"`;
const ARTICLE_JSON = json(`${FIELDS}, body`);
const COMMENT_JSON = json(`id, ${time("created")} AS "createdAt", ${time("created")} AS "updatedAt", body`);

/**
 * Finds the ids of a page in an index, and reads only these articles.
 * @param {string} ids
 * @param {string} count
 */
const page = (ids, count) => `
  SELECT coalesce((${count}), 0) AS count, coalesce(string_agg(${json(FIELDS)}, ','), '') AS json FROM (
    SELECT ${PREVIEW} FROM articles a JOIN users u ON u.id = a.author
    WHERE a.id = ANY (ARRAY(${ids} ORDER BY 1 DESC LIMIT $2::int OFFSET $3::int)) ORDER BY a.id DESC
  ) found`;

const STATEMENTS = {
  account: "SELECT id, email, password, username, bio, image FROM users WHERE lower(email) = lower($1)",
  all: page("SELECT id FROM articles", "SELECT sum(count) FROM article_counts"),
  tag: page("SELECT article FROM tagged WHERE tag = $4", "SELECT uses FROM tags WHERE name = $4"),
  author: page(`SELECT id FROM articles WHERE author = (SELECT id ${NAMED})`, `SELECT written ${NAMED}`),
  favorited: page(`SELECT article FROM favorites WHERE fan = (SELECT id ${NAMED})`, `SELECT liked ${NAMED}`),
  feed: page(
    `SELECT id FROM follows f, LATERAL (SELECT id FROM articles WHERE author = f.author ORDER BY id DESC LIMIT $2::int + $3::int) newest
     WHERE follower = $1`,
    "SELECT sum(written) FROM follows JOIN users ON id = author WHERE follower = $1",
  ),
  article: `
    SELECT ${ARTICLE_JSON} AS json FROM (
      SELECT ${PREVIEW}, body FROM articles a JOIN users u ON u.id = a.author JOIN bodies ON article = a.id WHERE slug = $2
    ) found`,
  comments: `
    SELECT (
      SELECT coalesce(string_agg(${COMMENT_JSON}, ','), '') FROM (
        SELECT c.id, c.created, c.body, ${PROFILE} FROM comments c JOIN users u ON u.id = c.author WHERE c.article = a.id ORDER BY c.id
      ) found
    ) AS json FROM articles a WHERE slug = $2`,
  favorite: `
    WITH a AS (SELECT * FROM articles WHERE slug = $2),
      added AS (INSERT INTO favorites SELECT $1, id FROM a ON CONFLICT DO NOTHING RETURNING article),
      counted AS (UPDATE articles SET fans = fans + 1 WHERE id = (SELECT article FROM added) RETURNING fans),
      liked AS (UPDATE users SET liked = liked + 1 WHERE id = $1 AND EXISTS (SELECT FROM added))
    SELECT ${ARTICLE_JSON} AS json FROM (
      SELECT ${ARTICLE}, coalesce((SELECT fans FROM counted), a.fans) AS fans, true AS favorited, ${PROFILE}, body
      FROM a JOIN users u ON u.id = a.author JOIN bodies ON article = a.id
    ) found`,
  comment: `
    WITH c AS (INSERT INTO comments (article, author, body) SELECT id, $1, $3 FROM articles WHERE slug = $2 RETURNING id, created, body)
    SELECT ${COMMENT_JSON} AS json FROM (SELECT c.*, ${PROFILE} FROM c, users u WHERE u.id = $1) found`,
  // The tags are sorted, so all statements lock them in the same order.
  publish: `
    WITH a AS (
        INSERT INTO articles (id, author, slug, title, description, tags)
        SELECT id, $1, $2::text || id, $3, $4, $5 FROM nextval('articles_id_seq') id RETURNING *
      ),
      body AS (INSERT INTO bodies SELECT id, $6 FROM a),
      tagged AS (INSERT INTO tagged SELECT unnest(tags), id FROM a),
      used AS (INSERT INTO tags SELECT unnest(a.tags), 1 FROM a ON CONFLICT (name) DO UPDATE SET uses = tags.uses + 1),
      counted AS (UPDATE article_counts SET count = count + 1 WHERE part = (SELECT id % 16 FROM a)),
      u AS (UPDATE users SET written = written + 1 WHERE id = $1 RETURNING *)
    SELECT ${ARTICLE_JSON} AS json FROM (SELECT ${ARTICLE}, a.fans, false AS favorited, ${PROFILE}, $6::text AS body FROM a, u) found`,
};

/** @type {(status: number, field: string, problem: string) => Answer} */
const refusal = (status, field, problem) => [status, JSON.stringify({ errors: { [field]: [problem] } })];
const MISSING = refusal(404, "article", "not found");

/** @type {(text: unknown, lengthMax: number) => boolean} */
const isText = (text, lengthMax) => typeof text === "string" && text.trim() !== "" && text.length <= lengthMax;

/** @type {(a: string, b: string) => boolean} */
const isEqual = (a, b) => Buffer.byteLength(a) === Buffer.byteLength(b) && timingSafeEqual(Buffer.from(a), Buffer.from(b));

/**
 * The key is constant, so that tokens outlast the restarts between trials.
 * @param {string} claims
 */
const signed = (claims) => `${claims}.${createHmac("sha256", "only for the benchmark").update(claims).digest("base64url")}`;

/** The id of the user who calls, or 0 for a visitor. */
function callerOf(authorization = "") {
  const token = authorization.slice("Token ".length);
  const [id, expiry] = token.split(".");
  return Number(expiry) > Date.now() && isEqual(token, signed(`${id}.${expiry}`)) ? Number(id) : 0;
}

/** @type {(query: Query, credentials: { email: string, password: string }) => Promise<Answer>} */
async function logIn(query, credentials) {
  const { id, password = "$1$$", ...user } = (await query("account", credentials.email)) ?? {};
  const [, iterations, salt, hash] = password.split("$");
  const attempt = pbkdf2Sync(credentials.password, salt, Number(iterations), 32, "sha256").toString("base64");
  if (!isEqual(hash, attempt)) return refusal(401, "credentials", "invalid");
  return [200, JSON.stringify({ user: { ...user, token: signed(`${id}.${Date.now() + 30 * 86_400_000}`) } })];
}

/** @type {(query: Query, me: number, isFeed: boolean, search: URLSearchParams) => Promise<Answer>} */
async function listArticles(query, me, isFeed, search) {
  const [limit, offset] = [Number(search.get("limit") ?? 20), Number(search.get("offset") ?? 0)];
  if (!(limit >= 1 && limit <= 100)) return refusal(422, "limit", "must be from 1 to 100");
  const filters = isFeed ? [] : /** @type {const} */ (["tag", "author", "favorited"]).filter((name) => search.get(name));
  if (filters.length > 1) return refusal(501, "filters", "are not combined here");
  const row = await query(filters[0] ?? (isFeed ? "feed" : "all"), me, limit, offset, ...filters.map((name) => search.get(name)));
  return [200, `{"articles":[${row?.json}],"articlesCount":${row?.count}}`];
}

/** @typedef {{ title: string, description: string, body: string, tagList?: string[] }} Draft */

/** @type {(query: Query, me: number, draft: Draft) => Promise<Answer>} */
async function publish(query, me, { title, description, body, tagList = [] }) {
  const hasTags = tagList.length <= 20 && tagList.every((tag) => isText(tag, 64));
  if (!(isText(title, 200) && isText(description, 1000) && isText(body, 100_000) && hasTags)) return refusal(422, "article", "is invalid");
  const stem = [...(title.toLowerCase().match(/[\p{L}\p{M}\p{N}]+/gu) ?? []), ""].join("-");
  const row = await query("publish", me, stem, title, description, [...new Set(tagList)].sort(), body);
  return [201, `{"article":${row?.json}}`];
}

/** @type {import("./server.mjs").Application} */
export async function conduit(pool, { method, url = "", headers }, body) {
  /** @type {Query} */
  const query = async (name, ...values) => (await pool.query({ name, text: STATEMENTS[name], values })).rows[0];
  if (method === "POST" && url === "/api/users/login") return logIn(query, JSON.parse(body).user);
  const parts = /^\/api\/articles(?:\/([^/?]+)(\/comments|\/favorite)?)?(?:\?(.*))?$/.exec(url);
  const [, name = "", action = "", search] = parts ?? [];
  const [me, slug] = [callerOf(headers.authorization), decodeURIComponent(name)];
  if (!me && (method !== "GET" || slug === "feed")) return refusal(401, "token", "is missing");

  switch (parts && `${method} /articles${slug && (slug === "feed" ? "/feed" : "/{slug}")}${action}`) {
    case "GET /articles":
    case "GET /articles/feed":
      return listArticles(query, me, slug === "feed", new URLSearchParams(search));
    case "POST /articles":
      return publish(query, me, JSON.parse(body).article);
    case "GET /articles/{slug}":
    case "POST /articles/{slug}/favorite": {
      const row = await query(action ? "favorite" : "article", me, slug);
      return row ? [200, `{"article":${row.json}}`] : MISSING;
    }
    case "GET /articles/{slug}/comments": {
      const row = await query("comments", me, slug);
      return row ? [200, `{"comments":[${row.json}]}`] : MISSING;
    }
    case "POST /articles/{slug}/comments": {
      const text = JSON.parse(body).comment.body;
      if (!isText(text, 10_000)) return refusal(422, "body", "is invalid");
      const row = await query("comment", me, slug, text);
      return row ? [201, `{"comment":${row.json}}`] : MISSING;
    }
    default:
      return refusal(404, "route", "not found");
  }
}
