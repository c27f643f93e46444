// The page that lists the tables of all plugins, and shows the rows or keys of the chosen one.

import { get, path, pluginNames } from "./api.js";
import { code, empty, make, quiet } from "./dom.js";
import { keysView } from "./keys.js";
import { link } from "./route.js";
import { rowsView } from "./rows.js";

/** @type {(schema: any, isChosen: boolean, chosen: any) => Node[]} */
function choices(schema, isChosen, chosen) {
  const choice = (names, isCurrent, ...content) => make("a", { href: link(["data", schema.name, ...names]), "aria-current": isCurrent && "page" }, ...content);
  const tables = schema.tables.map((table) =>
    choice([table.name], table === chosen, code(table.name), !table.watchable && make("span.mark", {}, "admins")));
  return [make("h3", {}, schema.name), ...(tables.length ? tables : [choice([], isChosen, quiet("keys"))])];
}

/** @type {import("./main.js").Page} */
export async function dataPage({ names: [plugin, name], parameters }, signal) {
  const schemas = await Promise.all((await pluginNames()).map((one) => get(path`/v1/schema/${one}`)));
  if (schemas.length === 0) return empty("No plugin is installed.");
  const schema = schemas.find((one) => one.name === plugin?.split("@")[0]);
  const table = name ? schema?.tables.find((one) => one.name === name) : schema?.tables[0];
  const content = table ? await rowsView(plugin, schema, table, parameters, signal)
    : schema && !name ? keysView(plugin, parameters, signal) : undefined;
  const list = make("nav.choices", { "aria-label": "Tables" }, ...schemas.flatMap((one) => choices(one, one === schema, table)));
  const detail = content ? [make("a.back", { href: link(["data"]) }, "All tables"), ...content] : [empty("Choose a table to see its rows.")];
  return make(`div.split.${content ? "chosen" : ""}`, {}, make("aside.card", {}, list), make("div.detail", {}, ...detail));
}
