// The page that lists the tables of all plugins, and shows the rows or keys of the chosen one.

import { get, path, pluginNames } from "./api.js";
import { code, empty, fill, make, quiet } from "./dom.js";
import { keysView } from "./keys.js";
import { link } from "./route.js";
import { rowsView } from "./rows.js";
import { followSizes, shortSize, sizeDetails } from "./sizes.js";

/** @type {(plugin: string, schema: any, isChosen: boolean, chosen: any) => Node[]} */
function choices(plugin, schema, isChosen, chosen) {
  const choice = (names, isCurrent, ...content) => make("a", { href: link(["data", plugin, ...names]), "aria-current": isCurrent && "page" }, ...content);
  const tables = schema.tables.map((table) =>
    choice([table.name], table === chosen, code(table.name), !table.watchable && make("span.mark", {}, "admins"),
      make("span.quiet", { "data-plugin": plugin, "data-table": table.name })));
  return [make("h3", {}, plugin), ...(tables.length ? tables : [choice([], isChosen, quiet("keys"))])];
}

/** @type {import("./main.js").Page} */
export async function dataPage({ names: [plugin, name], parameters }, signal) {
  const schemas = await Promise.all((await pluginNames()).map((one) => get(path`/v1/schema/${one}`)));
  if (schemas.length === 0) return empty("No plugin is installed.");
  const schema = schemas.find((one) => one.name === plugin?.split("@")[0]);
  const table = name ? schema?.tables.find((one) => one.name === name) : schema?.tables[0];
  const content = table ? await rowsView(plugin, schema, table, parameters, signal)
    : schema && !name ? keysView(plugin, parameters, signal) : undefined;
  // The chosen plugin may have a database in its name.
  const nameOf = (one) => (one === schema ? plugin : one.name);
  const list = make("nav.choices", { "aria-label": "Tables" }, ...schemas.flatMap((one) => choices(nameOf(one), one, one === schema, table)));
  const detail = content ? [make("a.back", { href: link(["data"]) }, "All tables"), ...content] : [empty("Choose a table to see its rows.")];
  const page = make(`div.split.${content ? "chosen" : ""}`, {}, make("aside.card", {}, list), make("div.detail", {}, ...detail));
  const withTables = [...new Set([schema, ...schemas])].filter((one) => one?.tables.length);
  followSizes(withTables.map(nameOf), signal, (counted, sizes) => {
    for (const place of list.querySelectorAll(`[data-plugin="${CSS.escape(counted)}"]`)) fill(place, shortSize(sizes, place.dataset.table));
    if (counted !== plugin || !table) return;
    fill(page.querySelector("#sizes"), ...sizeDetails(sizes, table.name));
    page.classList.toggle("editable", Boolean(sizes.tables));
  });
  return page;
}
