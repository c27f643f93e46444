import { outcome } from "./cases";
import { globals } from "./globals";
import { locales } from "./locales";
import { packages } from "./packages";

export const groups = { ...globals, ...locales, ...packages };

export const outcomes = (group: string, from: number, count: number): [string, string][] =>
  Array.from({ length: count }, (_, at) => outcome(groups[group], from + at));
