// The form that calls one command, once or as a live query, and its reply.

import { isUnknownOutcome, newKey, parse, path, post } from "./api.js";
import { Arguments } from "./arguments.js";
import { button, code, fill, make, pill, quiet, toggle } from "./dom.js";
import { seconds } from "./format.js";
import { notice } from "./panel.js";
import { remember } from "./route.js";
import { connected } from "./socket.js";
import { describe } from "./types.js";
import { showValue } from "./value.js";

/** @type {(text: string | null) => Record<string, any>} */
function initialArguments(text) {
  try {
    return parse(text ?? "{}") ?? {};
  } catch {
    return {};
  }
}

export class CallForm {
  #status = make("div.heading");
  #body = make("div", { id: "reply" });
  #result = make("section.card.result", { hidden: true, "aria-live": "polite" }, this.#status, this.#body);
  #running = new AbortController();
  #isJson = false;
  #isWriting = false;
  #plugin;
  #schema;
  #command;
  #arguments;
  #isLive;

  /**
   * @param {string} plugin its name, perhaps with a database
   * @param {any} schema
   * @param {any} command
   * @param {URLSearchParams} parameters
   * @param {AbortSignal} signal
   */
  constructor(plugin, schema, command, parameters, signal) {
    [this.#plugin, this.#schema, this.#command] = [plugin, schema, command];
    this.#arguments = new Arguments(schema, command, initialArguments(parameters.get("args")));
    // An address can start a read, and never a write.
    this.#isLive = !command.writes && parameters.has("live");
    const live = !command.writes && toggle("Live", "live", this.#isLive, (on) => {
      this.#isLive = on;
      this.#run();
    });
    const onsubmit = (event) => {
      event.preventDefault();
      // A double click must not write twice.
      if (!this.#isWriting) this.#run();
    };
    const submit = make("button.primary", { id: "submit" }, command.writes ? "Write" : "Read");
    const form = make("form.card.rows", { onsubmit }, this.#arguments.element,
      make("div.line", {}, submit, live, command.reply !== "any" && command.reply !== "unit" && quiet(`replies ${describe(command.reply)}`)));
    this.element = make("div.rows", {}, form, this.#result);
    signal.addEventListener("abort", () => this.#running.abort());
    if (this.#isLive && !signal.aborted) this.#run(false);
  }

  #run(isShown = true) {
    const args = this.#arguments.read();
    const { writes, arguments: declared } = this.#command;
    // The address stays in the browser's history.
    if (isShown && !writes && !declared.some((argument) => argument.secret)) {
      remember({ args: declared.length && JSON.stringify(args), live: this.#isLive });
    }
    if (this.#isLive) this.#subscribe(args);
    else this.#call(args, writes ? newKey() : undefined);
  }

  /** Ends the call or live query before, and returns the signal of the next. */
  #begin() {
    this.#running.abort();
    this.#running = new AbortController();
    this.#show([pill("waiting")]);
    return this.#running.signal;
  }

  async #call(args, key) {
    const signal = this.#begin();
    const cancel = new AbortController();
    signal.addEventListener("abort", () => cancel.abort());
    this.#status.append(button("Cancel", () => cancel.abort()));
    this.#isWriting = Boolean(key);
    const began = performance.now();
    try {
      const reply = await post(path`/v1/call/${this.#plugin}/${this.#command.name}`, JSON.stringify(args), { key, signal: cancel.signal });
      const took = quiet(seconds((performance.now() - began) / 1000));
      if (!signal.aborted) this.#showReply(reply, [pill("ok", "good"), took, key && quiet("idempotency key ", code(key))]);
    } catch (error) {
      if (signal.aborted) return;
      if (cancel.signal.aborted) Object.assign(error, { message: "The call was cancelled." });
      if (key && isUnknownOutcome(error)) this.#showUnknown(error, () => this.#call(args, key));
      else this.#showError(error);
    } finally {
      this.#isWriting = false;
    }
  }

  #subscribe(args) {
    const request = { op: "subscribe", plugin: this.#plugin, command: this.#command.name, args };
    connected(this.#begin(), async (connection, visible) => {
      for await (const { event, revision, data } of connection.messages(request)) {
        if (visible.aborted) return;
        const status = [pill("live", "good.live"), quiet(`revision ${revision}`)];
        if (event === "reply") this.#showReply(data, status);
        else if (event === "rejected") this.#show([...status, pill(data.plugin_code ?? data.code, "bad")], notice(data));
      }
    }, (error, isFinal) => {
      if (isFinal) this.#showError(error);
      else fill(this.#status, pill("reconnecting", "warn"), quiet(error.message));
    });
  }

  #show(status, ...body) {
    this.#result.hidden = false;
    fill(this.#status, make("h3", {}, "Reply"), ...status);
    fill(this.#body, ...body);
  }

  #showReply(reply, status) {
    const hadFocus = document.activeElement?.id === "json";
    const json = toggle("JSON", "json", this.#isJson, (on) => {
      this.#isJson = on;
      this.#showReply(reply, status);
    });
    const shown = this.#isJson ? make("pre", {}, JSON.stringify(reply, null, 2)) : showValue(this.#schema, this.#command.reply, reply);
    this.#show([...status, json], shown);
    if (hadFocus) json.querySelector("input").focus();
  }

  #showError(error) {
    if (this.#arguments.blame(error)) this.#result.hidden = true;
    else this.#show([pill(error.pluginCode ?? error.code ?? "error", "bad")], notice(error));
  }

  #showUnknown(error, again) {
    const text = `${error.message.replace(/\.?$/, ".")} The write may have taken effect. Sent again with its key, it takes effect only once.`;
    this.#show([pill("outcome unknown", "warn")], make("p.notice.warn", {}, make("span", {}, text), button("Send again", again)));
  }
}
