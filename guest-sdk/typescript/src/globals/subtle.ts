// `crypto.subtle`, which needs the host's hashes.

import { CryptoKey, subtle } from "../crypto/subtle";
import { crypto } from "../crypto/web";
import { define } from "../runtime/unsupported";

define(crypto, { subtle });
define(globalThis, { CryptoKey });
