//! The words of a refusal. People paste its advice, so the rule in it allows no more than was refused, to nobody else.
//!
//! Sessions keep these words and plugins see them, so they change only with a cluster version.

use std::fmt::Write as _;

use hostd_protocol::ROOT;
use hostd_protocol::cause::NotAllowed;
use hostd_protocol::text::one_line;

use super::alphanumeric::is_alphanumeric;
use super::{Action, EVERY_END_USER, EVERY_PLUGIN, JWT_PREFIX, SUBJECT, covers};

/// The identity that all clients share that have no name of their own.
const ANONYMOUS: &str = "default";

/// An action that no rule allows.
pub(super) struct Refusal<'a> {
    pub(super) identity: &'a str,
    pub(super) is_end_user: bool,
    pub(super) action: Action<'a>,
    /// The first key of a call that no rule allows; `/` for a call without keys.
    pub(super) refused_key: &'a [u8],
}

impl Refusal<'_> {
    /// What was refused, and what to do.
    pub(super) fn message(&self) -> String {
        let advice = self.advice();
        let advice = advice
            .as_deref()
            .unwrap_or("to choose a rule for it, see `hostctl policy --help`");
        format!("{}; {advice}", self.fact())
    }

    fn fact(&self) -> String {
        // A certificate of another CA may have any name.
        let name = one_line(self.identity);
        let what = match self.action {
            Action::Enter if self.is_end_user => {
                return format!("no rule of this cluster is for the end user '{name}'");
            }
            Action::Enter => return format!("no rule of this cluster names '{name}'"),
            Action::Join(node) => {
                return format!("no rule allows node {node} to join this cluster");
            }
            Action::Observe => "see the state of the cluster".to_owned(),
            Action::Administer => "administer the cluster".to_owned(),
            Action::Call {
                plugin, command, ..
            } => format!(
                "call {plugin}.{} on {}",
                command.name,
                shown(self.refused_key)
            ),
            Action::See { key } => format!("see whether {} changes", shown(key)),
            Action::ReadRow { key, .. } => format!("read the row {}", shown(key)),
            Action::Watch { plugin, prefix } => {
                let plugin = if plugin == EVERY_PLUGIN {
                    "every plugin"
                } else {
                    plugin
                };
                match prefix {
                    [] => format!("watch {plugin}"),
                    prefix => format!("watch {plugin} below {}", shown(prefix)),
                }
            }
        };
        let (identity, action) = (&*name, &*what);
        NotAllowed { identity, action }.to_string()
    }

    /// `None` if no rule that can be typed is narrow enough.
    fn advice(&self) -> Option<String> {
        let rule = match self.action {
            Action::Enter if self.identity == ANONYMOUS => return Some("log in as a user".into()),
            Action::Enter => {
                return Some("an admin can add one: hostctl policy allow --help".into());
            }
            Action::Administer => return Some("log in as an admin, or ask one to do it".into()),
            Action::Observe => "observe".to_owned(),
            Action::Join(_) => "peer".to_owned(),
            Action::Call {
                plugin,
                command,
                keys: [],
            } => format!("call {plugin}.{} {ROOT}", command.name),
            Action::Call {
                plugin, command, ..
            } => format!(
                "exact call {plugin}.{} {}",
                command.name,
                literal(self.refused_key)?
            ),
            Action::See { key } | Action::ReadRow { key, .. } => {
                format!("exact read {}", literal(key)?)
            }
            Action::Watch { prefix: [], .. } => {
                return Some(
                    "name a prefix that a rule allows, such as PATH/ for 'read PATH'".into(),
                );
            }
            Action::Watch {
                prefix: [path @ .., b'/'],
                ..
            } => format!("read {}", literal(path)?),
            Action::Watch { prefix, .. } => {
                let key = literal(prefix)?;
                let one = self.allow("this one key", &format!("exact read {key}"));
                return Some(format!(
                    "{one}; or watch {key}/, for which 'read {key}' is enough"
                ));
            }
        };
        Some(self.allow("it", &rule))
    }

    fn allow(&self, what: &str, rule: &str) -> String {
        if self.identity == ANONYMOUS {
            return format!(
                "log in as a user, for whom an admin can allow {what}: hostctl policy allow USER {rule}"
            );
        }
        let who = self.identity_word();
        format!("an admin can allow {what}: hostctl policy allow {who} {rule}")
    }

    /// The identity for a shell, or a placeholder. An issuer may let users choose their subjects.
    fn identity_word(&self) -> String {
        match typed(self.identity.as_bytes()) {
            Some(word) if word == self.identity && !word.contains('*') => quoted(word),
            _ if self.is_end_user => format!("{JWT_PREFIX}SUBJECT"),
            _ => "IDENTITY".to_owned(),
        }
    }

    /// The words of cluster versions without exact rules.
    pub(super) fn message_with_paths(&self) -> String {
        let path_to = |key: &[u8]| quoted(narrowest(key, |path| covers(path, key)));
        let fact = self.fact();
        let rule = match self.action {
            Action::Enter if self.is_end_user => {
                return format!(
                    "{fact}; an admin can add one for all end users: hostctl policy allow '{EVERY_END_USER}' call PLUGIN.COMMAND"
                );
            }
            Action::Enter => {
                return format!("{fact}; an admin can add one: hostctl policy allow --help");
            }
            Action::Administer => "admin".to_owned(),
            Action::Call {
                plugin, command, ..
            } => format!(
                "call {plugin}.{} {}",
                command.name,
                path_to(self.refused_key)
            ),
            Action::See { key } => format!("read {}", path_to(key)),
            // No outcome has these.
            Action::Observe | Action::Join(_) | Action::ReadRow { .. } | Action::Watch { .. } => {
                return self.message();
            }
        };
        let who = if self.is_end_user {
            self.identity_word()
        } else {
            one_line(self.identity).into_owned()
        };
        format!("{fact}; an admin can allow it: hostctl policy allow {who} {rule}")
    }
}

/// A key for a shell, if a rule would take it as it is.
fn literal(key: &[u8]) -> Option<String> {
    let text = typed(key).filter(|text| text.len() == key.len() && !text.contains(SUBJECT));
    text.map(quoted)
}

/// Bytes of a client's key that a refusal shows, so that it is short even if the key is long.
const SHOWN_BYTES_MAX: usize = 128;

/// A key for people.
pub(super) fn shown(key: &[u8]) -> String {
    let mut end = key.len().min(SHOWN_BYTES_MAX);
    let cut = end < key.len();
    // Not within a character, which has four bytes at most.
    for _ in 0..3 {
        if cut && key[end] & 0xc0 == 0x80 {
            end -= 1;
        }
    }
    let mut text = one_line(&String::from_utf8_lossy(&key[..end])).into_owned();
    if cut {
        let _ = write!(text, "… ({} bytes)", key.len());
    }
    text
}

/// The longest path of those that lead to a key that does; everything, where no other can be typed.
fn narrowest(key: &[u8], does: impl Fn(&str) -> bool) -> &str {
    let slashes = (0..key.len().min(SHOWN_BYTES_MAX)).filter(|at| key[*at] == b'/');
    let ends = [key.len()].into_iter().chain(slashes.rev());
    ends.filter_map(|end| typed(&key[..end]))
        .find(|path| does(path))
        .unwrap_or(ROOT)
}

/// The path of a rule for these bytes, if it does not cover everything and can be typed in a command.
fn typed(path: &[u8]) -> Option<&str> {
    if path.len() > SHOWN_BYTES_MAX {
        return None;
    }
    let path = std::str::from_utf8(path).ok()?.trim_end_matches('/');
    let odd = |of: char| of.is_control() || of == '\'';
    let plain = !path.is_empty() && path.trim() == path && !path.starts_with('-');
    (plain && !path.contains(odd)).then_some(path)
}

/// A path for a shell.
pub(super) fn quoted(path: &str) -> String {
    let bare = |of: char| is_alphanumeric(of) || "/.:_-@%+=,".contains(of);
    if path.chars().all(bare) {
        path.to_owned()
    } else {
        format!("'{path}'")
    }
}
