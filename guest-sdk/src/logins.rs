//! Logs the plugin's own users in and out. A plugin that uses this is an issuer.

use core::time::Duration;

use crate::bindings::hostd::plugin::logins;
use crate::{Context, View};

impl View {
    /// The user who calls, as [`Context::log_in`] has named it. `None` unless the caller has a login of this plugin.
    pub fn user(&self) -> Option<String> {
        logins::user()
    }
}

impl Context {
    /// Logs a user of this plugin in, and returns the token for the client. [`View::claim`] returns the claims.
    ///
    /// The command traps unless `user` has 1 to 128 visible ASCII characters, as the id of a row does, and the lifetime is from a
    /// second to 400 days.
    pub fn log_in(&self, user: &str, lifetime: Duration, claims: &[(&str, &str)]) -> String {
        let lifetime_ns = u64::try_from(lifetime.as_nanos()).unwrap_or(u64::MAX);
        logins::log_in(user, lifetime_ns, claims)
    }

    /// Ends the caller's login, if it has one of this plugin.
    pub fn log_out(&self) {
        logins::log_out();
    }

    /// Ends all logins of a user, and returns their number.
    pub fn log_out_all(&self, user: &str) -> u32 {
        logins::log_out_all(user, false)
    }

    /// Ends all logins of a user except the caller's own, and returns their number.
    pub fn log_out_others(&self, user: &str) -> u32 {
        logins::log_out_all(user, true)
    }
}
