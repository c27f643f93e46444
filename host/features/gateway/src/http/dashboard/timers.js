// The page with timers, jobs and schedules: those that have failed, and those that are pending.

import { get, path, pluginNames, post, query } from "./api.js";
import { button, code, empty, heading, make, pill, quiet, select, table } from "./dom.js";
import { count, counted, date } from "./format.js";
import { total } from "./metrics.js";
import { Panel } from "./panel.js";
import { Repair } from "./repair.js";
import { go, link } from "./route.js";
import { poll } from "./tasks.js";

const LISTED_MAX = 200;
const PAGE_TIMERS = 50;
const PENDING_MS = 5000;
const STATE_CHARS_MAX = 120;

const CONSEQUENCES = {
  Retry: "The handler runs again. If it fails again, the timer returns to this list.",
  Drop: "The handler will never run. This cannot be undone.",
  End: "The job is cancelled, and its state is deleted. What its steps have done stays.",
};

/** @type {(plugin: string, selection: object) => (action: string) => Promise<string>} */
const change = (plugin, selection) => async (action) => counted(
  (await post(path`/v1/timers/${plugin}/${action}`, JSON.stringify(selection))).timers, action === "cancel" ? "job" : "timer");

/** A timer's name, and how far its job is. @type {(timer: any) => HTMLElement} */
function named({ timer, job }) {
  if (!job) return code(timer);
  const state = job.state === null ? counted(job.state_bytes, "byte") : JSON.stringify(job.state);
  const shown = state.length > STATE_CHARS_MAX ? `${state.slice(0, STATE_CHARS_MAX)}…` : state;
  return make("span", { title: state }, code(timer), " ", quiet(`after ${counted(job.steps, "step")}: ${shown}`));
}

/** @type {(plugin: string, timers: any[], repair: Repair) => HTMLElement} */
function ofPlugin(plugin, timers, repair) {
  const rows = timers.map((timer) => [
    make("span", {}, timer.plugin !== plugin && quiet(`${timer.plugin} `), named(timer)),
    date(timer.due), date(timer.failed), count(timer.attempts), timer.version,
    make("span", {}, pill(timer.code, "bad"), " ", timer.message),
    repair.buttons(`the timer ${timer.timer}`, change(timer.plugin, { ids: [timer.id] }), "", timer.job ? ["Retry", "End"] : undefined),
  ]);
  return make("section", {},
    make("div.heading", {}, make("h3", {}, plugin), repair.buttons(`all failed timers of ${plugin}`, change(plugin, { all: true }), " all")),
    table(["Timer", "Due", "Failed", "Attempts|number", "Version", "Error|wide", ""], rows));
}

/** @type {(parameters: URLSearchParams, signal: AbortSignal) => Promise<HTMLElement>} */
async function pendingTimers(parameters, signal) {
  const [plugin, from] = ["plugin", "from"].map((name) => parameters.get(name) ?? "");
  const repair = new Repair(CONSEQUENCES);
  const end = (timer) => async (action) => {
    const ended = await change(timer.plugin, { ids: [timer.id] })(action);
    panel.refresh();
    return ended;
  };
  const cells = (timer) => [
    make("span", {}, date(timer.due), timer.backoff_until && make("div", {}, pill("backoff", "bad"), " until ", date(timer.backoff_until))),
    timer.plugin, pill(timer.kind), named(timer), timer.rule && code(timer.rule), timer.local,
    timer.job && repair.buttons(timer.timer, end(timer), "", ["End"]),
  ];
  const panel = new Panel(() => get(`/v1/timers/pending${query({ plugin, from, limit: PAGE_TIMERS })}`), ({ timers, next }) => make("div", {},
    timers.length === 0 ? empty("No timer is pending.") : table(["Due", "Plugin", "Kind", "Timer|wide", "Rule", "Due in its zone", ""], timers.map(cells)),
    make("div.line.pager", {},
      from && make("a.button", { href: link(["timers"], { plugin }) }, "First"),
      next && make("a.button", { href: link(["timers"], { plugin, from: next }) }, "Next"))));
  const [names] = await Promise.all([pluginNames(), panel.refresh()]);
  // To find one plugin's timers, the node may pass millions of others.
  if (!plugin) poll(PENDING_MS, signal, () => panel.update());
  const choice = select([["", "all plugins"], ...names.map((name) => [name, name])], plugin,
    { id: "plugin", "aria-label": "Plugin", onchange: () => go({ plugin: choice.value }) });
  const tools = make("div.line.tools", {}, choice, button("Refresh", () => panel.refresh()));
  return make("section", { id: "pending" }, heading("Pending timers", tools), repair.element, panel.element);
}

/** @type {import("./main.js").Page} */
export async function timersPage({ parameters }, signal) {
  const repair = new Repair(CONSEQUENCES);
  const panel = new Panel(() => get(`/v1/timers?limit=${LISTED_MAX}`), (timers) => {
    if (timers.length === 0) return empty("No timer has failed.");
    // The databases of a plugin are listed together.
    const owner = (timer) => timer.plugin.split("@")[0];
    const sections = [...new Set(timers.map(owner))].map((plugin) => ofPlugin(plugin, timers.filter((timer) => owner(timer) === plugin), repair));
    return make("div.page", {}, ...sections, timers.length === LISTED_MAX && quiet(`These are the first ${LISTED_MAX}.`));
  });
  await repair.follow(panel, (metrics) => total(metrics, "plugin_failed_timers"), signal);
  const failed = make("section", { id: "timers" }, heading("Failed timers", button("Refresh", () => panel.refresh(), "tools")), repair.element, panel.element);
  return make("div.page", {}, failed, !panel.isRefused && await pendingTimers(parameters, signal));
}
