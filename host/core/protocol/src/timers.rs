//! Timers and jobs that are pending or have failed: what is known of them, how an operator changes them, and their names.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::TimeNs;

/// Timers that one change can name, and that one page lists.
pub const TIMERS_MAX: usize = 1_000;

/// How the name of a job's timer begins.
pub const JOB_PREFIX: &str = "job:";

/// The SDK's id of a job's timer is this byte, the job's name, two zeros, its key and a token.
const JOB_TAG: u8 = 5;
const JOB_TOKEN_BYTES: usize = 16;

/// How the name of a schedule's run begins.
const SCHEDULE_PREFIX: &str = "schedule:";

/// How the id of a schedule's run begins. Like a job's, it needs no handler for timers, but no job has such a name.
const RUN_TAG: &[u8] = b"\x05\xffhostd:schedule\xff";

/// A timer whose handler trapped or was rejected. It does not fire until it is retried.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedTimer {
    /// The plugin's name, perhaps with a [database](crate::database).
    pub plugin: String,
    /// The id that the plugin gave it.
    pub id: ByteBuf,
    /// The date on which it was due.
    pub due: TimeNs,
    /// The date of the last attempt.
    pub failed: TimeNs,
    /// How often its handler has run.
    pub attempts: u32,
    /// The version of the plugin that ran last.
    pub version: String,
    /// The code of the rejection: one of hostd, or the plugin's own.
    pub code: String,
    /// The start of the rejection's message.
    pub message: String,
}

/// Some failed timers, sorted by id within each database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedTimerPage {
    /// The timers.
    pub timers: Vec<FailedTimer>,
    /// Where the next page begins; `None` on the last one.
    pub next: Option<ByteBuf>,
}

/// A timer, the next step of a job, or the next run of a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingTimer {
    /// The plugin's name, perhaps with a [database](crate::database).
    pub plugin: String,
    /// Its [`name`], or the command of a schedule.
    pub name: String,
    /// The date on which it is due.
    pub due: TimeNs,
    /// `None` for a timer or a job.
    pub schedule: Option<PendingSchedule>,
}

/// When a schedule runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingSchedule {
    /// Its rule, for people.
    pub rule: String,
    /// The due time in its zone.
    pub local: String,
}

impl PendingTimer {
    /// `timer`, `job` or `schedule`.
    pub fn kind(&self) -> &'static str {
        match self.schedule {
            Some(_) => "schedule",
            None if self.name.starts_with(JOB_PREFIX) => "job",
            None => "timer",
        }
    }
}

/// Some pending timers, in the order in which they fire.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingTimerPage {
    /// The timers. Among many timers of other plugins, a page can be empty without being the last.
    pub timers: Vec<PendingTimer>,
    /// Where the next page begins; `None` on the last one.
    pub next: Option<ByteBuf>,
}

/// Asks for a page of timers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TimerQuery {
    /// Only those of this plugin, or of one [database](crate::database).
    pub plugin: Option<String>,
    /// The failed ones, by database and id. Otherwise the pending ones, by their due times.
    pub failed: bool,
    /// Only those that [have](is_named) one of these names, unless there are none. At most [`TIMERS_MAX`].
    pub names: Vec<String>,
    /// Empty, or [`TimerPage::next`] of the page before.
    pub from: ByteBuf,
    /// How many at most.
    pub count: u32,
}

impl TimerQuery {
    /// Asks for the first page, with as many timers as a page can have.
    pub fn new(plugin: Option<&str>, failed: bool) -> Self {
        Self {
            plugin: plugin.map(str::to_owned),
            failed,
            names: Vec::new(),
            from: ByteBuf::new(),
            count: TIMERS_MAX as u32,
        }
    }
}

/// The answer to a [`TimerQuery`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimerPage {
    /// The timers. Among many others, a page can be empty without being the last.
    pub timers: Vec<ListedTimer>,
    /// Where the next page begins; `None` on the last one.
    pub next: Option<ByteBuf>,
}

/// A timer with all that is known of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedTimer {
    /// Its name for people. Unlike [`name`], it has a job's key by its declared type.
    pub name: String,
    /// What names it in a [`TimerChange`] or a [`JobCancellation`].
    pub id: ByteBuf,
    /// Whether it is pending or has failed.
    pub status: TimerStatus,
    /// `None` for other timers.
    pub job: Option<Job>,
    /// The date before which it does not run because of a [`Backoff`].
    pub backoff_until: Option<TimeNs>,
}

impl ListedTimer {
    /// The plugin's name, perhaps with a [database](crate::database).
    pub fn plugin(&self) -> &str {
        match &self.status {
            TimerStatus::Pending(timer) => &timer.plugin,
            TimerStatus::Failed(timer) => &timer.plugin,
        }
    }
}

/// Whether a timer is pending or has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimerStatus {
    /// It has not fired yet.
    Pending(PendingTimer),
    /// Its handler has failed.
    Failed(FailedTimer),
}

/// How far a job is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// The name of its kind.
    pub name: String,
    /// Its key as typed JSON; `None` if the schema does not declare the type.
    pub key: Option<String>,
    /// Steps that have succeeded since it was last started, other than by one of its own steps.
    pub steps: u32,
    /// What its next step gets, as typed JSON without secret fields. `None` if the schema does not declare the type, or if
    /// it is larger than 64 KiB.
    pub state: Option<String>,
    /// The size of the stored state.
    pub state_bytes: u64,
}

/// Steps of a plugin that are delayed, because they keep failing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backoff {
    /// The plugin's name.
    pub plugin: String,
    /// `job:NAME`, `schedule:NAME`, `response:NAME`, or `timer:*` for all other timers.
    pub steps: String,
    /// How many have failed since the last success.
    pub failures: u32,
    /// The date on which the next one may run.
    pub until: TimeNs,
}

/// Ends jobs, pending or failed, as if their plugin had cancelled them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobCancellation {
    /// The plugin's name, perhaps with a [database](crate::database).
    pub plugin: String,
    /// At most [`TIMERS_MAX`] ids. Jobs that have ended meanwhile are passed over.
    pub ids: Vec<ByteBuf>,
}

/// Retries or drops failed timers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimerChange {
    /// What happens to them.
    pub action: TimerAction,
    /// The plugin's name, perhaps with a [database](crate::database).
    pub plugin: String,
    /// At most [`TIMERS_MAX`] ids; in database 0 unless `plugin` names another. If one has not failed, nothing changes.
    /// `None` means all that have failed so far, in all databases unless `plugin` names one. Many are changed in the
    /// background.
    pub ids: Option<Vec<ByteBuf>>,
}

/// What happens to a timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimerAction {
    /// It fires again.
    Retry,
    /// It is removed, and its handler never runs.
    Drop,
}

impl TimerChange {
    /// Its verb, as `hostctl timer` has it.
    pub fn verb(&self) -> &'static str {
        match self.action {
            TimerAction::Retry => "retry",
            TimerAction::Drop => "drop",
        }
    }

    /// Which timers it changes, for logs. It has no ids, because they may be keys.
    pub fn subject(&self) -> String {
        match &self.ids {
            Some(ids) => format!("{} ({} by id)", self.plugin, ids.len()),
            None => format!("{} --all", self.plugin),
        }
    }
}

impl FailedTimer {
    /// Its [`name`] for people.
    pub fn name(&self) -> String {
        name(&self.id)
    }
}

/// A timer's name for people: `job:NAME:KEY` for a job, else as [`show_id`].
pub fn name(id: &[u8]) -> String {
    guessed_job_name(id).unwrap_or_else(|| show_id(id))
}

/// The name of a job whose key has these parts.
pub fn job_name(kind: &[u8], key: &[Vec<u8>]) -> String {
    let parts: Vec<_> = key
        .iter()
        .map(|it| escaped(it).replace(',', "%2C"))
        .collect();
    let colon = if parts.is_empty() { "" } else { ":" };
    format!("{JOB_PREFIX}{}{colon}{}", escaped(kind), parts.join(","))
}

/// Whether an operator means the timer that is `listed` under a name: by that name, by its [`name`] without a schema, or
/// by the start of its name and `*`, which no name contains.
pub fn is_named(wanted: &str, listed: &str, id: &[u8]) -> bool {
    match wanted.strip_suffix('*') {
        Some(start) => listed.starts_with(start),
        // Only a name with escapes can differ. A guessed number could be the key of another job.
        None => wanted == listed || (wanted.contains('%') && wanted == name(id)),
    }
}

/// An id as a word that needs no quotes in a shell: special bytes are percent-encoded, and the empty id is `%`.
/// A run of a schedule is `schedule:COMMAND@SECONDS`.
pub fn show_id(id: &[u8]) -> String {
    let text = escaped(id);
    if let Some(name) = run_name(id) {
        name
    } else if named_run(&text).is_some() {
        text.replacen(':', "%3A", 1)
    } else if text.is_empty() {
        "%".into()
    } else if let Some(rest) = text.strip_prefix('-') {
        format!("%2D{rest}")
    } else if let Some(rest) = text.strip_prefix(JOB_PREFIX) {
        format!("job%3A{rest}")
    } else {
        text
    }
}

/// The reverse of [`show_id`]. `None` if a `%` is not followed by two hexadecimal digits.
pub fn parse_id(text: &str) -> Option<Vec<u8>> {
    if text == "%" {
        return Some(Vec::new());
    }
    if let Some(id) = named_run(text) {
        return Some(id);
    }
    let mut bytes = text.bytes();
    let mut id = Vec::new();
    while let Some(byte) = bytes.next() {
        let mut digit = || char::from(bytes.next()?).to_digit(16);
        id.push(match byte {
            b'%' => u8::try_from(digit()? * 16 + digit()?).ok()?,
            plain => plain,
        });
    }
    Some(id)
}

fn escaped(bytes: &[u8]) -> String {
    let mut text = String::new();
    for &byte in bytes {
        if byte.is_ascii_alphanumeric() || b"-_./:@+,".contains(&byte) {
            text.push(char::from(byte));
        } else {
            write!(text, "%{byte:02X}").expect("writing to a string does not fail");
        }
    }
    text
}

/// The id of the timer that runs a command's schedule. `due` is seconds since the Unix epoch.
pub fn run_id(command: &str, due: i64) -> Vec<u8> {
    [RUN_TAG, command.as_bytes(), &[0], &due.to_be_bytes()].concat()
}

/// The reverse of [`run_id`].
pub fn parse_run(id: &[u8]) -> Option<(&str, i64)> {
    let (command, due) = id.strip_prefix(RUN_TAG)?.split_last_chunk()?;
    let command = str::from_utf8(command.strip_suffix(&[0])?).ok()?;
    Some((command, i64::from_be_bytes(*due)))
}

fn run_name(id: &[u8]) -> Option<String> {
    let (command, due) = parse_run(id)?;
    let command = escaped(command.as_bytes());
    Some(format!("{SCHEDULE_PREFIX}{command}@{due}"))
}

/// The reverse of [`run_name`].
fn named_run(name: &str) -> Option<Vec<u8>> {
    let (command, due) = name.strip_prefix(SCHEDULE_PREFIX)?.rsplit_once('@')?;
    Some(run_id(command, due.parse().ok()?))
}

/// The key of a job's row in its plugin's state, and the token with which that row begins, if this is the id of a job's timer.
pub fn job_row(id: &[u8]) -> Option<(&[u8], &[u8])> {
    let (row, token) = id.split_last_chunk::<JOB_TOKEN_BYTES>()?;
    (row.first() == Some(&JOB_TAG)).then_some((row, &token[..]))
}

/// The name and the encoded key of a job, if this is the id of a job's timer.
pub fn job_of(id: &[u8]) -> Option<(&[u8], &[u8])> {
    let row = &job_row(id)?.0[1..];
    let end = row.windows(2).position(|pair| pair == [0, 0])?;
    Some((&row[..end], &row[end + 2..]))
}

fn guessed_job_name(id: &[u8]) -> Option<String> {
    let (name, key) = job_of(id)?;
    let name = escaped(name);
    Some(match key {
        [] => format!("{JOB_PREFIX}{name}"),
        key => format!("{JOB_PREFIX}{name}:{}", job_key(key)),
    })
}

/// An encoded key does not say its type. Texts and 64-bit numbers are recognised by their form.
fn job_key(key: &[u8]) -> String {
    let text = str::from_utf8(key).ok();
    let texts = text.and_then(|text| text.strip_suffix("\0\0"));
    let parts: Vec<&str> = texts.iter().flat_map(|all| all.split("\0\0")).collect();
    let is_text = |part: &&str| !part.is_empty() && !part.contains(char::is_control);
    if !parts.is_empty() && parts.iter().all(is_text) {
        let shown = |part: &&str| escaped(part.as_bytes()).replace(',', "%2C");
        return parts.iter().map(shown).collect::<Vec<_>>().join(",");
    }
    match <[u8; 8]>::try_from(key) {
        // A signed number has its sign flipped.
        Ok(number @ [0 | 0x80, ..]) => (u64::from_be_bytes(number) & (u64::MAX >> 1)).to_string(),
        _ => escaped(key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shown_id_can_be_pasted_back() {
        let ids: [(&[u8], &str); 6] = [
            (b"hold/7", "hold/7"),
            (b"", "%"),
            (b"50% off", "50%25%20off"),
            (b"\x00\xff", "%00%FF"),
            (b"--all", "%2D-all"),
            (b"job:x", "job%3Ax"),
        ];
        for (id, text) in ids {
            assert_eq!(show_id(id), text);
            assert_eq!(parse_id(text).as_deref(), Some(id));
        }
        assert_eq!(parse_id("a%4"), None);
        assert_eq!(parse_id("%+1"), None);
    }

    #[test]
    fn a_job_is_shown_by_its_name_and_key() {
        let name =
            |key: &[u8]| guessed_job_name(&[b"\x05expire\0\0", key, &[9; 16]].concat()).unwrap();
        assert_eq!(name(b""), "job:expire");
        assert_eq!(name(b"row a\0\0"), "job:expire:row%20a");
        assert_eq!(name(b"a\0\0b,c\0\0"), "job:expire:a,b%2Cc");
        assert_eq!(name(&65_536_u64.to_be_bytes()), "job:expire:65536");
        assert_eq!(name(&[1, 2]), "job:expire:%01%02");
        assert_eq!(guessed_job_name(b"\x05short"), None);
    }
}
