// Checks the names of options. The type checker misses those that come from a variable, a spread or JavaScript.

/** `known` has every name of the type. Errors list those that are `true`. */
export function checkOptions<T extends object>(what: string, options: T, known: Record<keyof NoInfer<T>, boolean>): T {
  const names = () =>
    Object.keys(known)
      .filter((name) => known[name as keyof T])
      .join(", ");
  if (typeof options !== "object" || options === null)
    throw new TypeError(`${what} must be an object with: ${names()}`);
  for (const name in options) {
    if (!Object.hasOwn(known, name)) throw new TypeError(`${what} has no option \`${name}\`; it has: ${names()}`);
  }
  return options;
}

/** What is likely meant as a route, a schedule or a limit. Ignoring it could leave a webhook open to everybody. */
const MEANT =
  "route headers signature signed secretfile deduplicate schedule cron every zone timezone missed limits fuelpercommand";

/** Whether at most one letter is missing, added or wrong, or two are swapped. */
function isNear(a: string, b: string): boolean {
  if (a && a[0] === b[0]) return isNear(a.slice(1), b.slice(1));
  return a.slice(1) === b || a === b.slice(1) || a.slice(1) === b.slice(1) || `${a[1]}${a[0]}${a.slice(2)}` === b;
}

/** Like {@link checkOptions}, but for commands and plugins, which can also have properties of the author's own. */
export const checkSpelling: typeof checkOptions = (what, options, known) => {
  for (const name in options) {
    const plain = name.toLowerCase().replaceAll("_", "");
    const isMeant = MEANT.split(" ").some((it) => (Object.hasOwn(known, it) ? isNear(plain, it) : plain === it));
    if (isMeant) checkOptions<object>(what, { [name]: true }, known);
  }
  return options;
};
