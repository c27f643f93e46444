// The fields of a form by their paths, such as `order.seats[2]`, and the node's error beside one of them.

import { make } from "./dom.js";

/** @extends {Map<string, HTMLElement>} */
export class Places extends Map {
  #unmark = () => {};

  /** It also removes the last error. */
  clear() {
    this.#unmark();
    super.clear();
  }

  /** Shows an error at the innermost field that its path leads to. Returns whether there is one. @param {import("./api.js").Failure} error */
  blame(error) {
    let path = error.field ?? "";
    while (path && !this.has(path)) path = path.slice(0, Math.max(0, path.lastIndexOf("."), path.lastIndexOf("[")));
    const place = this.get(path);
    if (!place) return false;
    // The form shows the types, so the advice to look them up is left out.
    const text = error.message.replace(`\`${path}\` `, "").replace(/; `hostctl plugin schema .*/, "");
    const message = place.appendChild(make("p.error", { id: "field-error", role: "alert" }, text));
    const control = /** @type {HTMLElement} */ (place.querySelector("input, textarea, select, button"));
    control?.setAttribute("aria-invalid", "true");
    control?.setAttribute("aria-describedby", "field-error");
    control?.focus();
    this.#unmark = () => {
      message.remove();
      ["aria-invalid", "aria-describedby"].forEach((name) => control?.removeAttribute(name));
    };
    return true;
  }
}
