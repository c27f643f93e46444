//! Commands whose plugins declare that they can wait (`waiting-commands` in `wit/world.wit`), such as `take mails 5m WAIT 30s`.

use std::sync::Arc;

use hostd_protocol::{CommandDescription, database};

use super::Wait;
use super::lines::Kind;
use crate::Service;

/// The keyword whose value is the time to wait.
const WAIT: &str = "WAIT";

/// Whether a call of a plugin's command asks to wait, and the command can.
pub(crate) fn may_wait<S: Service>(
    service: &S,
    (plugin, command): (&str, &CommandDescription),
    words: &[Vec<u8>],
) -> bool {
    // Every command is asked this, and few have the word.
    let is_it = |word: &Vec<u8>| word.eq_ignore_ascii_case(WAIT.as_bytes());
    words[1..].iter().any(is_it)
        && command.position_of(WAIT, &words[1..]).is_some()
        && service.can_wait(plugin, &command.name)
}

impl Wait {
    /// How such a call waits; `None` if its time is invalid or zero. `from` has the client and its database.
    pub(crate) fn declared(
        (plugin, command): (&str, &CommandDescription),
        words: &[Vec<u8>],
        (identity, selected): (&Arc<str>, u32),
    ) -> Option<Self> {
        let arguments = &words[1..];
        let position = command.position_of(WAIT, arguments)?;
        let timeout = hostd_schema::parse_duration(str::from_utf8(&arguments[position]).ok()?)?;
        // Calls that differ only in their times stand in one line.
        let mut call = words.to_vec();
        call[0] = format!("{plugin}.{}", command.name).into_bytes();
        call.drain(position..position + 2);
        let kind = Kind::Call(Arc::new((Arc::clone(identity), call)));
        let named = str::from_utf8(&words[0]).ok()?.split_once('.');
        let database = named.and_then(|(plugin, _)| database::split(plugin).1);
        let keys = command.keys(arguments).into_iter();
        (!timeout.is_zero())
            .then(|| Self::new(timeout, (database.unwrap_or(selected), keys), &kind))
    }
}
