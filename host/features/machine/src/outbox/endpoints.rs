//! The settings of endpoints, and which are paused.

use std::collections::BTreeMap;

use hostd_protocol::outbox::{ENDPOINTS_MAX, Endpoint, EndpointOptions, Pause, RequestId, shown};
use hostd_protocol::{Rejection, RejectionCode};
use hostd_store::{Key, Layers, Revision, Table, Writes, decode, decode_with, encode_with};
use serde::{Deserialize, Serialize};

use super::rows::{self, Backlog, endpoint_key};
use super::{OutboxVersion, Queue};
use crate::Fault;

/// The name of the row with the [`Pauses`]. They belong to the cluster and not to its data: a restore replaces them.
pub(crate) const PAUSES: &[u8] = b"outbox pauses";

/// The name of the row with the id after which every request has its first attempt logged. A restore or a move raises it,
/// because the old cluster may have sent any request up to then.
pub(crate) const LOGGED_AFTER: &[u8] = b"outbox attempts";

pub(super) fn logged_after_key() -> Key {
    Table::System.key(&[LOGGED_AFTER])
}

/// Records that first attempts are logged from now on, unless they are already.
pub(super) fn begin_logging(layers: &Layers, writes: &mut Writes) -> Result<(), Fault> {
    if layers.get(&logged_after_key())?.is_none() {
        rows::put(writes, logged_after_key(), &last_id(layers)?);
    }
    Ok(())
}

/// No request has had a higher id.
pub(super) fn last_id(layers: &Layers) -> Result<RequestId, Fault> {
    Ok(OutboxVersion::load(layers)?.ready)
}

/// Which endpoints are paused, and why.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Pauses {
    /// For all endpoints without an exception, also for those that are added later.
    all: Option<Pause>,
    exceptions: BTreeMap<String, Option<Pause>>,
}

impl Pauses {
    fn key() -> Key {
        Table::System.key(&[PAUSES])
    }

    pub(crate) fn load(layers: &Layers) -> Result<Self, Fault> {
        Ok(layers.value(&Self::key())?.unwrap_or_default())
    }

    pub(crate) fn save(&self, writes: &mut Writes) {
        rows::put(writes, Self::key(), self);
    }

    pub(crate) fn of(&self, endpoint: &str) -> Option<Pause> {
        self.exceptions.get(endpoint).copied().unwrap_or(self.all)
    }

    /// Pauses one endpoint, or all. One that is paused keeps its reason.
    pub(crate) fn pause(&mut self, endpoint: Option<&str>) {
        if let Some(endpoint) = endpoint {
            let reason = self.of(endpoint).unwrap_or(Pause::Operator);
            self.exceptions.insert(endpoint.to_owned(), Some(reason));
            return;
        }
        self.all.get_or_insert(Pause::Operator);
        for pause in self.exceptions.values_mut() {
            pause.get_or_insert(Pause::Operator);
        }
    }

    /// Resumes one endpoint, also if all are paused, or all.
    pub(crate) fn resume(&mut self, endpoint: Option<&str>) {
        match endpoint {
            Some(endpoint) => drop(self.exceptions.insert(endpoint.to_owned(), None)),
            None => *self = Self::default(),
        }
    }

    /// Pauses the outbox of a restored state, if it has endpoints. Returns whether it has.
    pub(crate) fn after_restore(layers: &mut Layers, revision: Revision) -> Result<bool, Fault> {
        let has_endpoints = !backlogs(layers)?.is_empty();
        if has_endpoints {
            layers.set_value(Self::key(), &Self::restored(), revision);
            if layers.get(&logged_after_key())?.is_some() {
                let last = last_id(layers)?;
                layers.set_value(logged_after_key(), &last, revision);
            }
        }
        Ok(has_endpoints)
    }

    pub(crate) fn restored() -> Self {
        Self {
            all: Some(Pause::Restored),
            ..Self::default()
        }
    }

    /// Whether they were saved by an entry after this index.
    pub(crate) fn are_newer_than(layers: &Layers, index: u64) -> Result<bool, Fault> {
        let row = layers.get(&Self::key())?;
        Ok(row.is_some_and(|it| it.revision.index > index))
    }
}

/// The names of all endpoints, sorted, with their backlogs.
pub(crate) fn backlogs(layers: &Layers) -> Result<Vec<(String, Backlog)>, Fault> {
    let rows = layers.table(Table::Backlog)?.map(|item| {
        let (key, row) = item?;
        let name = String::from_utf8_lossy(&key[1..]).into_owned();
        Ok((name, decode(&row.value)?))
    });
    rows.collect()
}

/// Whether a plugin has requests in the outbox. Failed ones count, because a retry runs their handlers.
pub(crate) fn has_requests(layers: &Layers, plugin: &str) -> Result<bool, Fault> {
    for (endpoint, _) in backlogs(layers)? {
        let sender: Option<super::rows::Sender> =
            layers.value(&super::rows::sender_key(&endpoint, plugin))?;
        if sender.is_some_and(|sender| sender.pending + sender.failed > 0) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The backlog of an endpoint that an operator names.
pub(crate) fn backlog(layers: &Layers, name: &str) -> Result<Result<Backlog, Rejection>, Fault> {
    let backlog = layers.value(&endpoint_key(Table::Backlog, name))?;
    Ok(backlog.ok_or_else(|| {
        let name = shown(name);
        let message = format!("no endpoint is named '{name}'; see `hostctl endpoint list`");
        Rejection::new(RejectionCode::NotFound, message)
    }))
}

pub(crate) fn settings(layers: &Layers, name: &str) -> Result<Option<Endpoint>, Fault> {
    layers.value(&endpoint_key(Table::Endpoint, name))
}

/// `None` if the endpoint has no options, which always holds before cluster version 13.
pub(crate) fn options(layers: &Layers, name: &str) -> Result<Option<EndpointOptions>, Fault> {
    let Some(row) = layers.get(&endpoint_key(Table::Endpoint, name))? else {
        return Ok(None);
    };
    Ok(decode_with::<Endpoint, EndpointOptions>(&row.value)?.1)
}

/// Adds an endpoint, or replaces its settings. `new_options` is `None` if the client may not know that there are options.
#[hostd_planted::site("old-client-drops-options")]
pub(crate) fn set(
    layers: &Layers,
    writes: &mut Writes,
    endpoint: &Endpoint,
    new_options: Option<&EndpointOptions>,
    cluster_version: u32,
) -> Result<Result<(), Rejection>, Fault> {
    let check = |options: &EndpointOptions| options.check_in(endpoint, cluster_version);
    if let Err(message) = new_options.map_or_else(|| endpoint.check(), check) {
        return Ok(Err(Rejection::new(RejectionCode::InvalidArgument, message)));
    }
    let name = &endpoint.name;
    if new_options.is_none()
        && let Some(options) = options(layers, name)?
    {
        let flags: Vec<_> = options
            .iter()
            .map(|(flag, _)| format!("--{flag}"))
            .collect();
        let message = format!(
            "the endpoint '{name}' has options that this change would drop ({}); use hostctl 0.4.0 or later, or \
             `Client::set_endpoint_with`",
            flags.join(", ")
        );
        return Ok(Err(Rejection::new(RejectionCode::InvalidArgument, message)));
    }
    let before = backlog(layers, name)?.ok();
    if before.is_none() && backlogs(layers)?.len() >= ENDPOINTS_MAX {
        let message = format!(
            "a cluster can have {ENDPOINTS_MAX} endpoints; remove one with `hostctl endpoint remove NAME`"
        );
        return Ok(Err(Rejection::new(RejectionCode::TooLarge, message)));
    }
    forbid_plugins(layers, writes, name)?;
    let mut queue = Queue::new(layers, writes, name);
    for plugin in &endpoint.plugins {
        queue.change_sender(plugin, |sender| sender.is_permitted = true)?;
    }
    let backlog = Backlog {
        requests_max: endpoint.backlog_max,
        bytes_max: endpoint.backlog_bytes_max,
        ..before.unwrap_or_default()
    };
    rows::put(writes, endpoint_key(Table::Backlog, name), &backlog);
    let row = encode_with(endpoint, new_options.filter(|it| !it.is_empty()));
    writes.insert(endpoint_key(Table::Endpoint, name), Some(row.into()));
    Ok(Ok(()))
}

/// Removes an endpoint, unless it has requests.
pub(crate) fn remove(
    layers: &Layers,
    writes: &mut Writes,
    name: &str,
) -> Result<Result<(), Rejection>, Fault> {
    let (pending, failed) = match backlog(layers, name)? {
        Ok(backlog) => (backlog.pending, backlog.failed),
        Err(unknown) => return Ok(Err(unknown)),
    };
    if pending + failed > 0 {
        let message = format!(
            "the endpoint '{name}' has {pending} pending and {failed} failed requests; let them end, or give them \
             up with `hostctl outbox drop {name} --all`"
        );
        let code = RejectionCode::Rejected("in_use".into());
        return Ok(Err(Rejection::new(code, message)));
    }
    forbid_plugins(layers, writes, name)?;
    writes.insert(endpoint_key(Table::Backlog, name), None);
    writes.insert(endpoint_key(Table::Endpoint, name), None);
    let mut pauses = Pauses::load(layers)?;
    if pauses.exceptions.remove(name).is_some() {
        pauses.save(writes);
    }
    Ok(Ok(()))
}

/// Takes an endpoint from the plugins that its settings have so far.
fn forbid_plugins(layers: &Layers, writes: &mut Writes, name: &str) -> Result<(), Fault> {
    let mut queue = Queue::new(layers, writes, name);
    for plugin in settings(layers, name)?.iter().flat_map(|it| &it.plugins) {
        queue.change_sender(plugin, |sender| sender.is_permitted = false)?;
    }
    Ok(())
}
