/** Notices that a site has another deploy than the one that this page has loaded. It must not know connections. */

import { Listeners } from "./listeners.js";

/** The first deploy that was seen at each URL. It outlasts a client, because a page makes a new one at each login. */
const loaded = new Map<string, string>();

export class Deploy {
  readonly listeners = new Listeners();
  isOutdated = false;

  /** Takes what a node has said of its deploy. On a node's own origin, it says nothing. */
  see(url: URL, deploy: string | undefined): void {
    if (deploy === undefined) return;
    if (!loaded.has(url.href)) loaded.set(url.href, deploy);
    const isOutdated = deploy !== loaded.get(url.href);
    if (isOutdated === this.isOutdated) return;
    this.isOutdated = isOutdated;
    this.listeners.notify();
  }
}
