//! Counts the calls of this node's clients, their duration, and their errors.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hostd_gateway::{CallResult, CommandStats};
use hostd_protocol::CallError;
use hostd_replica::Distribution;
use hostd_schema::ResolvedCall;
use parking_lot::{Mutex, RwLock};

/// The counters, by plugin and command. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Calls(Arc<RwLock<Table>>);

/// Has only commands that a plugin has or had, so that clients cannot make it grow. Calls of unknown commands are
/// counted under an empty name.
type Table = BTreeMap<String, BTreeMap<String, Arc<CommandCalls>>>;

/// Calls of one command.
#[derive(Debug, Default)]
pub(crate) struct CommandCalls {
    pub(crate) took: Distribution,
    failed: Mutex<BTreeMap<String, u64>>,
}

impl CommandCalls {
    /// Counts calls that were answered together.
    fn ended(&self, took: Duration, results: &[CallResult]) {
        self.took.observe_many(took, results.len() as u64);
        for error in results.iter().filter_map(|result| result.as_ref().err()) {
            if matches!(error, CallError::Rejected(rejection) if rejection.is_would_block()) {
                continue;
            }
            let mut failed = self.failed.lock();
            match failed.get_mut(error.code()) {
                Some(count) => *count += 1,
                None => drop(failed.insert(error.code().to_owned(), 1)),
            }
        }
    }

    /// The number of errors, by code.
    pub(crate) fn failed(&self) -> BTreeMap<String, u64> {
        self.failed.lock().clone()
    }
}

impl Calls {
    /// Counts calls that were answered together.
    pub(crate) fn count(&self, calls: &[ResolvedCall], results: &[CallResult], took: Duration) {
        // Most calls of a pipeline repeat the command before.
        let command = |call: &ResolvedCall| call.spec().map(Arc::as_ptr);
        let answered = &calls[..calls.len().min(results.len())];
        let mut first = 0;
        for run in answered.chunk_by(|one, next| command(one) == command(next)) {
            self.of(&run[0])
                .ended(took, &results[first..first + run.len()]);
            first += run.len();
        }
    }

    fn of(&self, call: &ResolvedCall) -> Arc<CommandCalls> {
        let (plugin, command) = match call.spec() {
            Some(spec) => (spec.plugin(), spec.description().name.as_str()),
            None => ("", ""),
        };
        let known = {
            let table = self.0.read();
            table
                .get(plugin)
                .and_then(|commands| commands.get(command))
                .cloned()
        };
        known.unwrap_or_else(|| {
            let mut table = self.0.write();
            let commands = table.entry(plugin.to_owned()).or_default();
            Arc::clone(commands.entry(command.to_owned()).or_default())
        })
    }

    /// The sums for each name of a command, in all plugins.
    pub(crate) fn by_name(&self) -> BTreeMap<String, CommandStats> {
        let mut all = BTreeMap::<_, CommandStats>::new();
        for ((_, name), calls) in self.all() {
            let stats = all.entry(name.to_ascii_lowercase()).or_default();
            stats.calls += calls
                .took
                .buckets()
                .iter()
                .map(|(_, count)| count)
                .sum::<u64>();
            stats.duration_us += (calls.took.sum_seconds() * 1e6) as u64;
            for (code, count) in calls.failed() {
                match code.as_str() {
                    "permission_denied" | "wrong_arity" => stats.rejected += count,
                    _ => stats.failed += count,
                }
            }
        }
        all.remove("");
        all
    }

    /// Every command that was called, sorted by plugin and name.
    pub(crate) fn all(&self) -> BTreeMap<(String, String), Arc<CommandCalls>> {
        let table = self.0.read();
        let each = table.iter().flat_map(|(plugin, commands)| {
            commands
                .iter()
                .map(move |(command, calls)| ((plugin.clone(), command.clone()), Arc::clone(calls)))
        });
        each.collect()
    }
}
