// A small line chart of the monitor's samples.

import { make, quiet } from "./dom.js";
import { GAP_MS } from "./monitor.js";

const [WIDTH, HEIGHT] = [300, 80];
const MINUTE_MS = 60_000;

/** @type {(name: string, attributes: Record<string, string>, ...children: Node[]) => SVGElement} */
function shape(name, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", name);
  Object.entries(attributes).forEach(([key, value]) => element.setAttribute(key, value));
  element.append(...children);
  return element;
}

/** The least of 1, 2, 5, 10, 20 and so on that is at least the value. @type {(value: number) => number} */
function ceiling(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * [1, 2, 5, 10].find((step) => step * power >= value);
}

/** The stretches in which a series has values. @type {(samples: any[], key: string) => any[][]} */
function stretches(samples, key) {
  const found = [];
  samples.forEach((sample, at) => {
    const before = samples[at - 1];
    if (sample[key] === undefined) return;
    if (before?.[key] === undefined || sample.at - before.at > GAP_MS) found.push([]);
    found.at(-1).push(sample);
  });
  return found;
}

/**
 * @param {{title: string, series: string[][], format: (value: number) => string, least: number}} chart each series is the
 *   key of its values, its name and its colour; `least` is the lowest top of the scale
 * @param {any[]} samples
 */
export function chart({ title, series, format, least }, samples) {
  const newest = samples.at(-1) ?? { at: 0 };
  const minutes = Math.max(1, Math.ceil((newest.at - (samples[0]?.at ?? 0)) / MINUTE_MS));
  const top = ceiling(Math.max(least, ...samples.flatMap((sample) => series.map(([key]) => sample[key] ?? 0))));
  const x = (sample) => (WIDTH * (1 - (newest.at - sample.at) / (minutes * MINUTE_MS))).toFixed(1);
  const lines = series.flatMap(([key, , colour], position) => stretches(samples, key).flatMap((stretch) => {
    const points = stretch.map((sample) => `${x(sample)} ${(HEIGHT * (1 - sample[key] / top)).toFixed(1)}`);
    // `h0` makes a dot of a single point.
    const line = `M${points.join("L")}h0`;
    const area = position === 0 ? [shape("path", { class: `area ${colour}`, d: `${line}V${HEIGHT}H${x(stretch[0])}Z` })] : [];
    return [...area, shape("path", { class: `line ${colour}`, d: line })];
  }));
  const grid = shape("path", { class: "grid", d: [0, HEIGHT / 2, HEIGHT].map((y) => `M0 ${y}H${WIDTH}`).join("") });
  const box = { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" };
  const legend = series.map(([key, name, colour]) =>
    make(`span.legend.${colour}`, {}, make("b", {}, newest[key] === undefined ? "–" : format(newest[key])), " ", quiet(name)));
  return make("figure.card.chart", {},
    make("figcaption", {}, quiet(title), make("div", {}, ...legend)),
    shape("svg", box, grid, ...lines.toReversed()),
    make("div.axis", {}, quiet(`last ${minutes} min`), quiet(`0 to ${format(top)}`)));
}
