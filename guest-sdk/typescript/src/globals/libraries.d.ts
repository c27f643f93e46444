// The parts that the SDK uses of the packages in build/libraries.json.

declare module "library:buffer" {
  export { Buffer, kMaxLength } from "node:buffer";
}

declare module "library:node-inspect-extracted" {
  export { format, inspect } from "node:util";
}

declare module "library:whatwg-url" {
  export { URL, URLSearchParams } from "node:url";
}

declare module "library:whatwg-url/lib/url-state-machine" {
  const parser: { basicURLParse(input: string, options?: { url?: object }): object | null };
  export default parser;
}

declare module "library:tr46" {
  const idna: { toASCII(domain: string, options: object): string | null };
  export default idna;
}

/** What build/cldr.mjs has selected. */
declare module "library:cldr" {
  const locales: Record<string, Record<string, string>>;
  export default locales;
}
