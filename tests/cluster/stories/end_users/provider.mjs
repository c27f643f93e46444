// An OpenID provider on loopback, at the port of the first argument. Its clients ann and bob stand for users: with the grant
// client_credentials and the resource urn:AUDIENCE:ALGORITHM:SECONDS, each gets a token with its name as the subject.
// POST /rotate replaces all keys.
import { generateKeyPairSync } from "node:crypto";
import { createServer } from "node:http";
import Provider from "oidc-provider";

// Its warnings are about use in production.
console.warn = () => {};

const port = Number(process.argv[2]);

function keys(generation) {
  const jwk = (type, options) => generateKeyPairSync(type, options).privateKey.export({ format: "jwk" });
  const rsa = jwk("rsa", { modulusLength: 2048 });
  const all = {
    ...Object.fromEntries(["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"].map((alg) => [alg, rsa])),
    ES256: jwk("ec", { namedCurve: "P-256" }),
    ES384: jwk("ec", { namedCurve: "P-384" }),
    EdDSA: jwk("ed25519"),
  };
  return Object.entries(all).map(([alg, key]) => ({ ...key, alg, use: "sig", kid: `${alg}-${generation}` }));
}

function provider(generation) {
  const getResourceServerInfo = (_, resource) => {
    const [, audience, alg, seconds] = resource.split(":");
    return { scope: "", audience, accessTokenTTL: Number(seconds), accessTokenFormat: "jwt", jwt: { sign: { alg } } };
  };
  return new Provider(`http://127.0.0.1:${port}`, {
    jwks: { keys: keys(generation) },
    clients: ["ann", "bob"].map((name) => ({
      client_id: name,
      client_secret: "secret",
      token_endpoint_auth_method: "client_secret_post",
      grant_types: ["client_credentials"],
      response_types: [],
    })),
    features: {
      devInteractions: { enabled: false },
      clientCredentials: { enabled: true },
      resourceIndicators: { enabled: true, getResourceServerInfo },
    },
  }).callback();
}

let generation = 1;
let serve = provider(generation);
createServer((request, response) => {
  if (request.url !== "/rotate") return serve(request, response);
  serve = provider(++generation);
  response.end();
}).listen(port, "127.0.0.1");

// The test holds the other end, so this process ends with it.
process.stdin.on("end", () => process.exit()).resume();
