//! Lets logged responses reach the right requests in a dry run. One counter numbers all requests, so a version that makes
//! one more or one less shifts the numbers of all later ones.

use std::collections::BTreeMap;

use hostd_machine::{CallRecord, Called, RequestRecord};
use hostd_protocol::outbox::{OutboxChange, RequestId};
use hostd_protocol::timers::job_row;
use hostd_protocol::{Command, Entry};

/// The number of no request.
const NONE: RequestId = RequestId::MAX;

/// A run's place in the log: entry, command, and which of the handlers that the command runs.
pub(crate) type CallPosition = (u64, u32, Within);

/// Tells apart the runs of one command.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Within {
    Command,
    /// The plugin, and the timer's id.
    Timer(String, Vec<u8>),
    /// The due time, the plugin, and the command.
    Schedule(i64, String, String),
    /// The request's number in the log.
    Response(RequestId),
}

/// The requests that both versions have made.
#[derive(Default)]
pub(crate) struct RequestIds {
    /// What each run has requested in the log: plugin, endpoint and number.
    logged: BTreeMap<CallPosition, Vec<(String, String, RequestId)>>,
    /// The candidate's number for each number in the log; [`NONE`] if it has not made the request.
    to_candidate: BTreeMap<RequestId, RequestId>,
    to_logged: BTreeMap<RequestId, RequestId>,
}

impl RequestIds {
    /// Notes the requests of a run of the logged version.
    pub(crate) fn note_logged(&mut self, record: &CallRecord) {
        if record.requests.is_empty() {
            return;
        }
        let made = |one: &RequestRecord| (one.plugin.clone(), one.endpoint.clone(), one.id);
        let requests = record.requests.iter().map(made).collect();
        self.logged.insert(logged_position(record), requests);
    }

    /// The candidate takes over before this entry. Older requests have the same numbers on both sides.
    pub(crate) fn begin_at(&mut self, index: u64) {
        self.logged.retain(|position, _| position.0 >= index);
        let ids = self.logged.values().flatten();
        self.to_candidate = ids.map(|(_, _, id)| (*id, NONE)).collect();
    }

    /// Pairs the requests of a run of the candidate with the logged ones of the same plugin and endpoint, in their order.
    pub(crate) fn note_candidate(&mut self, record: &CallRecord) {
        if record.requests.is_empty() {
            return;
        }
        let position = self.candidate_position(record);
        let mut logged = self.logged.remove(&position).unwrap_or_default();
        for request in &record.requests {
            let twin = logged.iter().position(|(plugin, endpoint, _)| {
                (plugin, endpoint) == (&request.plugin, &request.endpoint)
            });
            if let Some((_, _, id)) = twin.map(|twin| logged.remove(twin)) {
                self.to_candidate.insert(id, request.id);
                self.to_logged.insert(request.id, id);
            }
        }
    }

    /// The place of the logged run that a run of the candidate is compared with.
    pub(crate) fn candidate_position(&self, record: &CallRecord) -> CallPosition {
        let mut position = logged_position(record);
        if let Within::Response(id) = &mut position.2 {
            *id = self.to_logged.get(id).copied().unwrap_or(*id);
        }
        position
    }

    /// Gives an entry the candidate's numbers.
    pub(crate) fn translate(&self, entry: &mut Entry) {
        let Entry::Batch(batch) = entry else { return };
        for command in &mut batch.commands {
            let ids = match command {
                Command::Respond(delivery) => std::slice::from_mut(&mut delivery.id),
                Command::FirstAttempt { id, .. } => std::slice::from_mut(id),
                Command::Outbox { change, .. } => match &mut **change {
                    OutboxChange::Retry(selection)
                    | OutboxChange::Resend(selection)
                    | OutboxChange::Drop(selection) => &mut selection.ids[..],
                    _ => continue,
                },
                _ => continue,
            };
            for id in ids {
                *id = self.to_candidate.get(id).copied().unwrap_or(*id);
            }
        }
    }
}

/// The place of a run of the logged version.
pub(crate) fn logged_position(record: &CallRecord) -> CallPosition {
    let plugin = || record.plugin.as_deref().unwrap_or_default().to_owned();
    let within = match &record.called {
        Called::Command { .. } | Called::Rows { .. } => Within::Command,
        // The token of a job is random, so it differs once a version draws other numbers.
        Called::Timer(id) => Within::Timer(plugin(), job_row(id).map_or(&id[..], |it| it.0).into()),
        Called::Schedule { name, due } => Within::Schedule(*due, plugin(), name.clone()),
        Called::Handler { id, .. } => Within::Response(*id),
    };
    (record.index, record.offset, within)
}

#[cfg(test)]
mod tests {
    use hostd_protocol::Reply;

    use super::*;

    fn run(index: u64, requests: &[(&str, RequestId)]) -> CallRecord {
        let requests = requests.iter().map(|&(endpoint, id)| RequestRecord {
            id,
            endpoint: endpoint.into(),
            ..RequestRecord::default()
        });
        CallRecord {
            index,
            offset: 0,
            time: 0,
            principal: String::new(),
            plugin: None,
            version: String::new(),
            called: Called::Timer(Vec::new()),
            outcome: Ok(Reply::Ok),
            fuel: 0,
            writes: Vec::new(),
            effects: hostd_machine::Effects::default(),
            has_checked_caller: false,
            nested: Vec::new(),
            requests: requests.collect(),
            breaches: Vec::new(),
        }
    }

    #[test]
    fn each_run_of_a_schedule_has_its_own_requests() {
        let runs = |first: RequestId| {
            let all = [("a", 1), ("b", 1), ("a", 2)].into_iter().zip(first..);
            all.map(|((name, due), id)| CallRecord {
                called: Called::Schedule {
                    name: name.into(),
                    due,
                },
                ..run(1, &[("mail", id)])
            })
        };
        let mut ids = RequestIds::default();
        runs(1).for_each(|it| ids.note_logged(&it));
        ids.begin_at(1);
        runs(5).for_each(|it| ids.note_candidate(&it));
        assert_eq!(ids.to_candidate, [(1, 5), (2, 6), (3, 7)].into());
    }

    #[test]
    fn a_request_more_or_less_does_not_shift_the_responses() {
        let mut ids = RequestIds::default();
        ids.note_logged(&run(1, &[("pay", 1)]));
        ids.note_logged(&run(2, &[("pay", 2), ("mail", 3)]));
        ids.note_logged(&run(3, &[("pay", 4)]));
        ids.begin_at(2);
        ids.note_candidate(&run(2, &[("audit", 2), ("audit", 3), ("pay", 4)]));
        ids.note_candidate(&run(3, &[("pay", 5)]));
        assert_eq!(ids.to_candidate, [(2, 4), (3, NONE), (4, 5)].into());
        assert_eq!(ids.to_logged, [(4, 2), (5, 4)].into());
    }
}
