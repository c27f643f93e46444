// The name and the secret that the viewer has typed. They are sent with each request, so any node can answer it.
//
// They stay in this module's memory. An application's pages may have the dashboard's origin: their requests would carry a
// cookie or a stored Basic password, and they could read `localStorage` and the tab's `sessionStorage`.

/** @typedef {{name: string, secret: string}} Credential */

/** @type {Credential | undefined} */
export let credential;

/** @type {(next?: Credential) => void} */
export function setCredential(next) {
  credential = next;
}

/** The value of the header `Authorization`. Only Basic can carry every password. @type {(credential: Credential) => string} */
export function authorization({ name, secret }) {
  if (!name && /^[!-~]+$/.test(secret)) return `Bearer ${secret}`;
  const bytes = new TextEncoder().encode(`${name}:${secret}`);
  return `Basic ${btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""))}`;
}
