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
