// Shows a route's answer as text. A plain link would lack the login, and the browser would ask for a password and store it.

import { getText } from "./api.js";
import { empty, heading, make } from "./dom.js";

const ROUTES = ["openapi.json", "metrics"];

/** @type {import("./main.js").Page} */
export async function sourcePage({ names: [name] }, signal) {
  if (!ROUTES.includes(name)) return empty("There is no such page.");
  const { text } = await getText(`/${name}`);
  const href = URL.createObjectURL(new Blob([text], { type: "application/octet-stream" }));
  if (signal.aborted) URL.revokeObjectURL(href);
  signal.addEventListener("abort", () => URL.revokeObjectURL(href));
  return make("section", {}, heading(`/${name}`, make("a.button.small", { href, download: name }, "Download")), make("pre.card", {}, text));
}
