// The page's state is in the fragment of its address: `#/data/shop/orders?reverse=true`.

import { query } from "./api.js";

/** @typedef {{names: string[], parameters: URLSearchParams}} Route */

/** @returns {Route} */
export function current() {
  const [, names, parameters] = /^#?\/?([^?]*)\??(.*)$/.exec(location.hash);
  try {
    return { names: names.split("/").map(decodeURIComponent), parameters: new URLSearchParams(parameters) };
  } catch {
    return { names: [], parameters: new URLSearchParams() };
  }
}

/** @type {(names: string[], parameters?: Record<string, any>) => string} */
export const link = (names, parameters = {}) => `#/${names.map(encodeURIComponent).join("/")}${query(parameters)}`;

/** Shows this page with other parameters. @type {(parameters: Record<string, any>) => void} */
export function go(parameters) {
  location.hash = link(current().names, parameters);
}

/** Notes parameters that the page shows already. @type {(parameters: Record<string, any>) => void} */
export const remember = (parameters) => history.replaceState(null, "", link(current().names, parameters));
