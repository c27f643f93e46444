// A part of a page that shows what a request returns, or one line that says why it cannot.

import { isRefusal } from "./api.js";
import { button, code, fill, make } from "./dom.js";
import { isAnonymous, logOut } from "./session.js";

/** An error as one line. A refusal names the rule that is missing, or offers the login. @type {(error: any, retry?: () => unknown) => HTMLElement} */
export function notice(error, retry) {
  if (isRefusal(error) && isAnonymous()) {
    return make("p.notice.refused", { role: "status" }, make("span", {}, "This needs a login."), button("Log in", logOut));
  }
  const [, text, command] = /^(.*?)(hostctl [^;]*)?$/s.exec(error.message);
  const line = make("span", {}, text, command && code(command));
  const style = isRefusal(error) ? "refused" : "bad";
  return make(`p.notice.${style}`, { role: "status" }, line, retry && button("Try again", retry));
}

export class Panel {
  #notice = make("div");
  #body = make("div");
  #load;
  #render;
  #shown;
  #requests = 0;
  element = make("div.panel", {}, this.#notice, this.#body);
  isRefused = false;

  /**
   * @param {() => Promise<any>} load
   * @param {(data: any) => Node} render called only when the data differ, so that focus and selected text stay
   */
  constructor(load, render) {
    this.#load = load;
    this.#render = render;
  }

  /** Loads because a person asks for it. Returns whether that worked. */
  async refresh() {
    const request = ++this.#requests;
    try {
      const data = await this.#load();
      if (request === this.#requests) this.#show(data);
      return true;
    } catch (error) {
      if (request === this.#requests) this.#fail(error);
      return false;
    }
  }

  /** Loads what the node has to replay its log for, and says so meanwhile. */
  replay() {
    fill(this.#notice, make("p.notice", { role: "status" }, "The node replays its log…", make("progress")));
    return this.refresh();
  }

  /** Loads unless the last request was refused. */
  async update() {
    return !this.isRefused && this.refresh();
  }

  #show(data) {
    this.isRefused = false;
    fill(this.#notice);
    const json = JSON.stringify(data);
    if (json === this.#shown) return;
    this.#shown = json;
    const left = this.#body.querySelector(".scroll")?.scrollLeft;
    fill(this.#body, this.#render(data));
    if (left) this.#body.querySelector(".scroll")?.scrollTo({ left });
  }

  #fail(error) {
    this.isRefused = isRefusal(error);
    fill(this.#notice, notice(error, () => this.refresh()));
    if (!this.isRefused) return;
    this.#shown = undefined;
    fill(this.#body);
  }
}
