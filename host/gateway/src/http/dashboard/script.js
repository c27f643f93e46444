// Shows /v1/status, /readyz and /v1/commands. Names and texts from the cluster are set as text, never as HTML.
"use strict";

const EVERY_MS = 2000;
const COMMANDS_EVERY = 15;

const find = (id) => document.getElementById(id);

function make(name, text, style) {
  const element = document.createElement(name);
  if (text !== undefined) element.textContent = text;
  if (style) element.className = style;
  return element;
}

const pill = (text, style) => make("span", text, "pill " + style);

// Builds a row of a table. On a narrow screen each cell is a line of its own and shows its column's name.
function row(table, cells) {
  const line = make("tr");
  const columns = table.tHead.rows[0].cells;
  cells.forEach(([content, style], index) => {
    const element = make("td", undefined, style);
    element.dataset.column = columns[index].textContent;
    element.append(content);
    line.append(element);
  });
  return line;
}

function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  while (bytes >= 1024 && unit < units.length - 1) { bytes /= 1024; unit += 1; }
  return (unit && bytes < 100 ? bytes.toFixed(1) : Math.round(bytes)) + " " + units[unit];
}

const count = (number) => number.toLocaleString("en");
const HEALTH = { ok: "good", lagging: "warn", no_space: "warn", quarantined: "bad", unreachable: "bad" };

// A node that was removed from the cluster still answers for itself.
const isRemoved = (member) => member.reachable && member.role === "unknown";

function showMembers(members) {
  const table = find("members");
  const last = Math.max(1, ...members.map((member) => member.last_log));
  table.tBodies[0].replaceChildren(...members.map((member) => {
    const known = (text) => (member.reachable ? text : "–");
    const applied = make("span", known(count(member.applied)));
    if (member.reachable) {
      const bar = make("progress");
      bar.max = last;
      bar.value = member.applied;
      bar.title = count(last - member.applied) + " entries behind";
      applied.append(bar);
    }
    return row(table, [
      [String(member.id), "number"],
      [isRemoved(member) ? pill("removed", "bad") : pill(member.health.replace("_", " "), HEALTH[member.health] || "")],
      [member.leader ? pill("leader", "good") : isRemoved(member) ? "–" : known(member.role)],
      [make("code", member.address)],
      [applied],
      [known(String(member.term)), "number"],
      [known(member.checkpoint ? count(member.checkpoint) : "–"), "number"],
      [make("code", known(member.digest.slice(0, 8) || "–"))],
      [known(size(member.data_bytes)), "number"],
      [known(member.version)],
    ]);
  }));
}

// The checks of /readyz that have a problem: `[-]name failed: why` or `[!]name warning: why`.
function showProblems(checks) {
  const problems = checks.split("\n").filter((line) => /^\[[-!]\]/.test(line));
  find("problems").replaceChildren(...problems.map((line) =>
    make("li", line.slice(3), line.startsWith("[-]") ? "bad" : "warn")));
  find("problems").hidden = problems.length === 0;
  return problems.some((line) => line.startsWith("[-]"));
}

let before;

function showFigures(rows, isReady) {
  const leader = rows.find((row) => row.leader);
  const applied = Math.max(...rows.map((row) => row.applied));
  const now = performance.now();
  const rate = before ? Math.max(0, (applied - before.applied) * 1000 / (now - before.at)) : 0;
  before = { applied, at: now };
  const healthy = rows.filter((row) => row.health === "ok").length;
  const figures = [
    ["Leader", leader ? "node " + leader.id : "none"],
    ["Healthy members", healthy + " of " + rows.length],
    ["Entries applied", count(applied)],
    ["Entries per second", rate < 10 ? rate.toFixed(1) : count(Math.round(rate))],
    ["Term", String(Math.max(...rows.map((row) => row.term)))],
    ["Largest data size", size(Math.max(...rows.map((row) => row.data_bytes)))],
  ];
  find("figures").replaceChildren(...figures.map(([name, value]) => {
    const figure = make("div", undefined, "figure");
    figure.append(make("span", name, "quiet"), make("b", value));
    return figure;
  }));
  const state = find("state");
  const [text, style] = !leader ? ["no leader", "bad"]
    : !isReady ? ["this node is not ready", "bad"]
      : healthy < rows.length ? ["degraded", "warn"] : ["healthy", "good"];
  state.className = "pill " + style;
  state.textContent = text;
  document.title = "hostd – " + state.textContent;
}

function showPlugins(rows) {
  const source = rows.find((row) => row.leader) || rows.find((row) => row.reachable);
  const plugins = source ? source.plugins : [];
  const cards = plugins.map((plugin) => {
    const card = make("div", undefined, "plugin");
    card.append(make("b", plugin.name), make("span", plugin.version, "quiet"),
      make("code", plugin.digest.slice(0, 16)));
    return card;
  });
  find("plugins").replaceChildren(...(cards.length ? cards : [make("span", "No plugin is installed.", "quiet")]));
}

let commands = [];

function showCommands() {
  const wanted = find("filter").value.trim().toLowerCase();
  const fits = (command) => (command.plugin + " " + command.usage + " " + command.summary).toLowerCase().includes(wanted);
  const table = find("commands");
  table.tBodies[0].replaceChildren(...commands.filter(fits).map((command) => row(table, [
    [command.plugin], [make("code", command.usage), "wide"],
    [pill(command.access, command.access === "write" ? "warn" : "")], [command.summary, "wide"],
  ])));
}

// A relative address would inherit a password in the page's own, and fetch refuses such addresses.
const get = (path) => fetch(location.origin + path, { cache: "no-store" });

// A node's number can have more digits than a number of JavaScript, so it is kept as text where the browser can.
const keepId = (key, value, context) => (key === "id" && typeof value === "number" && context ? context.source : value);

async function fetched(path) {
  const answer = await get(path);
  if (answer.ok) return JSON.parse(await answer.text(), keepId);
  const refusal = await answer.json().catch(() => ({}));
  throw Object.assign(new Error(refusal.message || path + ": HTTP status " + answer.status), { refused: true });
}

let rounds = 0;

async function refresh() {
  try {
    const checks = await get("/readyz?verbose");
    const isReady = !showProblems(await checks.text());
    const rows = await fetched("/v1/status");
    showFigures(rows.filter((row) => !isRemoved(row)), isReady);
    showMembers(rows);
    showPlugins(rows);
    if (rounds % COMMANDS_EVERY === 0) {
      commands = await fetched("/v1/commands");
      showCommands();
    }
    rounds += 1;
    find("seen").textContent = "updated " + new Date().toLocaleTimeString();
  } catch (error) {
    const state = find("state");
    state.className = "pill bad";
    state.textContent = error.refused ? "request refused" : "this node does not answer";
    find("seen").textContent = String(error.message || error);
  }
  setTimeout(refresh, document.hidden ? 5 * EVERY_MS : EVERY_MS);
}

find("filter").addEventListener("input", showCommands);
refresh();
