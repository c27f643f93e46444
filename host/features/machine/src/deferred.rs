//! Notes what replayed commands do to timers and to requests of the outbox, for `hostctl log show`. Each row has the
//! revision of its last write, which is the cause of whatever happens to it next.
//!
//! It must not know: how commands are applied. The state must not depend on it.

use std::collections::BTreeMap;

use hostd_kernel::observer::Merged;
use hostd_kernel::time::timers::time_in;
use hostd_protocol::outbox::RequestId;
use hostd_protocol::timers::parse_run;
use hostd_protocol::{Revision, TimeNs};
use hostd_store::{Key, Row, Table, Value};

use crate::Fault;
use crate::outbox::rows::endpoint_and_number;

/// Work that a command leaves for later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Deferred {
    /// A timer, or the next step of a job.
    Timer {
        /// The number under which its database keeps timers.
        number: u32,
        /// Its id.
        id: Vec<u8>,
    },
    /// A request of the outbox, with its endpoint.
    Request(String, RequestId),
}

/// What a command does to [`Deferred`] work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// A plugin sets the timer, or queues the request.
    Added,
    /// A plugin or an operator cancels the timer, or a plugin sets it anew.
    Cancelled,
    /// It has run, or is dropped.
    Ended,
    /// It waits for an operator.
    Failed,
    /// The timer cannot run now, and is due again later.
    Postponed,
    /// It had failed, and is pending again.
    Retried,
}

/// A change of a timer or a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeferredChange {
    /// Position of the command in its entry.
    pub offset: u32,
    /// What is changed.
    pub work: Deferred,
    /// How it is changed.
    pub fate: Fate,
    /// The command that changed it last; `None` if it is new.
    pub cause: Option<Revision>,
    /// When it is due, if it is a timer that is pending afterwards.
    pub due: Option<TimeNs>,
}

/// The tables of timers and requests.
pub(crate) const TABLES: &[Table] = &[Table::TimerById, Table::Request, Table::FailedRequest];

/// The changes of one entry, in order.
pub(crate) fn changes_in(merged: &[Merged]) -> Result<Vec<DeferredChange>, Fault> {
    let mut changes = Changes(Vec::new());
    for merged in merged {
        changes.note_timers(merged)?;
        changes.note_requests(merged)?;
    }
    Ok(changes.0)
}

fn rows_of(
    merged: &Merged,
    table: Table,
) -> impl Iterator<Item = &(Key, Option<Row>, Option<Value>)> {
    merged.rows.iter().filter(move |it| it.0[0] == table as u8)
}

struct Changes(Vec<DeferredChange>);

impl Changes {
    fn note_timers(&mut self, merged: &Merged) -> Result<(), Fault> {
        let Merged {
            revision, by_host, ..
        } = *merged;
        for (key, old, new) in rows_of(merged, Table::TimerById) {
            // No write causes the runs of a schedule.
            let parts = key[1..].split_first_chunk();
            let Some((number, id)) = parts.filter(|it| parse_run(it.1).is_none()) else {
                continue;
            };
            let number = u32::from_be_bytes(*number);
            let due = new.as_ref().map_or(Ok(None), |row| time_in(row))?;
            let cause = old.as_ref().map(|row| row.revision);
            let change = |fate, cause, due| DeferredChange {
                offset: revision.position,
                work: Deferred::Timer {
                    number,
                    id: id.to_vec(),
                },
                fate,
                cause,
                due,
            };
            if !by_host {
                let cancelled = cause.map(|_| change(Fate::Cancelled, cause, None));
                let added = due.map(|_| change(Fate::Added, None, due));
                self.0.extend(cancelled.into_iter().chain(added));
                continue;
            }
            let fate = match old {
                Some(_) if new.is_none() => Fate::Ended,
                // Only the count of a job's steps changes.
                Some(old) if old.revision == revision => continue,
                Some(old) if time_in(&old.value)?.is_none() => Fate::Retried,
                Some(_) => Fate::Postponed,
                // A timer is removed before it runs, and comes back if the run fails. Such a run changes nothing else.
                None => {
                    if let Some(last) = self.0.last_mut() {
                        (last.fate, last.due) =
                            (due.map_or(Fate::Failed, |_| Fate::Postponed), due);
                    }
                    continue;
                }
            };
            self.0.push(change(fate, cause, due));
        }
        Ok(())
    }

    fn note_requests(&mut self, merged: &Merged) -> Result<(), Fault> {
        let offset = merged.revision.position;
        // A request can move from one table to the other. Each has its cause, and the table that it is in afterwards.
        let mut requests = BTreeMap::<_, (Option<Revision>, Option<Table>)>::new();
        for table in [Table::Request, Table::FailedRequest] {
            for (key, old, new) in rows_of(merged, table) {
                let (endpoint, id) = endpoint_and_number(key)?;
                let (cause, kept_in) = requests.entry((id, endpoint)).or_default();
                *cause = cause.or(old.as_ref().map(|row| row.revision));
                *kept_in = kept_in.or(new.as_ref().map(|_| table));
            }
        }
        for ((id, endpoint), (cause, kept_in)) in requests {
            let fate = match (cause, kept_in) {
                (_, None) => Fate::Ended,
                (_, Some(Table::FailedRequest)) => Fate::Failed,
                (None, Some(_)) => Fate::Added,
                (Some(_), Some(_)) => Fate::Retried,
            };
            self.0.push(DeferredChange {
                offset,
                work: Deferred::Request(endpoint.to_owned(), id),
                fate,
                cause,
                due: None,
            });
        }
        Ok(())
    }
}
