// Shows the page that the address names, or the login form.

import { backupPage } from "./backup.js";
import { commandsPage } from "./commands.js";
import { dataPage } from "./data.js";
import { fill, find } from "./dom.js";
import { clearHeader, showHeader } from "./header.js";
import { logPage } from "./log.js";
import { loginForm, showViewer } from "./login.js";
import { onReading, restartMonitor } from "./monitor.js";
import { outboxPage } from "./outbox.js";
import { outputPage } from "./output.js";
import { overviewPage } from "./overview.js";
import { notice } from "./panel.js";
import { requestsPage } from "./requests.js";
import { current } from "./route.js";
import { onSession, session, startSession } from "./session.js";
import { sourcePage } from "./source.js";
import { timersPage } from "./timers.js";

/**
 * Builds a page. The signal aborts when the viewer leaves it.
 * @typedef {(route: import("./route.js").Route, signal: AbortSignal) => Promise<HTMLElement>} Page
 */

/** @type {Record<string, Page>} */
const PAGES = { overview: overviewPage, call: commandsPage, data: dataPage, log: logPage, logs: outputPage, requests: requestsPage, timers: timersPage, outbox: outboxPage, backup: backupPage, source: sourcePage };

let shown = new AbortController();

/** Keeps the list beside a page where it was, unless that hides what is chosen. @type {(main: HTMLElement, top?: number) => void} */
function scrollChoices(main, top = 0) {
  const list = main.querySelector(".choices");
  if (!list) return;
  list.scrollTop = top;
  const [all, chosen] = [list, list.querySelector("[aria-current]") ?? list].map((element) => element.getBoundingClientRect());
  if (chosen.top < all.top || chosen.bottom > all.bottom) list.scrollTop += chosen.top - all.top - all.height / 3;
}

async function show() {
  shown.abort();
  if (session.needsLogin) return;
  shown = new AbortController();
  const { signal } = shown;
  const { names: [first, ...names], parameters } = current();
  const name = Object.hasOwn(PAGES, first) ? first : "overview";
  for (const tab of document.querySelectorAll("header nav a")) {
    tab.setAttribute("aria-current", tab.getAttribute("href") === `#/${name}` ? "page" : "false");
  }
  const page = await PAGES[name]({ names, parameters }, signal).catch((error) => notice(error, show));
  if (signal.aborted) return;
  const main = document.querySelector("main");
  const focused = main.contains(document.activeElement) ? document.activeElement.id : undefined;
  const top = main.querySelector(".choices")?.scrollTop;
  fill(main, page);
  scrollChoices(main, top);
  // The element with the focus is gone. It goes to the same control, or else to what the viewer has chosen.
  if (focused !== undefined) (find(focused) ?? main.querySelector(".detail h2"))?.focus();
}

/** Nothing that one viewer has seen or begun stays for the next. */
function showSession() {
  document.querySelectorAll("dialog").forEach((dialog) => dialog.close());
  document.body.classList.toggle("logged-out", Boolean(session.needsLogin));
  fill(document.querySelector("main"), session.needsLogin && loginForm());
  find("user")?.focus();
  clearHeader();
  showViewer();
  restartMonitor();
  show();
}

addEventListener("hashchange", show);
onReading(showHeader);
onSession(showSession);
startSession();
