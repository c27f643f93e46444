//! The properties of a request, and what they ask for.

use std::time::Duration;

use hostd_protocol::{Call, Consistency, ONCE_KEY_BYTES_MAX, Once, Start, Watch};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::Mode;
use crate::admission::RequestPermit;
use crate::call::named;
use crate::parse::{self, TIMEOUT_MS};
use crate::refused::Refused;
use crate::sites;
use crate::watch::Id;

/// Events that a watch may send before it needs credit, unless it says otherwise.
const CREDIT: u64 = 64;

/// Memory of a positional argument besides its bytes.
const ARGUMENT_BYTES: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Op {
    Hello,
    Renew,
    Members,
    Call,
    Read,
    OpenSession,
    CloseSession,
    Watch,
    Subscribe,
    Credit,
    Cancel,
    Split,
}

/// The properties of all requests. Others are refused: a write with a mistyped `session` could run twice.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Fields<'a> {
    pub(super) id: u64,
    pub(super) op: Op,
    pub(super) secret: Option<String>,
    pub(super) password: Option<String>,
    plugin: Option<String>,
    command: Option<String>,
    #[serde(borrow)]
    args: Option<&'a RawValue>,
    stale: Option<bool>,
    timeout_ms: Option<u64>,
    key: Option<String>,
    #[serde(borrow)]
    session: Option<&'a RawValue>,
    wait_ms: Option<u64>,
    #[serde(borrow)]
    prefix: Option<&'a RawValue>,
    topics: Option<String>,
    present: Option<bool>,
    from: Option<String>,
    credit: Option<u64>,
    pub(super) count: Option<u64>,
}

/// A request that gets one answer.
pub(super) enum Request {
    Hello,
    Members,
    OpenSession,
    CloseSession(u64),
    Call(CallRequest),
}

impl Request {
    /// Whether it is a `call`.
    pub(super) fn may_write(&self) -> bool {
        matches!(self, Self::Call(call) if matches!(call.mode, Mode::Pipeline))
    }
}

/// `call`, `read` or `subscribe`.
pub(super) struct CallRequest {
    pub(super) call: Call,
    /// Takes the place of the call's own arguments.
    pub(super) named: Option<Map<String, Value>>,
    pub(super) mode: Mode,
    /// How long it may block.
    pub(super) wait: Option<Duration>,
}

impl Fields<'_> {
    /// Lets a request mean this plugin, and refuses one that names another.
    pub(super) fn confine(&mut self, plugin: &str) -> Result<(), Refused> {
        if self.plugin.is_none()
            && let Some((named, command)) = self.command.as_ref().and_then(|it| it.split_once('.'))
            && sites::is_own_plugin(plugin, named)
        {
            (self.plugin, self.command) = (Some(named.to_owned()), Some(command.to_owned()));
        }
        if !sites::is_own_plugin(plugin, self.plugin.get_or_insert_with(|| plugin.to_owned())) {
            return Err(Refused::not_found(format!(
                "this site serves only the plugin '{plugin}'"
            )));
        }
        Ok(())
    }

    /// Reads `call`, `read` or `subscribe`. `permit` counts the memory of its parsed arguments.
    pub(super) fn into_call(self, permit: &mut RequestPermit) -> Result<CallRequest, Refused> {
        let (mode, once) = match self.op {
            Op::Read | Op::Subscribe => (Mode::ReadOnly, None),
            _ => (Mode::Pipeline, once(self.key, self.session)?),
        };
        let missing = || Refused::invalid("a call must have the property command");
        let command = self.command.ok_or_else(missing)?;
        let (arguments, named) = match self.args.map(|args| args.get().as_bytes()) {
            None => (Vec::new(), None),
            Some(args) if named::is_object(args) => {
                let named = named::parse(args, |bytes| permit.add(bytes))?;
                (Vec::new(), Some(named))
            }
            Some(args) => (parse::arguments(args, "args")?, None),
        };
        if !permit.add(arguments.len() * ARGUMENT_BYTES) {
            return Err(Refused::overloaded());
        }
        let timeout_ms = self.timeout_ms.map(|ms| ms.try_into().unwrap_or(u32::MAX));
        let call = Call {
            plugin: self.plugin,
            command,
            arguments,
            consistency: match self.stale {
                Some(true) => Consistency::Stale,
                _ => Consistency::Linearizable,
            },
            once,
            timeout_ms: timeout_ms.unwrap_or(TIMEOUT_MS),
        };
        Ok(CallRequest {
            call,
            named,
            mode,
            wait: self.wait_ms.map(Duration::from_millis),
        })
    }

    /// The session of `close_session`.
    pub(super) fn session(&self) -> Result<u64, Refused> {
        let text = self.session.map(|json| serde_json::from_str(json.get()));
        let number = text.and_then(|text: Result<&str, _>| text.ok()?.parse().ok());
        number.ok_or_else(|| Refused::invalid("session must be the result of open_session"))
    }

    /// Reads `watch`, with its first credit.
    pub(super) fn into_watch(self) -> Result<(Watch, u64), Refused> {
        let mut watch = match (self.prefix, self.topics) {
            (None, None) => Watch::keys(""),
            (Some(prefix), None) => Watch::keys(parse::bytes(prefix.get(), "prefix")?),
            (None, Some(topics)) => Watch::topics(topics),
            _ => return Err(Refused::invalid("a watch has prefix or topics, not both")),
        };
        watch.plugin = self.plugin;
        match (self.present.unwrap_or(false), self.from) {
            (false, None) => {}
            (true, None) => watch.start = Start::Present,
            (false, Some(from)) => Id::parse(from.as_bytes())?.start_at(&mut watch),
            _ => return Err(Refused::invalid("a watch has present or from, not both")),
        }
        Ok((watch, self.credit.unwrap_or(CREDIT)))
    }
}

#[hostd_planted::site("socket-drops-session")]
fn once(key: Option<String>, session: Option<&RawValue>) -> Result<Option<Once>, Refused> {
    match (key, session) {
        (None, None) => Ok(None),
        (Some(key), None) if (1..=ONCE_KEY_BYTES_MAX).contains(&key.len()) => {
            Ok(Some(Once::Key(key)))
        }
        (Some(_), None) => Err(Refused::invalid(format!(
            "key must have 1 to {ONCE_KEY_BYTES_MAX} bytes"
        ))),
        (None, Some(session)) => numbered(session.get()).map(Some).ok_or_else(|| {
            Refused::invalid("session must be [\"SESSION\", sequence, acknowledged]")
        }),
        (Some(_), Some(_)) => Err(Refused::invalid("a call has key or session, not both")),
    }
}

fn numbered(json: &str) -> Option<Once> {
    let (session, sequence, acknowledged): (&str, _, _) = serde_json::from_str(json).ok()?;
    Some(Once::Session {
        session: session.parse().ok()?,
        sequence,
        acknowledged,
    })
}
