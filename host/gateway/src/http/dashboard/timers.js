// The page with timers and jobs whose handlers have failed.

import { get, path, post } from "./api.js";
import { button, code, empty, heading, make, pill, quiet, table } from "./dom.js";
import { count, counted, date } from "./format.js";
import { total } from "./metrics.js";
import { Panel } from "./panel.js";
import { Repair } from "./repair.js";

const LISTED_MAX = 200;

const CONSEQUENCES = {
  Retry: "The handler runs again. If it fails again, the timer returns to this list.",
  Drop: "The handler will never run. This cannot be undone.",
};

/** @type {(plugin: string, timers: any[], repair: Repair) => HTMLElement} */
function ofPlugin(plugin, timers, repair) {
  const change = (name, selection) => async (action) =>
    counted((await post(path`/v1/timers/${name}/${action}`, JSON.stringify(selection))).timers, "timer");
  const rows = timers.map((timer) => [
    make("span", {}, timer.plugin !== plugin && quiet(`${timer.plugin} `), code(timer.timer)),
    date(timer.due), date(timer.failed), count(timer.attempts), timer.version,
    make("span", {}, pill(timer.code, "bad"), " ", timer.message),
    repair.buttons(`the timer ${timer.timer}`, change(timer.plugin, { ids: [timer.id] })),
  ]);
  return make("section", {},
    make("div.heading", {}, make("h3", {}, plugin), repair.buttons(`all failed timers of ${plugin}`, change(plugin, { all: true }), " all")),
    table(["Timer", "Due", "Failed", "Attempts|number", "Version", "Error|wide", ""], rows));
}

/** @type {import("./main.js").Page} */
export async function timersPage(_route, signal) {
  const repair = new Repair(CONSEQUENCES);
  const panel = new Panel(() => get(`/v1/timers?limit=${LISTED_MAX}`), (timers) => {
    if (timers.length === 0) return empty("No timer has failed.");
    // The databases of a plugin are listed together.
    const owner = (timer) => timer.plugin.split("@")[0];
    const sections = [...new Set(timers.map(owner))].map((plugin) => ofPlugin(plugin, timers.filter((timer) => owner(timer) === plugin), repair));
    return make("div.page", {}, ...sections, timers.length === LISTED_MAX && quiet(`These are the first ${LISTED_MAX}.`));
  });
  await repair.follow(panel, (metrics) => total(metrics, "plugin_failed_timers"), signal);
  return make("section", { id: "timers" }, heading("Failed timers", button("Refresh", () => panel.refresh(), "tools")), repair.element, panel.element);
}
