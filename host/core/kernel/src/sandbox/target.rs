//! The target of a call between plugins: `plugin.command`.

use hostd_protocol::{Rejection, RejectionCode, database};

/// A command as a plugin names it.
#[derive(Clone, Copy)]
pub struct Named<'a> {
    /// Perhaps with a database.
    pub plugin: &'a str,
    /// The command's name.
    pub command: &'a str,
}

impl<'a> Named<'a> {
    /// Bytes of the longest name: a plugin, a database and a command.
    const BYTES_MAX: usize = 64 + 3 + 1 + 64;

    pub(super) fn parse(target: &'a str) -> Result<Self, Rejection> {
        let parts = target.split_once('.');
        let is_name =
            target.len() <= Self::BYTES_MAX && target.bytes().all(|byte| byte.is_ascii_graphic());
        match parts.filter(|_| is_name) {
            Some((plugin, command)) => Ok(Self { plugin, command }),
            None => Err(Rejection::new(
                RejectionCode::UnknownCommand,
                "a call must name a plugin and its command, such as 'ticket.ticket'",
            )),
        }
    }

    /// Whether it is the command that a schema lists as `plugin.command`.
    pub fn is(&self, listed: &str) -> bool {
        listed.split_once('.').is_some_and(|(plugin, command)| {
            command.eq_ignore_ascii_case(self.command)
                && plugin.eq_ignore_ascii_case(database::split(self.plugin).0)
        })
    }

    /// The rejection of a call that the caller's schema does not list.
    pub fn undeclared(&self, caller: &str) -> Rejection {
        let name = format!("{}.{}", database::split(self.plugin).0, self.command);
        let name = name.to_ascii_lowercase();
        Rejection::new(
            RejectionCode::PermissionDenied,
            format!(
                "'{caller}' does not declare that it calls {name}; add \"{name}\" to the plugin's `calls`"
            ),
        )
    }
}
