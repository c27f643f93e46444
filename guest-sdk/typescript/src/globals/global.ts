// Node's name for the global object.

import { define } from "../runtime/unsupported";

define(globalThis, { global: globalThis });
