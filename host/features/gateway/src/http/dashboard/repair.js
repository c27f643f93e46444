// Retries or drops failed timers and requests, or ends jobs, after the viewer has confirmed it.

import { button, fill, make } from "./dom.js";
import { whenChanged } from "./monitor.js";
import { notice } from "./panel.js";

/** The least time between two requests for a list whose items keep failing. */
const RELOAD_MS = 10_000;

/** The action and the past tense of each verb. In a dialog, "Cancel" means to do nothing. */
const VERBS = { Retry: ["retry", "Retried"], Drop: ["drop", "Dropped"], End: ["cancel", "Ended"] };

/** @type {(question: string, consequence: string, verb: string) => Promise<boolean>} */
export function confirmed(question, consequence, verb) {
  const dialog = make("dialog", { "aria-labelledby": "question" }, make("h2", { id: "question" }, question), make("p", {}, consequence),
    make("div.line", {}, button("Cancel", () => dialog.close()), button(verb, () => dialog.close("yes"), verb === "Retry" ? "primary" : "danger")));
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
  #reload = () => {};

  /** @param {Record<string, string>} consequences */
  constructor(consequences) {
    this.#consequences = consequences;
  }

  /**
   * Loads the list, and again after each repair and when the number of failures changes.
   * @param {import("./panel.js").Panel} list
   * @param {(metrics: import("./metrics.js").Metrics) => number} failures
   * @param {AbortSignal} signal
   */
  async follow(list, failures, signal) {
    await list.refresh();
    const expectChange = whenChanged(failures, RELOAD_MS, signal, () => list.update());
    this.#reload = () => {
      list.refresh();
      // What fails again at once leaves the number as it was.
      expectChange();
    };
  }

  /**
   * A button for each verb.
   * @param {string} what such as "the timer hold/7"
   * @param {(action: string) => Promise<string>} change returns what it has changed, such as "3 timers"
   * @param {string} suffix of their texts
   * @param {string[]} verbs
   */
  buttons(what, change, suffix = "", verbs = ["Retry", "Drop"]) {
    const buttons = verbs.map((verb) => {
      const [action, done] = VERBS[verb];
      const onclick = async () => {
        if (!(await confirmed(`${verb} ${what}?`, this.#consequences[verb], verb))) return;
        try {
          fill(this.element, make("p.notice.good", {}, `${done} ${await change(action)}.`));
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
