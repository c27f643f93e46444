//! Calls the plugin kv.
//!
//! A write is one call, mostly of a script. It takes effect completely or not at all, and the client's session makes it take effect
//! once, also if the leader is lost.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::try_join_all;
use hostd_client::{CallError, CallOptions, Client, Limits, RejectionCode, Reply};
use hostd_protocol::database;
use hostd_protocol::text;

use super::replies;
use super::report::{Outcome, Trouble};
use super::value::{Command, Element, Kind, Life, Weight, Word};
use crate::DataError;

const PLUGIN: &str = "kv";
const SCRIPT: &str = include_str!("write.lua");

/// Bytes that kv stores in front of a key: without a deadline, and with one.
const KEY_HEAD_BYTES: usize = 1;
const EXPIRING_KEY_HEAD_BYTES: usize = 9;

/// The beginning of the names under which large keys are built.
const UNFINISHED_PREFIX: &str = "hostctl-import:";

/// How long an import that ends early tries to remove unfinished keys.
const REMOVE_WITHIN: Duration = Duration::from_secs(3);

/// What a write does to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// It writes the key only if it does not exist.
    Keep,
    /// It removes the key first.
    Replace,
    /// It writes the key only if it exists.
    Extend,
}

impl Mode {
    /// The outcome of a write; `None` if it has kept the key that existed.
    pub(super) fn outcome(self, existed: bool) -> Option<Outcome> {
        match (existed, self) {
            (false, _) => Some(Outcome::Copied),
            (true, Self::Replace) => Some(Outcome::Replaced),
            (true, _) => None,
        }
    }

    /// Its name in scripts.
    pub(super) fn word(self) -> &'static [u8] {
        match self {
            Self::Keep => b"keep",
            Self::Replace => b"replace",
            Self::Extend => b"extend",
        }
    }
}

/// The commands for one key.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) key: Word,
    pub(super) commands: Vec<Command>,
    /// The deadline that the key gets after the commands.
    pub(super) life: Life,
}

impl Write {
    pub(super) fn weight(&self) -> Weight {
        // The script looks for the key and sets its deadline, and each of its commands names it.
        let own = Weight {
            words: 4,
            bytes: self.key.len() * (self.commands.len() + 2),
        };
        self.commands
            .iter()
            .map(Command::weight)
            .fold(own, Weight::and)
    }
}

/// The plugin kv of a cluster.
pub(super) struct Kv {
    client: Client,
    timeout: Duration,
    /// The database that calls are for.
    database: Cell<u32>,
    key_bytes_max: usize,
    value_bytes_max: usize,
    unfinished: RefCell<BTreeSet<Word>>,
}

impl Kv {
    /// Checks that the cluster has the plugin, and learns its limits. `timeout` is the deadline of each call.
    pub(super) async fn new(client: Client, timeout: Duration) -> Result<Self, DataError> {
        let plugins = client.commands().await?;
        let plugin = plugins.iter().find(|plugin| plugin.name == PLUGIN);
        if !plugin.is_some_and(|kv| kv.commands.iter().any(|it| it.name == "eval")) {
            return Err(DataError::Failed(
                "the cluster needs the plugin kv, in a version with scripts: see `hostctl plugin list`".to_owned(),
            ));
        }
        let (plugins, limits) = match client.plugins().await {
            // kv itself refuses what is too large, so the limits need not be the true ones.
            Err(error) if error.code() == "permission_denied" => (Vec::new(), Limits::default()),
            answer => answer?,
        };
        let own = plugins.into_iter().find(|plugin| plugin.name == PLUGIN);
        let own = own.map(|plugin| plugin.limits).unwrap_or_default();
        let limit = |name: &str, of_cluster: u64| {
            let own = own.iter().find(|(own, _)| own == name);
            own.map_or(of_cluster, |(_, value)| *value) as usize
        };
        Ok(Self {
            client,
            timeout,
            database: Cell::new(0),
            key_bytes_max: limit("key_bytes_max", limits.key_bytes_max),
            value_bytes_max: limit("value_bytes_max", limits.value_bytes_max),
            unfinished: RefCell::default(),
        })
    }

    /// Makes the next calls in a database. Returns whether kv has it.
    pub(super) async fn select(&self, number: u32) -> Result<bool, DataError> {
        self.database.set(number);
        if number == 0 {
            return Ok(true);
        }
        let options = self.options();
        match self
            .client
            .call_with("dbsize", &[] as &[&[u8]], &options)
            .await
        {
            Err(error) if matches!(error.code(), "invalid_argument" | "unknown_command") => {
                Ok(false)
            }
            answer => Ok(answer.map(|_| true)?),
        }
    }

    fn options(&self) -> CallOptions {
        CallOptions {
            plugin: Some(database::name(PLUGIN, self.database.get())),
            timeout: Some(self.timeout),
            ..CallOptions::default()
        }
    }

    /// Calls a command. If kv refuses it because of its content, the key is left out; any other error ends the import.
    pub(super) async fn call(&self, command: &str, words: &[&[u8]]) -> Result<Reply, Trouble> {
        let answer = self.client.call_with(command, words, &self.options()).await;
        answer.map_err(|error| {
            if is_about_content(&error) {
                Trouble::because(format!(
                    "kv answered: {}",
                    text::shortened(error.message(), 300)
                ))
            } else {
                Trouble::Stop(error.into())
            }
        })
    }

    /// Calls a command whose reply is a number.
    pub(super) async fn number(&self, command: &str, words: &[&[u8]]) -> Result<i64, Trouble> {
        replies::integer(&self.call(command, words).await?).ok_or_else(Trouble::unexpected)
    }

    /// Whether each of the keys exists.
    pub(super) async fn existing(&self, keys: &[&[u8]]) -> Result<Vec<bool>, Trouble> {
        let count = self.number("exists", keys).await? as usize;
        if count == 0 || count == keys.len() {
            return Ok(vec![count > 0; keys.len()]);
        }
        let exists = async |key: &&[u8]| Ok(self.number("exists", &[key]).await? > 0);
        try_join_all(keys.iter().map(exists)).await
    }

    /// Sets strings if none of the keys exists, and returns whether it did. It costs kv a third of [`write`](Self::write).
    pub(super) async fn set_new(&self, pairs: &[[&[u8]; 2]]) -> Result<bool, Trouble> {
        Ok(self.number("msetnx", pairs.as_flattened()).await? == 1)
    }

    /// Writes keys, all or none. Returns whether each of them existed before.
    pub(super) async fn write(&self, mode: Mode, writes: &[&Write]) -> Result<Vec<bool>, Trouble> {
        let words = script_arguments(mode, writes);
        let words: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
        let reply = self.call("eval", &words).await?;
        let existed = replies::items(&reply).filter(|all| all.len() == writes.len());
        let existed = existed.ok_or_else(Trouble::unexpected)?.iter();
        Ok(existed.map(|it| *it != Reply::Integer(0)).collect())
    }

    /// Refuses a name that is too long for kv.
    pub(super) fn check_name(&self, name: &[u8], life: Life) -> Result<(), Trouble> {
        let head = life
            .millis_left()
            .map_or(KEY_HEAD_BYTES, |_| EXPIRING_KEY_HEAD_BYTES);
        check(
            "its name",
            name.len() + head,
            "key_bytes_max",
            self.key_bytes_max,
        )
    }

    /// Refuses elements of which one is too large for kv.
    pub(super) fn check_elements(&self, kind: Kind, elements: &[Element]) -> Result<(), Trouble> {
        // An entry of a stream is one value, and a field and its value are two. kv splits a large string.
        let size = |element: &Element| match kind {
            Kind::String => 0,
            Kind::Stream => Weight::of(element).bytes,
            _ => element.iter().map(Vec::len).max().unwrap_or(0),
        };
        let bytes = elements.iter().map(size).max().unwrap_or(0);
        check("a value", bytes, "value_bytes_max", self.value_bytes_max)
    }

    /// A name that no other key has, not even one of another import. The key is removed at the end, unless it is
    /// [finished](Self::finished) before.
    pub(super) fn unfinished_name(&self) -> Result<Word, DataError> {
        let mut random = [0; 16];
        getrandom::fill(&mut random).map_err(|error| DataError::Failed(error.to_string()))?;
        let name = format!("{UNFINISHED_PREFIX}{:032x}", u128::from_be_bytes(random));
        self.unfinished
            .borrow_mut()
            .insert(name.clone().into_bytes());
        Ok(name.into_bytes())
    }

    /// Notes that no key has this name any more.
    pub(super) fn finished(&self, name: &[u8]) {
        self.unfinished.borrow_mut().remove(name);
    }

    /// Removes the keys that were not finished. If that fails, they expire.
    pub(super) async fn remove_unfinished(&self) {
        let names = self.unfinished.take();
        if !names.is_empty() {
            let options = self.options();
            let remove = self.client.call_with("del", names, &options);
            let _ = tokio::time::timeout(REMOVE_WITHIN, remove).await;
        }
    }
}

fn check(what: &str, bytes: usize, limit: &str, bytes_max: usize) -> Result<(), Trouble> {
    if bytes <= bytes_max {
        return Ok(());
    }
    Err(Trouble::because(format!(
        "{what} needs {bytes} bytes, and {limit} is {}; see `hostctl plugin limits -p kv`",
        hostd_protocol::text::show_size(bytes_max as u64)
    )))
}

/// Whether the call had no effect, and calls for other keys may succeed.
fn is_about_content(error: &CallError) -> bool {
    let CallError::Rejected(rejection) = error else {
        return matches!(error.code(), "too_large" | "invalid_argument");
    };
    matches!(
        rejection.code,
        RejectionCode::Rejected(_)
            | RejectionCode::InvalidArgument
            | RejectionCode::NotFound
            | RejectionCode::TooLarge
            | RejectionCode::FuelExhausted
            | RejectionCode::MemoryExceeded
            | RejectionCode::Trapped
    )
}

/// The arguments of EVAL, as `write.lua` reads them.
fn script_arguments<'a>(mode: Mode, writes: &[&'a Write]) -> Vec<Cow<'a, [u8]>> {
    let number = |number: usize| Cow::from(number.to_string().into_bytes());
    let text = |text: &'static str| Cow::from(text.as_bytes());
    let mut words = vec![text(SCRIPT), number(writes.len())];
    words.extend(writes.iter().map(|write| Cow::from(&write.key)));
    words.push(mode.word().into());
    for write in writes {
        let millis = write.life.millis_left();
        words.push(number(write.commands.len() + usize::from(millis.is_some())));
        for Command {
            name, arguments, ..
        } in &write.commands
        {
            words.push(number(name.len() + 1 + arguments.len()));
            words.extend(name.iter().map(|word| text(word)));
            words.push(Cow::from(&write.key));
            words.extend(arguments.iter().map(Cow::from));
        }
        if let Some(millis) = millis {
            let millis = Cow::from(millis.to_string().into_bytes());
            words.extend([number(3), text("pexpire"), Cow::from(&write.key), millis]);
        }
    }
    words
}
