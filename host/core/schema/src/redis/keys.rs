//! Key specifications, after those of Redis: <https://redis.io/docs/latest/develop/reference/key-specs/>.

use hostd_protocol::CommandDescription;
use serde::{Deserialize, Serialize};

use super::options::{Options, Parsed};
use super::{ITEMS_MAX, index, number};

/// Where keys stand among the arguments of a call. The first argument has position 0, and the last one also -1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Keys {
    /// The command can reach any key, as a script can.
    Any,
    /// One key, at this position.
    At(i32),
    /// The keys between two positions.
    Range(KeyRange),
    /// The number of keys is at this position, and the keys follow it.
    Numkeys(u32),
    /// The value of the last of these [options](super::Options), if there is one: `STORE key`.
    Keyword(Vec<String>),
    /// The arguments after the [options](super::Options) are so many lists of one length, and the first has the keys:
    /// 2 for `STREAMS key key id id`.
    Rest(u32),
    /// The command can reach any key if the value of one of these [options](super::Options) has a `*`.
    Patterns(Vec<String>),
}

/// Keys at regular distances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyRange {
    /// The position of the first key; 0 by default.
    pub first: i32,
    /// The last position that can have a key; -1 by default.
    pub last: i32,
    /// The distance from one key to the next; 1 by default.
    pub step: u32,
}

impl Default for KeyRange {
    fn default() -> Self {
        Self {
            first: 0,
            last: -1,
            step: 1,
        }
    }
}

/// The keys of one call.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallKeys<'a> {
    /// The arguments that are keys. Access rules take a call without any for one that reaches all keys.
    pub named: Vec<&'a [u8]>,
    /// Whether the call may reach other keys too. That includes a call that does not fit the declaration: the plugin
    /// may read it differently, and access rules must not miss a key.
    pub any: bool,
}

/// The keys of a call by these specifications. Without any, they are the arguments that the description marks as keys.
pub(crate) fn keys_of<'a, A: AsRef<[u8]>>(
    specifications: &[Keys],
    options: Option<&Options>,
    description: &CommandDescription,
    arguments: &'a [A],
) -> CallKeys<'a> {
    if specifications.is_empty() {
        let named = description.keys(arguments);
        return CallKeys { named, any: false };
    }
    let options = options.and_then(|options| options.parse(arguments));
    find(specifications, arguments, options.as_ref())
}

/// The keys of all specifications, in their order.
fn find<'a, A: AsRef<[u8]>>(
    specifications: &[Keys],
    arguments: &'a [A],
    options: Option<&Parsed<'a, A>>,
) -> CallKeys<'a> {
    let mut keys = CallKeys {
        named: Vec::new(),
        any: specifications.len() > ITEMS_MAX,
    };
    for specification in specifications.iter().take(ITEMS_MAX) {
        match specification.among(arguments, options) {
            Some(named) => keys.named.extend(named),
            None => keys.any = true,
        }
    }
    keys
}

impl Keys {
    /// `None` if the arguments do not tell which keys the call reaches.
    fn among<'a, A: AsRef<[u8]>>(
        &self,
        arguments: &'a [A],
        options: Option<&Parsed<'a, A>>,
    ) -> Option<Vec<&'a [u8]>> {
        let at = |position| index(position, arguments.len());
        let all = |keys: &'a [A]| keys.iter().map(AsRef::as_ref);
        Some(match self {
            Self::Any => return None,
            Self::At(position) => vec![arguments.get(at(*position)?)?.as_ref()],
            Self::Range(range) => {
                let step = usize::try_from(range.step).ok().filter(|step| *step > 0)?;
                let keys = arguments.get(at(range.first)?..=at(range.last)?)?;
                all(keys).step_by(step).collect()
            }
            Self::Numkeys(position) => {
                let from = arguments.get(usize::try_from(*position).ok()?..)?;
                let (count, behind) = from.split_first()?;
                all(behind.get(..number(count.as_ref())?)?).collect()
            }
            Self::Rest(lists) => {
                let (rest, lists) = (options?.rest, usize::try_from(*lists).ok()?);
                if rest.len().checked_rem(lists)? != 0 {
                    return None;
                }
                all(rest).take(rest.len() / lists).collect()
            }
            Self::Keyword(keywords) | Self::Patterns(keywords) if keywords.len() > ITEMS_MAX => {
                return None;
            }
            Self::Keyword(keywords) => options?.values(keywords).last().into_iter().collect(),
            Self::Patterns(keywords) => {
                if options?.values(keywords).any(|value| value.contains(&b'*')) {
                    return None;
                }
                Vec::new()
            }
        })
    }
}
