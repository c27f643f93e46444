// The page that lists all commands, and has the form of the chosen one.

import { get, path } from "./api.js";
import { CallForm } from "./call.js";
import { code, empty, fill, make, pill, quiet } from "./dom.js";
import { link } from "./route.js";

/** It stays while the viewer goes from one command to another. */
let filter = "";

/** @type {(commands: any[], chosen: any) => HTMLElement} */
function choices(commands, chosen) {
  const list = make("nav.choices", { id: "commands", "aria-label": "Commands" });
  const update = () => {
    const words = filter.toLowerCase().split(/\s+/);
    const fits = ({ plugin, name, summary }) => words.every((word) => `${plugin}.${name} ${summary}`.toLowerCase().includes(word));
    const found = commands.filter(fits);
    fill(list, ...found.flatMap((command, at) => [
      command.plugin !== found[at - 1]?.plugin && make("h3", {}, command.plugin),
      make("a", { href: link(["call", command.plugin, command.name]), "aria-current": command === chosen && "page" },
        code(command.name), command.access === "write" && make("span.mark", {}, "write"), quiet(command.summary)),
    ]), found.length === 0 && empty("No command matches."));
  };
  const oninput = (event) => {
    filter = event.target.value;
    update();
  };
  update();
  const search = make("input", { id: "filter", type: "search", value: filter, placeholder: "Filter commands", "aria-label": "Filter commands", autocomplete: "off", oninput });
  return make("aside.card", {}, search, list);
}

/** @type {(plugin: string, listed: any, parameters: URLSearchParams, signal: AbortSignal) => Promise<Node[]>} */
async function detail(plugin, listed, parameters, signal) {
  const schema = await get(path`/v1/schema/${listed.plugin}`);
  const command = schema.commands.find(({ name }) => name === listed.name.toLowerCase());
  const help = (listed.details || listed.examples.length > 0) && make("details", {}, make("summary", {}, "More about it"),
    listed.details && make("p.prose", {}, listed.details), ...listed.examples.map((example) => make("pre", {}, example)));
  return [
    make("a.back", { href: link(["call"]) }, "All commands"),
    make("div", {},
      make("div.heading", {}, make("h2", { tabindex: -1 }, `${plugin}.${listed.name}`), pill(listed.access, command.writes ? "warn" : "")),
      make("p", {}, listed.summary), make("p.quiet", {}, code(listed.usage)), help),
    new CallForm(plugin, schema, command, parameters, signal).element,
  ];
}

/** @type {import("./main.js").Page} */
export async function commandsPage({ names: [plugin, name], parameters }, signal) {
  const commands = await get("/v1/commands");
  if (commands.length === 0) return empty("No plugin is installed.");
  const chosen = commands.find((command) => command.plugin === plugin?.split("@")[0] && command.name === name);
  const content = chosen ? await detail(plugin, chosen, parameters, signal) : [empty("Choose a command to call it.")];
  return make(`div.split.${chosen ? "chosen" : ""}`, {}, choices(commands, chosen), make("div.detail", {}, ...content));
}
