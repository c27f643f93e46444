/** What both entry points export. */

export type { Client } from "./client.js";
export { type ErrorDetails, HostdError, NotFoundError, OutcomeUnknownError, RejectedError } from "./errors.js";
export type { Live, LiveSnapshot } from "./live.js";
export { type LivePages, livePages, type PagesSnapshot } from "./pages.js";
export type * from "./types.js";
export type { Watch } from "./watch.js";
