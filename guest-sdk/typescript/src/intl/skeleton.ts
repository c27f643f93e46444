// Finds a locale's pattern, such as `d. MMM y`, for a skeleton of wanted fields, such as `yMMMd`. This is "Matching
// Skeletons" of UTS #35, with the distances and the order of ICU, which decide between close matches.

import { unsupported } from "../runtime/unsupported";
import { IDS, type Texts, section } from "./locale";

/** The letters of each field. */
const FIELDS = ["G", "y", "ML", "Ec", "d", "aB", "hHkK", "m", "s", "S", "zvO"];
const [ERA, YEAR, MONTH, WEEKDAY, PERIOD, HOUR, MINUTE, SECOND, FRACTION, ZONE] = [0, 1, 2, 3, 5, 6, 7, 8, 9, 10];
const DATE_FIELDS = (1 << PERIOD) - 1;
const FIELD_OF = Object.fromEntries(FIELDS.flatMap((letters, field) => [...letters].map((letter) => [letter, field])));

/** The fields that a locale can append to a pattern without naming them. */
const APPENDED: Texts = { [ERA]: "Era", [YEAR]: "Year", [WEEKDAY]: "Day-Of-Week", [ZONE]: "Timezone" };

/** How far a letter is from the usual one of its field. */
const VARIANTS: Record<string, number> = { L: 1, c: 2, B: 3, K: 1, H: 10, k: 11, O: 1, v: 2 };

/** Quoted text, or a field. */
export const TOKEN = /'[^']*'|([a-zA-Z])\1*/g;

interface Skeleton {
  fields: string[];
  /** A bit for each field. */
  mask: number;
}

interface Candidate extends Skeleton {
  pattern: string;
  /** Whether the locale gives the skeleton, so that differences in the pattern are meant. */
  isListed: boolean;
}

/** Positive for digits, negative for words. */
function weight(token: string): number {
  const variant = 16 * (VARIANTS[token[0]!] ?? 0);
  const isWord = "GEcaBzvO".includes(token[0]!) || (FIELD_OF[token[0]!] === MONTH && token.length > 2);
  return isWord ? -variant - (token.length === 5 ? 257 : token.length === 4 ? 260 : 259) : variant + 256 + token.length;
}

function skeletonOf(text: string): Skeleton {
  const fields: string[] = [];
  for (const token of text.match(TOKEN)!) if (token[0] !== "'") fields[FIELD_OF[token[0]!]!] = token;
  if (fields[MINUTE] && fields[FRACTION]) fields[SECOND] ??= "s";
  if (fields[HOUR]) fields[PERIOD] = "hK".includes(fields[HOUR][0]!) ? (fields[PERIOD] ?? "a") : "";
  return { fields, mask: fields.reduce((mask, token, field) => (token ? mask | (1 << field) : mask), 0) };
}

const formatsOf = (id: string) => section<Record<"availableFormats" | "appendItems", Texts>>(id, "dateTimeFormats");

// The build makes these, so that no command pays for it.
const CANDIDATES = new Map(IDS.map((id) => [id, candidatesOf(id)]));

function candidatesOf(id: string): Candidate[] {
  const all = new Map<string, Candidate>();
  const kinds = new Set<string>();
  for (const pattern of [
    ..."GyMEdaHmsSv",
    ...Object.values(section(id, "timeFormats")),
    ...Object.values(section(id, "dateFormats")),
  ]) {
    const skeleton = skeletonOf(pattern);
    const kind = skeleton.fields.map((token) => (token && weight(token) > 0 ? token[0] : token)).join("");
    if (!kinds.has(kind)) all.set(skeleton.fields.join(""), { ...skeleton, pattern, isListed: false });
    kinds.add(kind);
  }
  const { availableFormats } = formatsOf(id);
  for (const key of Object.keys(availableFormats)) {
    if (/[QwWB-]/.test(key)) continue;
    const skeleton = skeletonOf(key);
    all.set(skeleton.fields.join(""), { ...skeleton, pattern: availableFormats[key]!, isListed: true });
  }
  return [...all.keys()].sort((a, b) => a.charCodeAt(0) - b.charCodeAt(0)).map((key) => all.get(key)!);
}

/** The closest candidate that has no other fields than those of the mask. */
function closest(id: string, wanted: string[], mask: number): Candidate {
  let [best, least] = [undefined as Candidate | undefined, Infinity];
  for (const candidate of CANDIDATES.get(id)!) {
    if (candidate.mask & ~mask) continue;
    const distance = candidate.fields.reduce(
      (sum, token, field) => (token ? sum + Math.abs(weight(token) - weight(wanted[field]!)) - 4096 : sum),
      0,
    );
    if (distance < least || (distance === least && candidate.mask < best!.mask)) [best, least] = [candidate, distance];
  }
  return best!;
}

/** Gives the fields of a pattern the wanted widths. */
function adjust({ pattern, fields, isListed }: Candidate, wanted: string[]): string {
  return pattern.replace(TOKEN, (token) => {
    const field = FIELD_OF[token[0]!]!;
    const [asked, listed] = [wanted[field], isListed && fields[field]];
    if (!asked || field === MINUTE || field === SECOND) return token;
    const length = field === WEEKDAY ? Math.max(asked.length, 3) : asked.length;
    const isMeant = listed && (listed.length === length || weight(listed) > 0 !== weight(token) > 0);
    return ([YEAR, MONTH, WEEKDAY, HOUR].includes(field) ? token : asked)[0]!.repeat(isMeant ? token.length : length);
  });
}

function assemble(id: string, wanted: string[], mask: number): string {
  let pattern = "";
  for (let missing = mask; missing;) {
    if (pattern && missing & (1 << FRACTION) && mask & ~missing & (1 << SECOND)) {
      const fraction = section(id, "symbols").decimal! + wanted[FRACTION];
      pattern = pattern.replace(TOKEN, (token) => (token[0] === "s" ? token + fraction : token));
      missing &= ~(1 << FRACTION);
      continue;
    }
    const next = closest(id, wanted, missing);
    const item = APPENDED[31 - Math.clz32(next.mask)];
    const glue = pattern ? formatsOf(id).appendItems[item ?? ""] : "{1}";
    if (!glue || glue.includes("{2}"))
      unsupported(`date format with the fields ${wanted.join("")}`, "add the fields between them");
    pattern = glue.replace("{0}", pattern).replace("{1}", adjust(next, wanted));
    missing &= ~next.mask;
  }
  return pattern;
}

/** Joins the patterns of a date and a time, either of which can be empty. */
export function combine(id: string, style: string, date: string, time: string): string {
  if (!date || !time) return date || time;
  return section<{ standard: Texts }>(id, "dateTimeFormats-atTime")
    .standard[style]!.replace("{1}", date)
    .replace("{0}", time);
}

export function patternFor(id: string, skeleton: string): string {
  const { fields, mask } = skeletonOf(skeleton);
  if (fields[ERA] && !fields[YEAR]) unsupported(`date format with the fields ${fields.join("")}`, "add the year");
  const best = closest(id, fields, mask);
  if (best.mask === mask) return adjust(best, fields);
  const month = fields[MONTH]?.length;
  const style = month === 4 ? (fields[WEEKDAY] ? "full" : "long") : month === 3 ? "medium" : "short";
  return combine(id, style, assemble(id, fields, mask & DATE_FIELDS), assemble(id, fields, mask & ~DATE_FIELDS));
}
