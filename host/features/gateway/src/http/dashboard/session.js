// Who the viewer is: logs in and out, and notices when a login has expired or was revoked.

import { get, isRefusal } from "./api.js";
import { authorization, credential, setCredential } from "./credential.js";
import { poll } from "./tasks.js";

const CHECK_MS = 2000;

/**
 * @typedef {object} Session
 * @property {AbortSignal} signal aborts when the next session begins
 * @property {{identity: string, credential: string, may_list: boolean}} [viewer] the answer of /v1/whoami
 * @property {boolean} [needsLogin] whether the form is shown in place of the pages
 * @property {string} [reason] why there is no viewer
 */

let running = new AbortController();
const changes = new EventTarget();

/** @type {Session} */
export let session = { signal: running.signal };

/** @type {(listener: () => void) => void} */
export const onSession = (listener) => changes.addEventListener("session", listener);

export const isAnonymous = () => session.viewer?.credential === "none";

/** @param {Omit<Session, "signal">} next */
function begin(next) {
  running.abort();
  running = new AbortController();
  session = { ...next, signal: running.signal };
  if (session.needsLogin) setCredential(undefined);
  changes.dispatchEvent(new Event("session"));
}

/** @param {AbortSignal} signal that of the session which is checked */
async function check(signal) {
  try {
    // A balancer may have picked a node that does not know a new user yet, so one refusal does not end a login.
    const viewer = await get("/v1/whoami").catch((error) => (credential && isRefusal(error) ? get("/v1/whoami") : Promise.reject(error)));
    if (signal.aborted || viewer.identity === session.viewer?.identity) return;
    begin({ viewer, needsLogin: viewer.credential === "none" && !viewer.may_list });
  } catch (error) {
    if (signal.aborted) return;
    if (isRefusal(error)) begin({ needsLogin: true, reason: reasonOf(error) });
    // An overloaded node still answers for its status, so the pages are shown.
    else if (!session.viewer && !session.reason) begin({ reason: error.message });
  }
}

/** @type {(refusal: any) => string | undefined} */
function reasonOf({ code, message }) {
  if (code !== "unauthenticated") return message;
  if (!session.viewer || isAnonymous()) return undefined;
  const { identity, credential: kind } = session.viewer;
  return `The login of ${identity} has ended: ${kind === "password" ? "the password was changed, or the user was removed" : message}.`;
}

/** Asks who the viewer is, now and while pages are shown. */
export const startSession = () => poll(CHECK_MS, new AbortController().signal, () => session.needsLogin || check(session.signal));

/** Throws the node's error if it does not accept the credential. @param {import("./credential.js").Credential} typed */
export async function logIn(typed) {
  const { signal } = session;
  const viewer = await get("/v1/whoami", { Authorization: authorization(typed) });
  if (signal.aborted) return;
  setCredential(typed);
  begin({ viewer });
}

/** Forgets the credential, if there is one, and shows the form. */
export const logOut = () => begin({ needsLogin: true, viewer: isAnonymous() ? session.viewer : undefined });

/** Leaves the form without a login. */
export const stayAnonymous = () => begin({ viewer: session.viewer });
