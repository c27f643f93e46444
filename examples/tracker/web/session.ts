import { createClient } from "@hostd/client";
import { UserManager } from "oidc-client-ts";
import { TrackerClient } from "./tracker_client.js";

declare const SETTINGS: { issuer: string; servers: string[] };

// The provider sends the browser back here with a code.
const auth = new UserManager({ authority: SETTINGS.issuer, client_id: "tracker", redirect_uri: location.origin });
if (new URLSearchParams(location.search).has("code")) await auth.signinCallback().finally(() => history.replaceState(null, "", "/"));
const user = await auth.getUser();
if (!user || user.expired) await auth.signinRedirect();

export const me = user?.profile.sub;
export const logOut = (): Promise<void> => auth.removeUser().then(() => location.reload());

const token = async (): Promise<string> => (await auth.getUser())?.access_token ?? "";
export const client = createClient({ servers: SETTINGS.servers, token, timeoutMs: 30_000 });
export const tracker = new TrackerClient(client);
