// The login form, and the viewer's name in the header.

import { credential } from "./credential.js";
import { button, code, fill, find, make, quiet } from "./dom.js";
import { isAnonymous, logIn, logOut, session, stayAnonymous } from "./session.js";

/** @type {(text: string, input: HTMLElement, hint: HTMLElement) => HTMLElement} */
const field = (text, input, hint) => make("div.field", {}, make("label", { for: input.id }, text), input, hint);

export function loginForm() {
  const name = make("input", { id: "user", autocomplete: "username", autocapitalize: "none", spellcheck: "false" });
  const secret = make("input", { id: "secret", type: "password", autocomplete: "current-password", required: true });
  const problem = make("div", { role: "alert" }, session.reason && make("p.notice.warn", {}, session.reason));
  const submit = make("button.primary", {}, "Log in");
  const onsubmit = async (event) => {
    event.preventDefault();
    submit.disabled = true;
    fill(problem);
    try {
      await logIn({ name: name.value.trim(), secret: secret.value });
    } catch (error) {
      fill(problem, make("p.notice.bad", {}, error.message));
      secret.focus();
      secret.select();
    } finally {
      submit.disabled = false;
    }
  };
  return make("form.card.rows", { id: "login", onsubmit }, make("h2", {}, "Log in"), problem,
    !isSecureContext && make("p.notice.warn", {}, "This page has no TLS, so others on the network can read your password."),
    field("User", name, quiet("Leave it empty for a token, or for the node's password.")),
    field("Password or token", secret, quiet("A user's password is the secret from ", code("hostctl user add"), ".")),
    make("div.line", {}, submit, session.viewer?.may_list && button("Cancel", stayAnonymous)),
    quiet("You stay logged in until you reload or close this tab."));
}

function viewerLine() {
  const { viewer, needsLogin } = session;
  if (needsLogin || !viewer) return [];
  if (isAnonymous()) return [quiet("not logged in"), button("Log in", logOut, "small")];
  const name = make("b", { title: viewer.identity }, viewer.identity);
  // A page cannot make the browser, or a proxy, forget what it adds to requests.
  return [name, credential ? button("Log out", logOut, "small") : quiet(viewer.credential === "certificate" ? "by certificate" : "by browser or proxy")];
}

export const showViewer = () => fill(find("viewer"), ...viewerLine());
