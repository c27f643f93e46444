// The dialog in which an admin adds, changes or deletes a row. It sends only the fields that were changed, with the
// revision that it shows, so it never overwrites what the admin has not seen.

import { isUnknownOutcome, newKey, path, post, stringify } from "./api.js";
import { revisionLink, showFields } from "./changes.js";
import { button, code, fill, make, quiet } from "./dom.js";
import { member } from "./fields.js";
import { notice } from "./panel.js";
import { Places } from "./places.js";
import { consequences } from "./references.js";
import { confirmed } from "./repair.js";
import { resolve } from "./types.js";
import { showValue } from "./value.js";

/** @typedef {{plugin: string, schema: any, table: any, signal: AbortSignal, done: (message: HTMLElement) => void}} Target */

export class Editor {
  #target;
  #key;
  #declared;
  /** The row that the form is based on. @type {{row: any, revision: string} | undefined} */
  #stored;
  /** Each field with its value before any edit, as JSON. @type {Map<string, import("./fields.js").Field & {before: string}>} */
  #fields = new Map();
  #places = new Places();
  /** The write whose outcome is unknown. @type {{request: string, key: string} | undefined} */
  #inDoubt;
  #inputs = make("div.rows.inputs");
  #problem = make("div.rows", { id: "problem" });
  #save = make("button.primary", {}, "Save");
  #remove = button("Delete", () => this.#delete(), "delete");
  #dialog = make("dialog", { id: "editor", "aria-labelledby": "edited", onclose: () => this.#dialog.remove() });

  /** @param {Target} target @param {any} [row] none for a new one */
  constructor(target, row) {
    const { schema, table } = (this.#target = target);
    this.#declared = resolve(schema, table.row)[1];
    this.#key = row && Object.fromEntries(table.key.map((name) => [name, row[name]]));
  }

  async open() {
    const { table, signal } = this.#target;
    const onsubmit = (event) => {
      event.preventDefault();
      if (!this.#save.disabled) this.#submit();
    };
    const key = Object.entries(this.#key ?? {}).map(([name, value]) => make("span", {}, quiet(`${name} `), this.#show(value, name)));
    fill(this.#dialog, make("form", { onsubmit },
      make("div.heading", {}, make("h2", { id: "edited" }, this.#key ? "Edit a row of " : "Add a row to ", table.name), ...key),
      this.#inputs, this.#problem,
      quiet("The plugin's own checks do not run. Indexes and live queries follow."),
      make("div.line", {}, this.#key && this.#remove, button("Cancel", () => this.#dialog.close()), this.#save)));
    document.body.append(this.#dialog);
    this.#dialog.showModal();
    signal.addEventListener("abort", () => this.#dialog.close());
    await this.#busy(() => (this.#key ? this.#load() : this.#build()));
    this.#inputs.querySelector("input, textarea, select, button")?.focus();
  }

  /** @type {(value: any, name: string) => HTMLElement} */
  #show = (value, name) => showValue(this.#target.schema, this.#declared.find((one) => one.name === name)?.type, value);

  /** @type {(action: string, body: any, key?: string) => Promise<any>} */
  #post = (action, body, key) => post(path`/v1/data/${this.#target.plugin}/${this.#target.table.name}/${action}`, stringify(body), { key });

  /** @param {() => unknown} work */
  async #busy(work) {
    this.#save.disabled = this.#remove.disabled = true;
    fill(this.#problem);
    try {
      await work();
    } catch (error) {
      const advice = this.#inDoubt && quiet("The change may have been made. Sending the same again is safe.");
      if (!this.#dialog.open) this.#target.done(notice(error));
      else if (!this.#places.blame(error)) fill(this.#problem, notice(error), advice);
    }
    this.#save.disabled = this.#remove.disabled = Boolean(this.#key) && !this.#stored;
  }

  async #load() {
    try {
      this.#stored = await this.#post("get", { key: this.#key });
    } catch (error) {
      if (error.code !== "not_found") throw error;
      this.#stored = undefined;
      throw new Error("This row was deleted meanwhile, so nothing is saved. Its history shows by whom.", { cause: error });
    }
    this.#build();
  }

  /** Makes the fields of the stored row, but for those that the admin has changed. */
  #build() {
    const changed = this.#changes();
    for (const declared of this.#declared) {
      if (Object.hasOwn({ ...this.#key, ...changed }, declared.name)) continue;
      const field = member({ ...this.#target.schema, isEdited: true }, declared, { initial: this.#stored?.row });
      this.#fields.set(declared.name, { ...field, before: stringify(field.read("", new Map())) });
    }
    fill(this.#inputs, ...[...this.#fields.values()].map((field) => field.element));
  }

  /** @returns {Record<string, any>} */
  #changes() {
    this.#places.clear();
    return Object.fromEntries([...this.#fields].flatMap(([name, { read, before }]) => {
      const value = read(name, this.#places);
      if (!this.#key) return [[name, value]];
      return stringify(value) === before ? [] : [[name, value ?? null]];
    }));
  }

  #submit() {
    const changes = this.#changes();
    if (!this.#key) this.#write("insert", { row: changes }, "Added");
    else if (Object.keys(changes).length) this.#write("update", { row: { ...changes, ...this.#key } }, "Saved");
    else fill(this.#problem, make("p.notice.refused", { role: "status" }, "No field was changed."));
  }

  async #delete() {
    const isSure = await confirmed("Delete this row?", consequences(this.#target.schema, this.#target.table), "Delete");
    if (isSure) this.#write("delete", { key: this.#key }, "Deleted");
  }

  /** @param {string} action @param {any} body @param {string} done */
  #write(action, body, done) {
    const sent = { ...body, revision: this.#stored?.revision };
    const request = stringify(sent);
    const key = this.#inDoubt?.request === request ? this.#inDoubt.key : newKey();
    this.#busy(async () => {
      try {
        const { revision } = await this.#post(action, sent, key);
        this.#dialog.close();
        const text = make("span", {}, `${done} the row at revision `, revisionLink(revision), ". To take it back: ", code(`hostctl table undo ${revision}`));
        this.#target.done(make("p.notice.good", {}, text));
      } catch (error) {
        this.#inDoubt = isUnknownOutcome(error) ? { request, key } : undefined;
        if (!this.#key || !this.#dialog.open || error.pluginCode !== "row_changed") throw error;
        await this.#showConflict();
      }
    });
  }

  async #showConflict() {
    const old = this.#stored.row;
    await this.#load();
    const { row, revision } = this.#stored;
    const theirs = this.#declared.map(({ name }) => ({ name, old: old[name], new: row[name] })).filter((one) => stringify(one.old) !== stringify(one.new));
    const mine = this.#changes();
    const both = theirs.map(({ name }) => name).filter((name) => Object.hasOwn(mine, name));
    // Whatever such a field shows from now on is saved, also its first value.
    both.forEach((name) => (this.#fields.get(name).before = ""));
    fill(this.#problem,
      make("p.notice.warn", { role: "alert" }, `Revision ${revision} has changed the row meanwhile, so nothing was written.`),
      theirs.length ? showFields(theirs, this.#show) : quiet("Only secret fields have changed, or none."),
      make("span", {}, "The form now has the new row with your edits. ", both.length > 0 && make("b", {}, `Saving overwrites the new ${both.join(", ")}.`)));
  }
}
