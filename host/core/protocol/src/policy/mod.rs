//! Access rules, and the secrets of users who have no certificate. Every replica has the same.
//!
//! This says what a policy is and how it is written; `machine::policy` decides by it.

mod file;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use thiserror::Error;

pub use file::{RULES_FILE_BYTES_MAX, RulesFileError, read_rules};

use crate::principal::{JWT_PREFIX, WEBHOOK_PREFIX};
use crate::text::{acts_on_text, is_invisible};

/// Size of an identity's name.
pub const IDENTITY_BYTES_MAX: usize = 256;

/// Size of a rule's path.
pub const PATH_BYTES_MAX: usize = 4_096;

/// Rules that a cluster can have.
pub const RULES_MAX: usize = 10_000;

/// Users that a cluster can have.
pub const USERS_MAX: usize = 10_000;

/// Clients whose certificates can be revoked at the same time.
pub const REVOKED_MAX: usize = 10_000;

/// The identity that means everybody who has an identity, except for end users.
pub const EVERYBODY: &str = "*";

/// The name in the certificate that every cluster makes for its operator.
pub const OPERATOR: &str = "admin";

/// What the identity of a plugin that calls another one begins with. Its name follows.
pub const PLUGIN_PREFIX: &str = "plugin:";

/// With a date, the identity of the certificates and users that are older than the cluster's upgrade to version 17, and have no
/// rules of their own. Only that upgrade makes a rule for it.
pub const UPGRADE_PREFIX: &str = "before-upgrade:";

/// In place of a command, the same as the access `read` within one plugin.
pub const READS: &str = "@read";

/// In place of a command, the same as the access `write` within one plugin.
pub const WRITES: &str = "@write";

/// What a rule can have in place of a command, for several.
pub const COMMAND_GROUPS: [&str; 3] = ["*", READS, WRITES];

/// The path that covers every key.
pub const ROOT: &str = "/";

/// In the path of a rule for end users, it stands for the subject of the one who asks.
pub const SUBJECT: &str = "{subject}";

/// As [`SUBJECT`], but without the name of the issuer: `42` for the subject `:blog:42`. From cluster version 15 on.
pub const SUB: &str = "{sub}";

/// All rules and the digests of all secrets. Only what a rule allows is allowed, unless the cluster [is open](Self::is_open).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// What each identity may do.
    pub rules: BTreeMap<String, BTreeSet<Grant>>,
    /// BLAKE3 of each user's secret.
    pub users: BTreeMap<String, [u8; 32]>,
    /// Clients whose certificates were revoked, by name, each with the last second (since the Unix epoch) whose
    /// certificates are refused. Not part of this struct's encoding, which older versions read: the state has it as a row
    /// of its own, and clients ask for it with [`Request::Revoked`](crate::Request::Revoked).
    #[serde(skip)]
    pub revoked: BTreeMap<String, u64>,
    /// For each name of an issuer, the issuers that have had it, oldest first. They have the same users. The name can be
    /// empty. The state has this as a row of its own too.
    #[serde(skip)]
    pub issuers: BTreeMap<String, Vec<String>>,
    /// Whether identities that begin with `jwt:` are end users. Before cluster version 12 they are names like any other.
    /// It is not encoded: a node sets it by the cluster version in force.
    #[serde(skip)]
    pub has_end_users: bool,
    /// Whether certificates and users need a rule in an open cluster, as from cluster version 17 on. It is not encoded either.
    #[serde(skip)]
    pub clients_need_rules: bool,
}

/// Something that an identity may do.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Grant {
    /// Everything, changing the policy included.
    Admin,
    /// See the state of nodes and plugins.
    Observe,
    /// Join the cluster as a node. Nodes need this grant as soon as any identity has it.
    Peer,
    /// Call commands that read, on keys at or below this path.
    Read(String),
    /// Call commands that read or write, on keys at or below this path.
    Write(String),
    /// Call commands, on keys at or below this path.
    Call {
        /// The plugin.
        plugin: String,
        /// The command, or one of [`COMMAND_GROUPS`].
        command: String,
        /// The path.
        path: String,
    },
    /// As [`Grant::Read`], on this one key. Exact grants need cluster version 13. Older programs can neither decode nor
    /// parse them, so none takes one for a path.
    ExactRead(String),
    /// As [`Grant::Write`], on this one key.
    ExactWrite(String),
    /// As [`Grant::Call`], on one key.
    ExactCall {
        /// The plugin.
        plugin: String,
        /// The command, or one of [`COMMAND_GROUPS`].
        command: String,
        /// The key.
        key: String,
    },
}

/// One line of a policy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Rule {
    /// Who: a certificate's common name, a user's name, `node-N`, `jwt:SUBJECT`, `jwt:*`, or [`EVERYBODY`].
    pub identity: String,
    /// What.
    pub grant: Grant,
}

/// A change of the policy. It takes effect as a whole or not at all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PolicyChange {
    /// Adds rules; those that are there already stay.
    Allow(Vec<Rule>),
    /// Takes rules away.
    Revoke(Vec<Rule>),
    /// Gives a user a secret, in place of the one it had.
    PutUser {
        /// The user's name.
        name: String,
        /// BLAKE3 of the secret. The secret itself must be random and long: BLAKE3 does not protect passwords that
        /// people choose.
        secret: [u8; 32],
    },
    /// Takes a user's secret away. Its rules stay.
    RemoveUser {
        /// The user's name.
        name: String,
    },
    /// Revokes all certificates of a client that were issued until now. Under rules 10 and later.
    RevokeCertificates {
        /// The client's name.
        name: String,
    },
    /// Accepts the revoked certificates of a client again. Under rules 10 and later.
    AcceptCertificates {
        /// The client's name.
        name: String,
    },
    /// Records an issuer of end users. A node logs this at its start, with the empty principal.
    AddIssuer {
        /// The issuer's name, which may be empty.
        name: String,
        /// The claim `iss` of its tokens.
        issuer: String,
        /// If the name has an issuer already, the newest one must be among these.
        replaces: Vec<String>,
    },
}

/// Why a rule cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "{0}; rules are IDENTITY admin | observe | peer | [exact] read PATH | [exact] write PATH | [exact] call PLUGIN.COMMAND [PATH]"
)]
pub struct RuleError(String);

impl RuleError {
    /// The text with which a logged rule is rejected. Nodes of all versions must agree on it.
    pub fn to_rejection_text(&self) -> String {
        format!(
            "{}; rules are IDENTITY admin | observe | peer | read PATH | write PATH | call PLUGIN.COMMAND [PATH]",
            self.0
        )
    }
}

/// Whether an identity is that of a certificate or a user which an operator has made.
pub fn is_client(identity: &str) -> bool {
    let prefixes = [JWT_PREFIX, PLUGIN_PREFIX, WEBHOOK_PREFIX, UPGRADE_PREFIX];
    !["", EVERYBODY, OPERATOR, "default"].contains(&identity)
        && !prefixes.iter().any(|prefix| identity.starts_with(prefix))
}

/// Checks the name of an identity that is in the log or in the state. All nodes must agree on it, whatever version they
/// run, so this check stays as it is. A name that is chosen today also has to pass [`check_new_identity`].
pub fn check_identity(name: &str) -> Result<(), String> {
    let long = name.len() > IDENTITY_BYTES_MAX;
    if name.is_empty() || long || name.contains(char::is_whitespace) {
        return Err(format!(
            "{name:?} is no identity: at most {IDENTITY_BYTES_MAX} bytes, no spaces"
        ));
    }
    Ok(())
}

/// Checks the name of an identity that is made: a user, a client's certificate, the subject of a rule. It must look
/// like no other one, and be safe wherever it is shown.
///
/// # Errors
/// One line that says what is wrong with the name.
pub fn check_new_identity(name: &str) -> Result<(), String> {
    check_identity(name)?;
    all_seen(name, is_invisible)
}

/// Names the first character of a text that readers cannot see.
fn all_seen(text: &str, is_unseen: impl Fn(char) -> bool) -> Result<(), String> {
    match text.chars().find(|character| is_unseen(*character)) {
        Some(unseen) => Err(format!(
            "{text:?} has a character that cannot be seen (U+{:04X})",
            u32::from(unseen)
        )),
        None => Ok(()),
    }
}

impl PolicyChange {
    /// Whether it adds or removes an exact rule.
    pub fn has_exact_rules(&self) -> bool {
        let (Self::Allow(rules) | Self::Revoke(rules)) = self else {
            return false;
        };
        rules.iter().any(|rule| rule.grant.is_exact())
    }

    /// Whether it revokes certificates or accepts them again, which older versions do not know.
    pub fn is_about_certificates(&self) -> bool {
        matches!(
            self,
            Self::RevokeCertificates { .. } | Self::AcceptCertificates { .. }
        )
    }
}

impl Policy {
    /// Whether [`OPERATOR`], `default`, plugins and webhooks may do everything. So it is until the first rule, apart from the
    /// rule of the upgrade and from clients' rights to observe. That first rule brings one for an admin with it.
    pub fn is_open(&self) -> bool {
        self.rules.iter().all(|(identity, grants)| {
            identity.starts_with(UPGRADE_PREFIX)
                || (is_client(identity) && grants.iter().all(|it| *it == Grant::Observe))
        })
    }

    /// Whether it has this very rule.
    pub fn has(&self, rule: &Rule) -> bool {
        let grants = self.rules.get(&rule.identity);
        grants.is_some_and(|grants| grants.contains(&rule.grant))
    }

    /// Whether a client's certificate was revoked. `issued` is the second in which it was issued, since the Unix epoch.
    pub fn is_revoked(&self, name: &str, issued: u64) -> bool {
        self.revoked.get(name).is_some_and(|until| issued <= *until)
    }

    /// Every rule, sorted.
    pub fn lines(&self) -> impl Iterator<Item = Rule> {
        self.rules.iter().flat_map(|(identity, grants)| {
            grants.iter().map(|grant| Rule {
                identity: identity.clone(),
                grant: grant.clone(),
            })
        })
    }
}

impl Rule {
    /// A rule of its words: the identity, what it may do, and on what.
    ///
    /// `IDENTITY PATH read` is understood as well as `IDENTITY read PATH`, and so are `r` and `w` for `read` and `write`.
    pub fn from_words(words: &[&str]) -> Result<Self, RuleError> {
        Self::from_full_words(words).or_else(|error| match *words {
            [who, "r", path] | [who, path, "r"] => Self::from_full_words(&[who, "read", path]),
            [who, "w", path] | [who, path, "w"] => Self::from_full_words(&[who, "write", path]),
            _ => Err(error),
        })
    }

    /// Without abbreviations. Nodes of all versions check a logged rule with this, and must get the same result.
    fn from_full_words(words: &[&str]) -> Result<Self, RuleError> {
        let (identity, grant) = match words {
            [identity, grant @ ..] if !grant.is_empty() => (*identity, grant),
            _ => {
                return Err(RuleError(
                    "a rule needs an identity and what it may do".into(),
                ));
            }
        };
        check_identity(identity).map_err(RuleError)?;
        Ok(Self {
            identity: identity.to_owned(),
            grant: Grant::from_words(grant)?,
        })
    }

    /// The exact rule for the key that is this rule's path. `None` if it has no path, or is exact already.
    pub fn to_exact(&self) -> Option<Self> {
        let key = self.grant.path()?;
        Some(Self {
            identity: self.identity.clone(),
            grant: self.grant.clone().only_on(key).ok()?,
        })
    }

    /// A warning if the rule makes many clients admins, or seems to keep an end user to one key, and does not.
    pub fn warning(&self) -> Option<String> {
        if self.identity.starts_with(UPGRADE_PREFIX) {
            return Some(format!(
                "`{self}` makes an admin of every older certificate and user that has no rules of its own; give each its \
                 rules, and revoke this one"
            ));
        }
        if self.grant == Grant::Admin && matches!(self.identity.as_str(), "default" | EVERYBODY) {
            return Some(format!(
                "`{self}` makes an admin of every client that a node lets in without a login or by the password of --auth, \
                 also behind a proxy; give each admin a user (`hostctl user add`) with its own rule, and revoke this one"
            ));
        }
        let is_end_user = self.identity.starts_with(JWT_PREFIX);
        let is_own = |path: &&str| path.ends_with(SUBJECT) || (is_end_user && path.ends_with(SUB));
        let path = self.grant.path().filter(is_own)?;
        // This is the way to read all of a user's rows in a table whose key has several fields.
        if matches!(self.grant, Grant::Read(_)) && path.contains('/') {
            return None;
        }
        let exact = self.to_exact()?;
        let own = path.replace(SUBJECT, "alice").replace(SUB, "alice");
        Some(format!(
            "`{self}` allows alice not only {own}, but also {own}/1, {own}/2 and so on; for one key, allow `{exact}` and \
             revoke this rule"
        ))
    }

    /// Checks that people can read this rule on one line among others. Asked when a rule is added, and not by the
    /// log, so that rules of older versions still load and nodes of different versions agree.
    ///
    /// # Errors
    /// A name or path has a character that cannot be seen, or begins with a quotation mark.
    pub fn check_line(&self) -> Result<(), RuleError> {
        let path = self.grant.path().unwrap_or(ROOT);
        check_new_identity(&self.identity).map_err(RuleError)?;
        all_seen(path, is_unseen_in_path).map_err(RuleError)?;
        for part in [self.identity.as_str(), path] {
            if part.starts_with(['"', '\'', '“', '”', '„', '‘', '’', '«', '»']) {
                return Err(RuleError(format!("{part:?} begins with a quotation mark")));
            }
        }
        Ok(())
    }
}

/// Paths are beginnings of keys, which clients choose freely. So they may have joiners and variation selectors, but nothing
/// that breaks the line, and no space that looks like the usual one.
fn is_unseen_in_path(character: char) -> bool {
    acts_on_text(character)
        || matches!(
            character,
            '\u{a0}' | '\u{2000}'..='\u{200a}' | '\u{202f}' | '\u{205f}'
        )
}

impl Grant {
    /// Its path, or the key of an exact grant.
    pub fn path(&self) -> Option<&str> {
        match self {
            Self::Read(path) | Self::Write(path) | Self::Call { path, .. } => Some(path),
            Self::ExactRead(key) | Self::ExactWrite(key) | Self::ExactCall { key, .. } => Some(key),
            Self::Admin | Self::Observe | Self::Peer => None,
        }
    }

    /// The same grant with a subject in the place of each [`SUBJECT`].
    #[must_use]
    pub fn with_subject(&self, subject: &str) -> Self {
        self.with_path(|path| path.replace(SUBJECT, subject))
    }

    /// As [`Self::with_subject`], and also fills each [`SUB`]. A placeholder inside the subject stays as it is.
    #[must_use]
    pub fn with_subject_and_sub(&self, subject: &str) -> Self {
        let (_, sub) = crate::principal::split_subject(subject);
        self.with_path(|path| {
            let parts = path.split(SUBJECT).map(|part| part.replace(SUB, sub));
            parts.collect::<Vec<_>>().join(subject)
        })
    }

    fn with_path(&self, change: impl Fn(&str) -> String) -> Self {
        let mut grant = self.clone();
        match &mut grant {
            Self::Read(path)
            | Self::Write(path)
            | Self::Call { path, .. }
            | Self::ExactRead(path)
            | Self::ExactWrite(path)
            | Self::ExactCall { key: path, .. } => *path = change(path),
            Self::Admin | Self::Observe | Self::Peer => {}
        }
        grant
    }

    /// The plugin and the command of a grant for calls.
    pub fn command(&self) -> Option<(&str, &str)> {
        match self {
            Self::Call {
                plugin, command, ..
            }
            | Self::ExactCall {
                plugin, command, ..
            } => Some((plugin, command)),
            _ => None,
        }
    }

    /// Whether it is for one key, and not for the keys below it.
    pub fn is_exact(&self) -> bool {
        matches!(
            self,
            Self::ExactRead(_) | Self::ExactWrite(_) | Self::ExactCall { .. }
        )
    }

    fn from_words(words: &[&str]) -> Result<Self, RuleError> {
        Ok(match words {
            ["admin"] => Self::Admin,
            ["observe"] => Self::Observe,
            ["peer"] => Self::Peer,
            ["read", path] | [path, "read"] => Self::Read(clean(path)?),
            ["write", path] | [path, "write"] => Self::Write(clean(path)?),
            ["call", command] => Self::call(command, ROOT)?,
            ["call", command, path] => Self::call(command, path)?,
            // After the others, because `exact read` is a rule for the path `exact`.
            ["exact", "read" | "r", key] => Self::Read(ROOT.into()).only_on(key)?,
            ["exact", "write" | "w", key] => Self::Write(ROOT.into()).only_on(key)?,
            ["exact", "call", command, key] => Self::call(command, ROOT)?.only_on(key)?,
            ["exact", ..] => return Err(not_exact()),
            _ => return Err(RuleError(format!("'{}' is no rule", words.join(" ")))),
        })
    }

    /// The exact grant with the same access. A slash at the end of the key is a part of it.
    fn only_on(self, key: &str) -> Result<Self, RuleError> {
        // A command without keys is checked as one with the key `/`.
        if key.is_empty() || key.len() > PATH_BYTES_MAX || key == ROOT || key.trim() != key {
            return Err(RuleError(format!(
                "the key of an exact rule has 1 to {PATH_BYTES_MAX} bytes, no space at either end, and is not {ROOT}"
            )));
        }
        let key = key.to_owned();
        match self {
            Self::Read(_) => Ok(Self::ExactRead(key)),
            Self::Write(_) => Ok(Self::ExactWrite(key)),
            Self::Call {
                plugin, command, ..
            } => Ok(Self::ExactCall {
                plugin,
                command,
                key,
            }),
            _ => Err(not_exact()),
        }
    }

    fn call(command: &str, path: &str) -> Result<Self, RuleError> {
        let Some((plugin, name)) = command
            .split_once('.')
            .filter(|(plugin, name)| !plugin.is_empty() && !name.is_empty())
        else {
            return Err(RuleError(format!(
                "'{command}' is not PLUGIN.COMMAND, such as kv.get or kv.*"
            )));
        };
        if command.len() > IDENTITY_BYTES_MAX {
            return Err(RuleError("the command's name is too long".into()));
        }
        Ok(Self::Call {
            plugin: plugin.to_ascii_lowercase(),
            command: name.to_ascii_lowercase(),
            path: clean(path)?,
        })
    }
}

fn not_exact() -> RuleError {
    RuleError("'exact' stands before read, write or call, and needs a key as the PATH".into())
}

/// A path without slashes and spaces at its end. The root stays.
fn clean(path: &str) -> Result<String, RuleError> {
    let path = path.trim_start();
    if path.is_empty() || path.len() > PATH_BYTES_MAX {
        return Err(RuleError(format!(
            "a path has 1 to {PATH_BYTES_MAX} bytes; {ROOT} is everything"
        )));
    }
    let trimmed = path.trim_end_matches(|end: char| end == '/' || end.is_whitespace());
    Ok(if trimmed.is_empty() { ROOT } else { trimmed }.to_owned())
}

impl FromStr for Rule {
    type Err = RuleError;

    /// Of one line. A path may contain spaces.
    fn from_str(line: &str) -> Result<Self, RuleError> {
        let line = line.trim();
        let mut words: Vec<&str> = line.split_whitespace().collect();
        let before_path = match words[..] {
            [_, "read" | "write", ..] => 2,
            [_, "call", ..] | [_, "exact", "read" | "write", ..] => 3,
            [_, "exact", "call", ..] => 4,
            _ => return Self::from_full_words(&words),
        };
        if words.len() > before_path + 1 {
            let path = words[before_path];
            // The words are pieces of the line, so this is where the path begins in it.
            let at = path.as_ptr() as usize - line.as_ptr() as usize;
            words.truncate(before_path);
            words.push(&line[at..]);
        }
        Self::from_full_words(&words)
    }
}

/// All nodes compare a new rule with what is read back from this text, so its form stays as it is. Files have
/// [`Rule::to_line`].
impl fmt::Display for Rule {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.identity, self.grant)
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Admin => formatter.write_str("admin"),
            Self::Observe => formatter.write_str("observe"),
            Self::Peer => formatter.write_str("peer"),
            Self::Read(path) => write!(formatter, "read {path}"),
            Self::Write(path) => write!(formatter, "write {path}"),
            Self::Call {
                plugin,
                command,
                path,
            } => write!(formatter, "call {plugin}.{command} {path}"),
            Self::ExactRead(key) => write!(formatter, "exact read {key}"),
            Self::ExactWrite(key) => write!(formatter, "exact write {key}"),
            Self::ExactCall {
                plugin,
                command,
                key,
            } => write!(formatter, "exact call {plugin}.{command} {key}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_is_read_as_it_is_shown() {
        for line in [
            "admin admin",
            "ops observe",
            "node-4 peer",
            "* read /",
            "alice read /foo",
            "alice write /foo bar",
            "alice call kv.get /prefix",
            "alice call kv.* /a b  c",
            "alice exact read write",
            "alice exact write a b/",
            "alice exact call kv.get a  b",
        ] {
            let rule: Rule = line.parse().unwrap();
            assert_eq!(rule.to_string(), line);
        }
    }

    #[test]
    fn the_word_exact_in_a_path_is_plain_text() {
        for (line, path) in [
            ("alice exact read", "exact"),
            ("alice read exact a", "exact a"),
            ("exact call kv.get a exact", "a exact"),
        ] {
            let grant = line.parse::<Rule>().unwrap().grant;
            assert_eq!((grant.path(), grant.is_exact()), (Some(path), false));
        }
    }

    #[test]
    fn a_rule_that_only_seems_to_be_for_one_key_has_a_warning() {
        let warning = |grant: &str| format!("jwt:* {grant}").parse::<Rule>().unwrap().warning();
        for grant in [
            "call shop.hold {subject}",
            "write u/{subject}",
            "read {subject}",
        ] {
            let exact = format!("exact {grant}");
            assert!(warning(grant).unwrap().contains(&exact), "{grant}");
            assert_eq!(warning(&exact), None);
        }
        for grant in [
            "call shop.hold",
            "read orders/{subject}",
            "write {subject}/files",
        ] {
            assert_eq!(warning(grant), None);
        }
    }

    #[test]
    fn older_versions_read_a_policy_with_revoked_certificates() {
        let mut policy = Policy::default();
        let before = crate::codec::encode(&policy);
        policy.revoked.insert("alice".into(), 1);
        assert_eq!(crate::codec::encode(&policy), before);
        assert_eq!(crate::codec::decode(&before), Ok(Policy::default()));
    }

    #[test]
    fn rules_may_be_written_otherwise() {
        let same = |one: &str, other: &str| {
            assert_eq!(one.parse::<Rule>(), other.parse::<Rule>(), "{one}");
            assert!(one.parse::<Rule>().is_ok(), "{one}");
        };
        same("alice /foo read", "alice read /foo");
        same("  alice   write  /foo/// ", "alice write /foo");
        same("alice read ///", "alice read /");
        same("alice read /app /", "alice read /app");
        same("bob call KV.Get", "bob call kv.get /");
    }

    #[test]
    fn a_new_identity_looks_like_no_other_and_is_safe_to_show() {
        for name in ["alice", "größe", "node-4", "a.b@c", "*"] {
            assert_eq!(check_new_identity(name), Ok(()), "{name}");
        }
        for unseen in [
            '\u{1b}', '\u{7f}', '\u{9b}', '\u{200d}', '\u{202e}', '\u{3164}', '\u{feff}',
        ] {
            let name = format!("al{unseen}ice");
            let reason = format!(
                "has a character that cannot be seen (U+{:04X})",
                u32::from(unseen)
            );
            assert!(
                check_new_identity(&name).unwrap_err().ends_with(&reason),
                "{name:?}"
            );
            // Nodes go on applying it, as they did before.
            assert_eq!(check_identity(&name), Ok(()), "{name:?}");
        }
        assert!(check_new_identity("a b").is_err());
    }

    #[test]
    fn a_rule_with_a_line_break_is_not_added_but_still_read() {
        let rule = Rule::from_words(&["ann", "read", "/p\nbob admin"]).unwrap();
        let refused = rule.check_line().unwrap_err().to_string();
        assert!(refused.contains("cannot be seen (U+000A)"), "{refused}");
        let joined: Rule = "ann read /\u{645}\u{6cc}\u{200c}\u{62e}".parse().unwrap();
        joined.check_line().unwrap();
    }

    #[test]
    fn the_rejection_of_a_rule_keeps_its_released_text() {
        let error = "ann fly".parse::<Rule>().unwrap_err();
        assert_eq!(
            error.to_rejection_text(),
            "'fly' is no rule; rules are IDENTITY admin | observe | peer | read PATH | write PATH | call PLUGIN.COMMAND [PATH]"
        );
    }

    #[test]
    fn invalid_rules_are_refused() {
        for line in [
            "",
            "alice",
            "alice fly",
            "alice read",
            "alice call get",
            "alice call .get",
            "alice call kv.",
            "alice peer /foo",
            "alice admin now",
            "alice exact admin",
            "alice exact read /",
            "alice exact call kv.get",
        ] {
            assert!(line.parse::<Rule>().is_err(), "{line:?}");
        }
        assert!(Rule::from_words(&["al ice", "admin"]).is_err());
        assert!(Rule::from_words(&["a", "read", &"x".repeat(5_000)]).is_err());
    }
}
