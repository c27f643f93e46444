//! The logins that plugins make for their users.

use hostd_protocol::logins::UserLogins;
use hostd_protocol::{CallError, Request};

use crate::Client;

impl Client {
    /// Ends all logins of a plugin's user, and returns their number.
    pub async fn end_logins(&self, plugin: &str, user: &str) -> Result<u64, CallError> {
        let (plugin, user) = (plugin.to_owned(), user.to_owned());
        self.ask_for_count(Request::EndLogins(UserLogins { plugin, user }))
            .await
    }
}
