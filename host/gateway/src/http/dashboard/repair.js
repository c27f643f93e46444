// Retries or drops failed timers and requests, after the viewer has confirmed it.

import { button, fill, make } from "./dom.js";
import { notice } from "./panel.js";

/** The least time between two requests for a list whose items keep failing. */
export const RELOAD_MS = 10_000;

/** @type {(question: string, consequence: string, verb: string) => Promise<boolean>} */
function confirmed(question, consequence, verb) {
  const dialog = make("dialog", { "aria-labelledby": "question" }, make("h2", { id: "question" }, question), make("p", {}, consequence),
    make("div.line", {}, button("Cancel", () => dialog.close()), button(verb, () => dialog.close("yes"), verb === "Drop" ? "danger" : "primary")));
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) => dialog.addEventListener("close", () => {
    dialog.remove();
    resolve(dialog.returnValue === "yes");
  }));
}

export class Repair {
  /** Says what the last change has done. */
  element = make("div", { role: "status" });
  #consequences;
  #reload;

  /** @param {{Retry: string, Drop: string}} consequences @param {() => unknown} reload */
  constructor(consequences, reload) {
    this.#consequences = consequences;
    this.#reload = reload;
  }

  /**
   * The two buttons.
   * @param {string} what such as "the timer hold/7"
   * @param {(action: string) => Promise<string>} change returns what it has changed, such as "3 timers"
   * @param {string} suffix of their texts
   */
  buttons(what, change, suffix = "") {
    const buttons = [["Retry", "Retried"], ["Drop", "Dropped"]].map(([verb, done]) => {
      const onclick = async () => {
        if (!(await confirmed(`${verb} ${what}?`, this.#consequences[verb], verb))) return;
        try {
          fill(this.element, make("p.notice.good", {}, `${done} ${await change(verb.toLowerCase())}.`));
        } catch (error) {
          fill(this.element, notice(error));
        }
        this.#reload();
      };
      return make("button.small", { type: "button", "aria-label": `${verb} ${what}`, onclick }, verb + suffix);
    });
    return make("div.line.tools", {}, ...buttons);
  }
}
