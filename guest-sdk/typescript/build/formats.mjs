// Finds the formats of `Intl` whose locale and options are written out in the code. The build makes them once, because each
// call would otherwise make them anew.

const LITERAL = String.raw`(?:"[^"\\\n]*"|\d+|true|false|void 0)`;
const OPTIONS = String.raw`\{\s*(?:"?\w+"?: ${LITERAL},?\s*)*\}`;
const ARGUMENTS = String.raw`\(\s*(?:${LITERAL}(?:,\s*${OPTIONS})?)?\s*\)`;
const FORMAT = new RegExp(String.raw`(\.toLocale(?:Date|Time)?String|\bIntl\.[A-Z]\w+)${ARGUMENTS}`, "g");

/**
 * Returns statements that use each format. They may throw.
 *
 * @param {string} code
 */
export function formatUses(code) {
  const uses = [...code.matchAll(FORMAT)].flatMap(([call, name]) => {
    if (!isKnownZone(/timeZone"?: "(.*?)"/.exec(call)?.[1])) return [];
    if (name?.startsWith(".")) return [`new Date(0)${call}`, `(1)${call}`];
    return [`new ${call}.format(1)`];
  });
  return [...new Set(uses)];
}

/**
 * The build cannot ask the cluster, and a format for an unknown zone must fail when a command makes it.
 *
 * @param {string | undefined} timeZone
 */
function isKnownZone(timeZone) {
  try {
    return Boolean(new Intl.DateTimeFormat("en", { timeZone }));
  } catch {
    return false;
  }
}
