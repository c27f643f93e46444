import "./native";

import assert from "node:assert/strict";
import node from "node:crypto";
import { test } from "node:test";
import { inspect } from "node:util";

import module from "../src/crypto/node";

const own = module as unknown as typeof node;
const bytes = Uint8Array.from({ length: 200 }, (_, at) => at);
const HMAC = { name: "hmac", hash: { name: "sha-384" } };

/** Both give the same value, or an error with the same name. */
async function agree(run: (crypto: typeof node) => unknown): Promise<void> {
  const outcome = (crypto: typeof node) =>
    Promise.resolve(crypto)
      .then(run)
      .catch((error: Error) => error.name);
  assert.deepEqual(await outcome(own), await outcome(node), String(run));
}

test("hashes and HMACs are those of Node.js", async () => {
  const inputs = [
    "",
    "é😀\ud800",
    bytes.subarray(3),
    new Uint16Array(bytes.buffer, 2, 5),
    new DataView(bytes.buffer, 9),
    5 as never,
  ];
  for (const name of ["md5", "SHA1", "sha224", "sha-256", "RSA-SHA384", "sha2-512"]) {
    for (const data of inputs) {
      await agree((crypto) => crypto.createHash(name).update(data).copy().update("ff", "hex").digest());
      await agree((crypto) => crypto.createHmac(name, data).update(data).digest("base64url"));
      await agree((crypto) => crypto.hash(name, data));
    }
  }
  await agree((crypto) => {
    const reused = bytes.slice();
    return crypto.createHmac("md5", reused).update(reused).update(reused.fill(0)).digest();
  });
  const twice = (hash: node.Hash | node.Hmac) => [hash.digest("hex"), hash.digest("hex")];
  await agree((crypto) => twice(crypto.createHash("md5")));
  await agree((crypto) => twice(crypto.createHmac("md5", "ff", { encoding: "hex" })));
  await agree((crypto) => crypto.timingSafeEqual(bytes, bytes.subarray(1)));
  await agree((crypto) => crypto.timingSafeEqual("a" as never, "b" as never));
});

test("crypto.subtle answers and refuses as that of Node.js", async () => {
  for (const name of ["SHA-1", "sha-256", "SHA-512", "MD5", "SHA256"])
    await agree(({ subtle }) => subtle.digest(name, bytes));
  await agree(({ subtle }) => subtle.digest("SHA-1", "text" as never));
  await agree(({ subtle }) => subtle.importKey("raw", new Uint8Array(), HMAC, false, ["sign"]));
  await agree(({ subtle }) => subtle.importKey("raw", bytes, { ...HMAC, length: 0 }, false, ["sign"]));
  for (const usages of [[], ["encrypt"], ["sign"], ["verify"], ["sign", "verify"]] as const) {
    await agree(async ({ subtle }) => {
      const key = await subtle.importKey("raw", bytes.subarray(7), HMAC, false, [...usages]);
      const signature = await subtle.sign("HMAC", key, bytes);
      const checks = [signature, signature.slice(0, 16)].map((part) => subtle.verify(HMAC, key, part, bytes));
      return [{ ...key.algorithm }, key.usages, String(key), signature, await Promise.all(checks)];
    });
  }
});

test("what a plugin lacks fails by name, and no key is printed", async () => {
  assert.throws(() => own.createSign("sha256"), /no crypto\.createSign/);
  assert.throws(() => own.createHash("sha512-256"), /no hash 'sha512-256'/);
  assert.throws(() => own.subtle.generateKey(HMAC, false, []), /no crypto\.subtle\.generateKey/);
  await assert.rejects(own.subtle.importKey("raw", bytes, "PBKDF2", false, []), /no PBKDF2/);
  const key = await own.subtle.importKey("raw", bytes, HMAC, false, ["sign"]);
  assert.doesNotMatch(inspect([key, own.createHmac("md5", bytes)]), /Uint8Array/);
});
