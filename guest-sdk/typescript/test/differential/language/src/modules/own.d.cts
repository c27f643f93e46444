declare const own: { receiver(): string };
export = own;
