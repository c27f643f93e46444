import { order } from "./order.js";

export function fail(): Error {
  return new Conflict("sold out");
}

order.push("other");

export class Conflict extends Error {}
export const format = (): number => 2;
export function parse(): void {}
export default class {}

export let counter = 0;
export const increment = (): number => ++counter;

export const enum Size {
  Large = "large",
}

export function receiver(this: void): string {
  return (function (this: unknown) {
    return typeof this;
  })();
}
