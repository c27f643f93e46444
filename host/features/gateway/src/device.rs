//! The device cookie, by which a browser shows that it has known an account's password before. The wrong passwords of others
//! then do not delay it, even if they have its address (OWASP, "Slow Down Online Guessing Attacks with Device Cookies").
//!
//! It must not know how a token is made or verified.

use std::fmt;

use parking_lot::Mutex;

/// The device cookie of one request.
pub struct Device {
    sent: Option<String>,
    earned: Mutex<Option<Earned>>,
}

struct Earned {
    token: String,
    is_new_password: bool,
}

impl Device {
    pub(crate) fn new(sent: Option<&[u8]>) -> Self {
        Self {
            sent: sent.map(|it| String::from_utf8_lossy(it).into_owned()),
            earned: Mutex::default(),
        }
    }

    /// The token that the browser has sent.
    pub fn sent(&self) -> Option<&str> {
        self.sent.as_deref()
    }

    /// Notes the token for a password of the call. That of a new password takes precedence over that of a right attempt.
    pub fn earn(&self, token: String, is_new_password: bool) {
        let mut earned = self.earned.lock();
        if is_new_password || earned.is_none() {
            *earned = Some(Earned {
                token,
                is_new_password,
            });
        }
    }

    /// The token for the answer to a call that has succeeded. Without a login, that of an attempt could reveal a verdict that
    /// the command keeps to itself.
    pub(crate) fn earned(&self, has_logged_in: bool) -> Option<String> {
        let earned = self.earned.lock().take()?;
        (has_logged_in || earned.is_new_password).then_some(earned.token)
    }
}

impl fmt::Debug for Device {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Device(..)")
    }
}
