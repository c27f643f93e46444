// Only `import()` loads this module.

export function receiver(kind = "receiver"): string {
  return (function (this: unknown) {
    return `${kind} ${typeof this}`;
  })();
}

export const arrow = (): string =>
  (function (this: unknown) {
    return typeof this;
  })();

export function parse(): void {}
