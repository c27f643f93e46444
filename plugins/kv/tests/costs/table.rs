//! Reads a table of cases.
//!
//! ```text
//! == fields of a hash | 1000
//! - | hset k [ f$i v ] | $n
//! 1 | hget k f7        | v
//! n | hkeys k          | $n values
//! n | move k 1         | 1         | Redis: 1. The elements are copied
//! ```
//!
//! A section says what grows, and its smaller size. It begins without keys, and its rows run in their order.
//!
//! | column of a row | |
//! |---|---|
//! | growth | the complexity that Redis documents, in what grows here; `-` if the row only prepares or checks something. After `, 20 times` it runs so often, with `$i` counting, and its fuel is the sum: the cost of a random draw varies |
//! | command | a [template](crate::template), or [`WAIT`] |
//! | reply | a template of a pattern, as `KEYS` has them. A long string is `N bytes`; arrays and maps are `N values` |
//! | note | only where kv grows faster by design, so that the first column has its own growth: that of Redis, and the reason |

/// In place of a command: a minute passes. The reply is the number of timers that fired, and the fuel that of the last one.
pub(crate) const WAIT: &str = "(wait)";

pub(crate) struct Section {
    pub(crate) grows: String,
    pub(crate) size: u64,
    pub(crate) rows: Vec<Row>,
}

pub(crate) struct Row {
    pub(crate) growth: String,
    /// How many times its fuel it may use at ten times the size; `None` if it is not measured.
    pub(crate) ratio_max: Option<f64>,
    /// A template of how often it runs.
    pub(crate) times: String,
    pub(crate) command: String,
    pub(crate) reply: String,
    pub(crate) note: String,
}

/// The bounds leave room for one more level of a tree, and for the allocator: its arena holds a thousand small values, but
/// not ten thousand.
fn ratio_max(growth: &str) -> Option<f64> {
    match growth {
        "-" => None,
        "1" => Some(1.5),
        "log n" => Some(2.0),
        "n" => Some(17.0),
        "n log n" => Some(19.0),
        "n^2" => Some(150.0),
        _ => panic!("{growth:?} is no growth"),
    }
}

pub(crate) fn parse(text: &str) -> Vec<Section> {
    let mut sections: Vec<Section> = Vec::new();
    let lines = text.lines();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let columns: Vec<_> = line.split(" | ").map(str::trim).collect();
        match columns[..] {
            [title, size] if title.starts_with("== ") => sections.push(Section {
                grows: title[3..].into(),
                size: size.parse().expect(line),
                rows: Vec::new(),
            }),
            [growth, command, reply, ref note @ ..] => {
                let (growth, times) = growth.split_once(", ").unwrap_or((growth, "1 times"));
                sections.last_mut().expect(line).rows.push(Row {
                    growth: growth.into(),
                    ratio_max: ratio_max(growth),
                    times: times.strip_suffix(" times").expect(line).into(),
                    command: command.into(),
                    reply: reply.into(),
                    note: note.iter().flat_map(|note| [" | ", note]).collect(),
                });
            }
            _ => panic!("this is neither a section nor a row: {line}"),
        }
    }
    sections
}
