// Reads the text of /metrics, and computes rates and quantiles between two readings.

/** @typedef {Map<string, {labels: string, value: number}[]>} Metrics */

/** @type {(text: string) => Metrics} */
export function parseMetrics(text) {
  const metrics = new Map();
  for (const [, name, labels = "", value] of text.matchAll(/^hostd_(\w+)(\{.*\})? (\S+)$/gm)) {
    if (!metrics.has(name)) metrics.set(name, []);
    metrics.get(name).push({ labels, value: Number(value) });
  }
  return metrics;
}

/** The sum of a metric's samples, or of those with a label such as `plugin="kv"`. @type {(metrics: Metrics, name: string, label?: string) => number} */
export const total = (metrics, name, label = "") =>
  (metrics.get(name) ?? []).reduce((sum, { labels, value }) => (labels.includes(label) ? sum + value : sum), 0);

/** The cumulative counts of a histogram by upper bound, over all labels. @type {(metrics: Metrics, name: string) => Map<number, number>} */
function buckets(metrics, name) {
  const counts = new Map();
  for (const { labels, value } of metrics.get(`${name}_bucket`) ?? []) {
    const bound = Number(/[{,]le="([^"]*)"/.exec(labels)[1].replace("+Inf", "Infinity"));
    counts.set(bound, (counts.get(bound) ?? 0) + value);
  }
  return counts;
}

/**
 * A quantile of what a histogram has counted between two readings, interpolated within its bucket.
 * @type {(before: Metrics, after: Metrics, name: string, fraction: number) => number | undefined}
 */
export function quantile(before, after, name, fraction) {
  const earlier = buckets(before, name);
  const counts = [...buckets(after, name)].map(([bound, count]) => [bound, count - (earlier.get(bound) ?? 0)]);
  counts.sort(([a], [b]) => a - b);
  const rank = fraction * (counts.at(-1)?.[1] ?? 0);
  if (rank <= 0) return undefined;
  const at = counts.findIndex(([, count]) => count >= rank);
  const [[lower, below], [upper, within]] = [counts[at - 1] ?? [0, 0], counts[at]];
  return upper === Infinity ? lower : lower + ((upper - lower) * (rank - below)) / (within - below);
}
