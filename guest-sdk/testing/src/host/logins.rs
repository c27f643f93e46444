//! The logins that a test's calls have made.

use hostd_machine::{Login, login_has_ended};
use hostd_protocol::logins::{TOKEN_PREFIX, issuer_and_user};
use hostd_protocol::{Outcome, Rejection, show};

use super::{Host, IN_MEMORY};

impl Host {
    /// The tokens that replies have had so far, in their order. Their logins may have ended.
    pub fn tokens(&self) -> Vec<String> {
        self.logins.iter().map(|(token, _)| token.clone()).collect()
    }

    /// Makes the next calls come from the user that has this token. Once its login has ended, they are rejected as
    /// `permission_denied`, where a node answers `unauthenticated`.
    ///
    /// # Errors
    /// No reply has had this token.
    pub fn call_with_token(&mut self, token: &str) -> Result<(), Rejection> {
        let position = self.logins.iter().position(|(known, _)| known == token);
        let is_known = position.is_some_and(|position| self.call_with_login(position + 1));
        is_known.then_some(()).ok_or_else(login_has_ended)
    }

    /// The same for the login with this number, from 1. Returns whether there is one.
    pub(crate) fn call_with_login(&mut self, number: usize) -> bool {
        let Some(login) = self.login(number).cloned() else {
            return false;
        };
        self.call_as(&login.identity);
        self.claims = Some(login.claims);
        true
    }

    pub(crate) fn login(&self, number: usize) -> Option<&Login> {
        Some(&self.logins.get(number.checked_sub(1)?)?.1)
    }

    /// The caller's token, for the argument `login-token` of the plugin under test.
    pub(super) fn own_token(&self) -> Option<&str> {
        issuer_and_user(&self.caller).filter(|(issuer, _)| *issuer == self.plugin)?;
        let mut logins = self.logins.iter();
        let (token, _) = logins.find(|(_, login)| Some(&login.claims) == self.claims.as_ref())?;
        Some(token)
    }

    /// Keeps the new tokens in an outcome.
    pub(super) fn note_tokens(&mut self, outcome: &Outcome) {
        let view = self.view();
        if !view.logins().has_issuer() {
            return;
        }
        for rest in show(outcome).split(TOKEN_PREFIX).skip(1) {
            let digits = rest.split(|it: char| !it.is_ascii_hexdigit()).next();
            let token = [TOKEN_PREFIX, digits.unwrap_or_default()].concat();
            if self.logins.iter().all(|(known, _)| *known != token)
                && let Some(login) = view.logins().find(&token, 0).expect(IN_MEMORY)
            {
                self.logins.push((token, login));
            }
        }
    }

    /// A script's output with the number of each token in its place, so that it does not change with every earlier line.
    pub(crate) fn with_numbered_tokens(&self, mut output: String) -> String {
        for (number, (token, _)) in (1..).zip(&self.logins) {
            output = output.replace(token, &format!("<login {number}>"));
        }
        output
    }
}
