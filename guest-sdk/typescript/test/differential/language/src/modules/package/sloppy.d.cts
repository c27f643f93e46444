declare const sloppy: Record<string, (value?: number) => unknown>;
export = sloppy;
