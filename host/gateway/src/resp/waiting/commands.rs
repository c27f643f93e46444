//! Which of Redis's commands wait, for how long, and for which keys. The door knows nothing else about them.

use std::sync::Arc;
use std::time::Duration;

use hostd_protocol::Reply;

use super::lines::{Kind, Place};
use crate::resp::encode::Value;

/// The name, the form of the arguments, and what the command needs.
const COMMANDS: &[(&str, Form, Needs)] = &[
    ("blmove", Form::Source, Needs::List),
    ("blmpop", Form::Counted, Needs::List),
    ("blpop", Form::Keys, Needs::List),
    ("brpop", Form::Keys, Needs::List),
    ("brpoplpush", Form::Source, Needs::List),
    ("bzmpop", Form::Counted, Needs::SortedSet),
    ("bzpopmax", Form::Keys, Needs::SortedSet),
    ("bzpopmin", Form::Keys, Needs::SortedSet),
    ("xread", Form::Streams, Needs::Entry),
    ("xreadgroup", Form::Streams, Needs::EntryOfGroup),
];

/// Where the keys and the timeout are among the arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    /// `key [key …] seconds`
    Keys,
    /// `source destination … seconds`
    Source,
    /// `seconds numkeys key [key …] …`
    Counted,
    /// `[GROUP group consumer] … BLOCK milliseconds … STREAMS key [key …] id [id …]`. Without `BLOCK`, it does not wait.
    Streams,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Needs {
    List,
    SortedSet,
    /// An entry of a stream, which other clients can read too.
    Entry,
    /// An entry of a stream that no other client of the group has.
    EntryOfGroup,
}

/// Keys for which a client can wait.
const KEYS_MAX: usize = 1_024;

/// Memory of a place in a line, besides its key.
const PLACE_BYTES: usize = 4 << 10;

/// Error for a client of a group whose stream was removed.
const STREAM_GONE: &str = "UNBLOCKED the stream key no longer exists";

/// How long a call waits, and for what.
#[derive(Debug, PartialEq)]
pub(crate) struct Wait {
    /// Zero means forever.
    pub(super) timeout: Duration,
    /// The lines in which the client stands.
    pub(super) places: Vec<Place>,
    /// The arguments that are `$`, the newest entry, with their streams.
    pub(super) newest: Vec<(usize, Vec<u8>)>,
    /// `None` if it is not one of Redis's commands.
    form: Option<Form>,
}

/// Whether a command waits, if its arguments are valid.
pub(crate) fn waits(words: &[Vec<u8>]) -> bool {
    find(&words[0]).is_some_and(|(form, needs)| {
        form != Form::Streams || Streams::of(&words[1..], needs).is_some()
    })
}

fn find(name: &[u8]) -> Option<(Form, Needs)> {
    let is_it = |(known, ..): &&(&str, Form, Needs)| name.eq_ignore_ascii_case(known.as_bytes());
    COMMANDS
        .iter()
        .find(is_it)
        .map(|(_, form, needs)| (*form, *needs))
}

impl Wait {
    /// How a command waits; `None` if it does not, or if its arguments are invalid. `client` is the number of the
    /// connection.
    pub(crate) fn of(words: &[Vec<u8>], client: u64, database: u32) -> Option<Self> {
        let (name, arguments) = words.split_first()?;
        let (form, needs) = find(name)?;
        let mut newest = Vec::new();
        let mut group = Arc::default();
        let (timeout, keys) = match form {
            Form::Keys => {
                let (timeout, keys) = arguments.split_last()?;
                (seconds(timeout)?, keys)
            }
            Form::Source => (seconds(arguments.last()?)?, arguments.get(..1)?),
            Form::Counted => {
                let count: usize = number(arguments.get(1)?)?;
                let keys = arguments.get(2..)?.get(..count)?;
                (seconds(&arguments[0])?, keys)
            }
            Form::Streams => {
                let streams = Streams::of(arguments, needs)?;
                if needs == Needs::Entry {
                    newest = streams.newest(arguments);
                }
                group = streams.group.into();
                (
                    Duration::from_millis(number(streams.timeout)?),
                    streams.keys,
                )
            }
        };
        let kind = match needs {
            Needs::List => Kind::Lists,
            Needs::SortedSet => Kind::SortedSets,
            Needs::Entry => Kind::Alone(client),
            Needs::EntryOfGroup => Kind::Group(group),
        };
        let keys = keys.iter().map(Vec::as_slice);
        Some(Self {
            newest,
            form: Some(form),
            ..Self::new(timeout, (database, keys), &kind)
        })
    }

    /// A wait for keys of a database.
    pub(super) fn new<'a>(
        timeout: Duration,
        (database, keys): (u32, impl Iterator<Item = &'a [u8]>),
        kind: &Kind,
    ) -> Self {
        let mut places = Vec::new();
        for key in keys {
            let place = Place {
                database,
                key: key.to_vec(),
                kind: kind.clone(),
            };
            if !places.contains(&place) {
                places.push(place);
            }
        }
        Self {
            timeout,
            places,
            newest: Vec::new(),
            form: None,
        }
    }

    /// The answer when the time is over.
    pub(super) fn nothing(&self) -> Value {
        self.form.map_or(Value::Nil, |_| Value::NoArray)
    }

    /// Whether it waits for more keys than a client may.
    pub(crate) fn has_too_many(words: &[Vec<u8>]) -> bool {
        // A stream has an ID besides its key.
        words.len() > 2 * KEYS_MAX + 16
    }

    /// The memory that it uses while it waits.
    pub(crate) fn bytes(&self) -> usize {
        let places = self.places.iter();
        let call = match self.places.first().map(|place| &place.kind) {
            Some(Kind::Call(call)) => call.1.iter().map(Vec::len).sum(),
            _ => 0,
        };
        call + places
            .map(|place| PLACE_BYTES + 4 * place.key.len())
            .sum::<usize>()
    }

    /// The key from which a reply was taken; `None` if it may have been several, or if the value is still there.
    pub(super) fn source<'a>(&'a self, reply: &'a Reply) -> Option<&'a [u8]> {
        match (self.form?, reply) {
            (Form::Source, _) => self.places.first().map(|place| place.key.as_slice()),
            (Form::Keys | Form::Counted, Reply::Array(items)) => match items.first()? {
                Reply::Bytes(key) => Some(key),
                Reply::Text(key) => Some(key.as_bytes()),
                _ => None,
            },
            _ => None,
        }
    }

    /// The answer to a client that has waited, and whose command is now refused with this error; `None` if it goes on
    /// waiting. As in Redis, it does if its key has got another type.
    pub(super) fn refusal(&self, error: String) -> Option<String> {
        let [place] = self.places.as_slice() else {
            // There may be something in its other keys, which the next client must get.
            return Some(error);
        };
        match (self.form, error.starts_with("WRONGTYPE ")) {
            // It may be the type of the destination.
            (None | Some(Form::Source), _) | (_, false) => Some(error),
            (_, true) => place.kind.ends().map(str::to_owned),
        }
    }
}

impl Kind {
    /// The answer to clients of this kind whose key is removed; `None` if they go on waiting.
    pub(super) fn ends(&self) -> Option<&'static str> {
        matches!(self, Self::Group(_)).then_some(STREAM_GONE)
    }
}

/// The parts of a command that reads streams.
struct Streams<'a> {
    /// The name of the group; empty if there is none.
    group: &'a [u8],
    timeout: &'a [u8],
    keys: &'a [Vec<u8>],
    ids: &'a [Vec<u8>],
}

impl<'a> Streams<'a> {
    /// `None` if it does not wait.
    fn of(arguments: &'a [Vec<u8>], needs: Needs) -> Option<Self> {
        let (mut group, mut timeout): (Option<&[u8]>, Option<&[u8]>) = (None, None);
        let mut rest = arguments;
        let names = loop {
            let (option, behind) = rest.split_first()?;
            rest = match option.to_ascii_lowercase().as_slice() {
                b"streams" => break behind,
                b"group" => {
                    group = Some(behind.first()?);
                    behind.get(2..)?
                }
                b"block" => {
                    timeout = Some(behind.first()?);
                    &behind[1..]
                }
                b"count" => behind.get(1..)?,
                _ => behind,
            };
        };
        let (keys, ids) = names.split_at(names.len() / 2);
        (group.is_some() == (needs == Needs::EntryOfGroup)).then_some(Self {
            group: group.unwrap_or_default(),
            timeout: timeout?,
            keys,
            ids,
        })
    }

    fn newest(&self, arguments: &[Vec<u8>]) -> Vec<(usize, Vec<u8>)> {
        let first = arguments.len() - self.ids.len();
        let ids = self.ids.iter().zip(self.keys).enumerate();
        ids.filter(|(_, (id, _))| *id == b"$")
            .map(|(place, (_, key))| (first + place, key.clone()))
            .collect()
    }
}

fn number<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}

fn seconds(text: &[u8]) -> Option<Duration> {
    let seconds: f64 = number(text)?;
    // A tiny timeout must not be rounded to 0, which means none.
    let seconds = if seconds > 0.0 {
        seconds.max(0.001)
    } else {
        seconds
    };
    Duration::try_from_secs_f64(seconds).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<Vec<u8>> {
        line.split(' ').map(Into::into).collect()
    }

    /// The timeout in milliseconds, and the keys.
    fn wait(line: &str) -> Option<(u128, String)> {
        let wait = Wait::of(&words(line), 7, 0)?;
        let keys = wait.places.iter().map(|place| &place.key[..]);
        let keys = keys.collect::<Vec<_>>().join(&b' ');
        Some((wait.timeout.as_millis(), String::from_utf8(keys).unwrap()))
    }

    #[test]
    fn each_command_has_its_keys_and_its_timeout() {
        for (line, timeout, keys) in [
            ("BLPOP a b a 1.5", 1_500, "a b"),
            ("brpop a 0", 0, "a"),
            ("brpop a 1e-10", 1, "a"),
            ("BLMOVE a b LEFT RIGHT 2", 2_000, "a"),
            ("brpoplpush a b 0.01", 10, "a"),
            ("BLMPOP 3 2 a b LEFT COUNT 10", 3_000, "a b"),
            ("bzmpop 1 1 min MIN", 1_000, "min"),
            ("BZPOPMIN a 1", 1_000, "a"),
            ("bzpopmax a b 1", 1_000, "a b"),
            ("XREAD COUNT 2 BLOCK 20 STREAMS a b $ 0", 20, "a b"),
            (
                "XREADGROUP GROUP block streams NOACK BLOCK 0 STREAMS a >",
                0,
                "a",
            ),
            ("XREADGROUP BLOCK 5 GROUP g c STREAMS a >", 5, "a"),
        ] {
            assert!(waits(&words(line)), "{line}");
            assert_eq!(wait(line), Some((timeout, keys.to_owned())), "{line}");
        }
    }

    #[test]
    fn other_commands_and_invalid_ones_do_not_wait() {
        for line in [
            "GET a",
            "kv.blpop a 1",
            "XREAD STREAMS block 0",
            "XREADGROUP GROUP block c STREAMS a >",
        ] {
            assert!(!waits(&words(line)), "{line}");
        }
        for line in [
            "BLPOP",
            "BLPOP a x",
            "BLPOP a -1",
            "BLPOP a nan",
            "BLMPOP 1 3 a LEFT",
            "BLMPOP 1",
            "XREAD BLOCK x STREAMS a 0",
            "XREAD BLOCK STREAMS a 0",
            "XREADGROUP BLOCK",
        ] {
            assert_eq!(wait(line), None, "{line}");
        }
    }

    #[test]
    fn the_newest_entry_is_asked_for_where_the_id_says_so() {
        let line = words("XREAD BLOCK 0 STREAMS a b c $ 0 $");
        let wait = Wait::of(&line, 7, 0).unwrap();
        assert_eq!(wait.newest, [(6, b"a".to_vec()), (8, b"c".to_vec())]);
        assert!(wait.newest.iter().all(|(place, _)| line[place + 1] == b"$"));
    }

    #[test]
    fn a_reply_names_the_key_from_which_it_was_taken() {
        let taken = |line: &str, reply: Reply| {
            let wait = Wait::of(&words(line), 7, 0).unwrap();
            wait.source(&reply).map(<[u8]>::to_vec)
        };
        let of = |key: &str| Reply::Array(vec![Reply::Bytes(key.into()), Reply::Nil]);
        assert_eq!(taken("BLPOP a b 0", of("b")), Some(b"b".to_vec()));
        let element = Reply::Bytes(b"x".to_vec());
        assert_eq!(taken("BRPOPLPUSH a b 0", element), Some(b"a".to_vec()));
        assert_eq!(taken("XREAD BLOCK 0 STREAMS a 0", of("a")), None);
    }

    #[test]
    fn a_key_of_another_type_ends_only_some_waits() {
        let refusal = |line: &str, error: &str| {
            let wait = Wait::of(&words(line), 7, 0).unwrap();
            wait.refusal(error.into())
        };
        let wrong = "WRONGTYPE Operation against a key holding the wrong kind of value";
        assert_eq!(refusal("BLPOP a 0", wrong), None);
        assert_eq!(refusal("XREAD BLOCK 0 STREAMS a 0", wrong), None);
        for line in ["BRPOPLPUSH a b 0", "BLPOP a b 0"] {
            assert_eq!(refusal(line, wrong), Some(wrong.into()), "{line}");
        }
        let group = "XREADGROUP GROUP g c BLOCK 0 STREAMS a >";
        assert_eq!(refusal(group, wrong), Some(STREAM_GONE.into()));
        assert_eq!(refusal("BLPOP a 0", "NOPERM no"), Some("NOPERM no".into()));
    }
}
