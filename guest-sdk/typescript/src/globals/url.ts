// `URL` and `URLSearchParams`, from whatwg-url, the standard's reference implementation.

import idna from "library:tr46";
import { URL as Standard, URLSearchParams } from "library:whatwg-url";
import parser from "library:whatwg-url/lib/url-state-machine";

import { define, defineUnsupported } from "../runtime/unsupported";

// The package takes millions of fuel for a URL, so hosts and URLs in which it would change nothing bypass it.
const PLAIN =
  /^(https?):\/\/((?:[a-z\d-]+\.)*[a-z][a-z\d-]*)((?:\/(?!\.|%2[eE])[\w.~%+,:=@-]*)*)(?:\?([\w.~%+,:=@&/-]*))?(?:#([\w./-]*))?$/;
const { toASCII } = idna;
const { basicURLParse } = parser;

idna.toASCII = (domain, options) => (/[^\w.-]|xn--/i.test(domain) ? toASCII(domain, options) : domain.toLowerCase());

parser.basicURLParse = (input, options) => {
  const [, scheme, host, path = "", query = null, fragment = null] = (!options?.url && PLAIN.exec(input)) || [];
  if (!host || host.includes("xn--")) return basicURLParse(input, options);
  return { scheme, username: "", password: "", host, port: null, path: path.slice(1).split("/"), query, fragment };
};

// Node's error has a code, and its message does not repeat the input, which can have a password.
const URL = new Proxy(Standard, {
  construct(target, values, newTarget) {
    try {
      return Reflect.construct(target, values, newTarget);
    } catch (error) {
      if (!(error instanceof TypeError && error.message.startsWith("Invalid"))) throw error;
      throw Object.assign(new TypeError("Invalid URL"), { code: "ERR_INVALID_URL", input: String(values[0]) });
    }
  },
});

const INSPECT = Symbol.for("nodejs.util.inspect.custom");
const SHOWN = "href origin protocol username password host hostname port pathname search searchParams hash";
type Inspect = (value: unknown) => string;

define(URL.prototype, {
  constructor: URL,
  [INSPECT](_depth: number, _options: object, inspect: Inspect): string {
    return `URL ${inspect(Object.fromEntries(SHOWN.split(" ").map((name) => [name, Reflect.get(this, name)])))}`;
  },
});
define(URLSearchParams.prototype, {
  [INSPECT](_depth: number, _options: object, inspect: Inspect): string {
    const pairs = [...this].map(([name, value]) => `${inspect(name)} => ${inspect(value)}`).join(", ");
    return `URLSearchParams {${pairs && ` ${pairs} `}}`;
  },
});
defineUnsupported(URL, "URL", ["createObjectURL", "revokeObjectURL"], "serve the bytes from a route");
define(globalThis, { URL, URLSearchParams });
