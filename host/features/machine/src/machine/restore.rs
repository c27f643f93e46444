//! Makes a new cluster's state from a snapshot. Only the rows that name the cluster, its members and their target are
//! replaced, sessions and logins end, and the outbox is paused.
//!
//! It must not know: where the snapshot comes from.

use std::io;
use std::sync::Arc;

use hostd_kernel::sandbox::Engine;
use hostd_kernel::state::system::{BOOTSTRAP, ENGINE, MEMBERSHIP, PARENT, RUNNING, Running};
use hostd_protocol::Policy;
use hostd_store::{InstallError, Revision, Row, StateDigest, Table, decode, encode, read_rows};
use redb::StorageBackend;

use super::Machine;
use crate::access::{restored, rows, tokens};
use crate::logins::EPOCH;
use crate::outbox::endpoints::{LOGGED_AFTER, PAUSES};
use crate::{Fault, LaterPolicy, OpenError, Position};

/// Sums of the rows of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotSum {
    /// How many there are.
    pub rows: u64,
    /// Digest of the state.
    pub digest: [u8; 32],
    /// Digest of all rows except those that name the cluster, its members and their engine, its sessions, and the pauses
    /// of its outbox. It is equal for a state and a state restored from it.
    pub contents: [u8; 32],
}

/// Reads a whole snapshot of the checkpoint at `expected` and checks it. Nothing is kept.
///
/// # Errors
/// [`InstallError::Damaged`] when the chunks are not exactly this one whole snapshot.
pub fn check_snapshot(
    expected: Position,
    chunks: impl Iterator<Item = io::Result<Vec<u8>>>,
) -> Result<SnapshotSum, InstallError> {
    let mut contents = StateDigest::default();
    let running_key = Table::System.key(&[RUNNING]);
    let summed = read_rows(expected, chunks, |key, row, hash| {
        if *running_key == *key {
            let running = Running {
                next_session: 0,
                ..decode(&row.value)?
            };
            let row = Row {
                revision: Revision::default(),
                value: encode(&running).into(),
            };
            contents.add(&row.hash(key));
        } else if !is_of_the_cluster(key) {
            contents.add(hash);
        }
        Ok(())
    })?;
    Ok(SnapshotSum {
        rows: summed.rows,
        digest: summed.digest.to_bytes(),
        contents: contents.to_bytes(),
    })
}

/// Writes the state of a snapshot to an empty database, as the state of a new cluster with these members. The cluster's
/// log continues after `begin`. Clock, bootstrap time, cluster version and everything else continue unchanged.
///
/// The snapshot can be of any target. Results depend on the target only while entries are applied, and none is applied
/// here, so the new cluster has the target of `engine`.
///
/// Returns whether the state has endpoints. Its outbox is paused then.
///
/// # Errors
/// [`InstallError::Damaged`] when the chunks are not exactly the whole snapshot of the checkpoint at
/// `expected`. The database is of no use then.
pub fn restore(
    engine: Arc<Engine>,
    backend: impl StorageBackend,
    expected: Position,
    begin: Position,
    chunks: impl Iterator<Item = io::Result<Vec<u8>>>,
    cluster: &str,
    membership: &[u8],
) -> Result<bool, InstallError> {
    let engine = Arc::new(Arc::unwrap_or_clone(engine).for_restore());
    let mut machine = Machine::open(engine, backend).map_err(|error| match error {
        OpenError::Fault(fault) => fault,
        other => Fault::Storage(other.to_string()),
    })?;
    machine.install(expected, chunks)?;
    Ok(machine.begin_anew(begin, cluster, membership)?)
}

impl Machine {
    /// Takes away the access that any `later` state of the cluster lacks, and ends all join tokens. Returns what is withheld, or
    /// why that cannot be decided. Call it right before [`Machine::begin_anew`], with the same position.
    pub fn keep_revocations(
        &mut self,
        later: &[LaterPolicy],
        begin: Position,
    ) -> Result<Result<Vec<String>, String>, Fault> {
        let (layers, before) = (&mut self.kernel.state.layers, &*self.features.policy);
        let revision = Revision::start_of(begin.index);
        let mut policy = Policy::clone(before);
        let each = later
            .iter()
            .map(|it| restored::keep_revocations(&mut policy, &it.with_unseen(before)));
        let withheld = each.collect::<Result<Vec<_>, _>>().map(|it| it.concat());
        if withheld.is_ok() && policy != *before {
            rows::save(&policy, before, layers, revision);
        }
        tokens::revoke_all(layers, revision)?;
        Ok(withheld)
    }
}

/// Whether a row names the cluster, its members or their engine, is of a session, ends logins, or tells its outbox what it may send. Only these rows, and
/// the number of the next session, can differ between a state and a state restored from it.
fn is_of_the_cluster(key: &[u8]) -> bool {
    let system = |name: &[u8]| Table::System.key(&[name]);
    key.first() == Some(&(Table::Session as u8))
        || [
            ENGINE,
            BOOTSTRAP,
            MEMBERSHIP,
            PARENT,
            PAUSES,
            LOGGED_AFTER,
            EPOCH,
        ]
        .iter()
        .any(|name| *system(name) == *key)
}
