/** WebSockets in Node.js, by the package `ws`. They never keep the process alive. */

import type { Socket } from "node:net";
import type { ConnectionOptions, TLSSocket } from "node:tls";

import WebSocket from "ws";

import { unreachable } from "../connection.js";
import { failure, type HostdError } from "../errors.js";
import type { Dial } from "../settings.js";

/** The changes of one command have up to 40 MiB, which grow up to six times in JSON. */
const MESSAGE_BYTES_MAX = 256 * 1024 * 1024;

/** The TLS alerts by which a server refuses the client's certificate. */
const CERTIFICATE_ALERT = /alert ([a-z ]*certificate[a-z ]*|unknown ca|access denied|decrypt error)/;

const REFUSED_HANDSHAKES = new Map([
  [401, ["unauthenticated", "it needs a login; give a certificate, a secret or a password"]],
  [403, ["permission_denied", "it refuses this client; log in, or use its IP address or advertised name"]],
  [404, ["unsupported", "it has no /v1/socket; check the address, or upgrade hostd"]],
]);

export function dialer(tls: ConnectionOptions): Dial {
  return (url, events) => {
    let transport: Socket | undefined;
    const socket = new WebSocket(url, {
      ...(tls as WebSocket.ClientOptions),
      maxPayload: MESSAGE_BYTES_MAX,
      perMessageDeflate: false,
      finishRequest(request) {
        request.once("socket", (assigned) => (transport = assigned.unref()));
        request.end();
      },
    });
    socket.on("open", () => {
      transport?.on("data", events.progressed);
      events.opened();
    });
    socket.on("message", (data) => events.received(data.toString()));
    socket.on("unexpected-response", (_, { statusCode = 0 }) => events.closed(ofStatus(url, statusCode)));
    socket.on("error", (error) => events.closed(ofError(url, error, transport)));
    socket.on("close", (_, reason) =>
      events.closed(unreachable(url, reason.toString() || "the connection was closed")),
    );
    return {
      send: (text) => socket.send(text),
      close() {
        // A silent node would never answer the closing frame.
        if (socket.readyState === WebSocket.OPEN) socket.close(1000);
        socket.terminate();
      },
    };
  };
}

function ofStatus(url: URL, status: number): HostdError {
  const [code = "unreachable", why = `it answers with HTTP status ${status}`] = REFUSED_HANDSHAKES.get(status) ?? [];
  return failure(code, `${url.host}: ${why}`);
}

function ofError(url: URL, error: NodeJS.ErrnoException, transport: Socket | undefined): HostdError {
  const refused = (why: string) => failure("unauthenticated", `${url.host}: ${why}`, error);
  if ((transport as TLSSocket | undefined)?.authorizationError) {
    return refused(`its certificate is not trusted (${error.message}); check pki or ca`);
  }
  const alert = CERTIFICATE_ALERT.exec(error.message);
  if (alert) return refused(`it refuses this client's certificate (${alert[1]}); check pki and identity`);
  return unreachable(url, error.message.trim() || (error.code ?? "no connection"));
}
