declare const own: { receiver(): string; parameters(): unknown };
export = own;
