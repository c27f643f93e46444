//! Tries a new version of a plugin: runs the last calls that reach it again, on the version that is installed and on the new
//! one, and reports the differences. All plugins are replayed, so callers and callees have the state that they had. Logged
//! responses run their handlers; nothing is sent.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt::Write as _,
    sync::Arc,
};

use hostd_machine::{Called, Catalogue, Plugin, Replay, TurnEnds};
use hostd_protocol::{
    Command, Entry, Revision, dry_run::DryRunReport, migration::UpgradeOptions, rows::write::Part,
};
use hostd_replica::types::{LogEntry, position};
use hostd_schema::Dates;

use super::comparison::Comparison;
use super::request_ids::{CallPosition, RequestIds, logged_position};
use super::tally::{Tally, compile, take_over_past};
use crate::log::inner::involves;
use crate::log::run::{Keys, Run};
use hostd_backup::{Content, content};
use hostd_backup::{History, HistoryError, apply};

/// The most differences that are reported. All are counted.
const DIFFERENCES_MAX: usize = 100;

/// Replays the last `last` calls of a plugin on another version of it.
#[hostd_planted::site("try-late")]
pub fn dry_run(
    history: &History,
    component: &[u8],
    last: usize,
    options: UpgradeOptions,
) -> Result<DryRunReport, HistoryError> {
    let mut present = history.replay_source.begin(0)?;
    let checkpoint = present.position().map_or(0, |position| position.index);
    let version = compile(&present, component)?;
    let name = version.description().name.clone();
    present.record_effects(&version);
    let digest = |replay: &Replay| replay.catalogue().plugin(&name).map(Plugin::digest);
    let mut available = 0;
    let mut calls: VecDeque<Run> = VecDeque::new();
    let mut ids = RequestIds::default();
    // The runs before the first call, in its entry. Those of timers do not come in the order of their positions.
    let mut earlier: BTreeSet<CallPosition> = BTreeSet::new();
    let mut turn_ends = BTreeMap::new();
    history.play(&mut present, history.last(), |entry, replay| {
        let ran = digest(replay);
        for run in runs_of(replay, entry, &content(entry)?)? {
            ids.note_logged(&run.record);
            if !involves(&run.record, &name) {
                continue;
            }
            available += 1;
            calls.push_back(run);
            if calls.len() > last
                && let Some(Run { record, .. }) = calls.pop_front()
            {
                if earlier.first().is_some_and(|it| it.0 < record.index) {
                    earlier.clear();
                }
                earlier.insert(logged_position(&record));
            }
        }
        // The same upgrade would replace the candidate, so only later calls can be compared.
        if digest(replay) != ran {
            calls.clear();
        }
        let ends = Some(replay.turn_ends()).filter(|it| *it != TurnEnds::default());
        turn_ends.extend(ends.map(|ends| (entry.log_id.index(), ends)));
        Ok(true)
    })?;
    let plugins = present.catalogue();
    let dates = present.view().schema_dates();
    let mut tally = Tally::begin(
        present,
        (&version, component),
        options,
        Replay::audit_converted,
    )?;
    (tally.report.calls.checkpoint, tally.report.calls.available) = (checkpoint, available);
    let wanted = calls.len();
    tally.report.before_upgrade = available.min(last as u64) - wanted as u64;
    if tally.report.before_upgrade > 0 {
        tally.report.calls.takes_over += "; calls before the last upgrade are left out";
    }
    // To repeat the calls, the other version takes over the state as it was before the first of them.
    let mut begun = None;
    while let (None, None, Some(first)) = (&begun, &tally.report.refusal, calls.front()) {
        let start = first.record.index;
        let mut candidate = replay_before(history, checkpoint, start)?;
        if take_over_past(&mut candidate, component, options)?.is_ok() {
            begun = Some((candidate, start));
        } else {
            // What it refuses was repaired since. Each attempt is a replay, so there must be few.
            let middle = calls[(calls.len() - 1) / 2].record.index;
            calls.retain(|run| run.record.index > middle);
        }
    }
    if calls.len() < wanted {
        let _ = write!(
            tally.report.calls.takes_over,
            "; it cannot take over older rows, which leaves out {} of the calls",
            wanted - calls.len()
        );
        let reason = "the version cannot take over the rows of their time";
        tally
            .report
            .omit("calls", (wanted - calls.len()) as u64, reason);
    }
    let newest = calls.back().map(|it| (it.record.index, it.record.offset));
    let (Some((mut candidate, start)), Some((index, position))) = (begun, newest) else {
        return Ok(tally.finish());
    };
    ids.begin_at(start);
    candidate.record_effects(&version);
    tally.check_ownership(&mut candidate);
    let mut others = repeat(
        history,
        &mut candidate,
        (&name, &plugins),
        &calls,
        ids,
        turn_ends,
    )?;
    others.retain(|at, _| !earlier.contains(at));
    for run in &mut calls {
        tally.convert(&mut candidate, run)?;
    }
    compare(&mut tally, &calls, others, dates);
    tally.audit(Revision { index, position }, &candidate.view(), None)?;
    Ok(tally.finish())
}

/// Replays the log from a checkpoint until just before the entry at `start`.
fn replay_before(history: &History, checkpoint: u64, start: u64) -> Result<Replay, HistoryError> {
    let mut replay = history.replay_source.begin(0)?;
    if replay.position().map_or(0, |position| position.index) != checkpoint {
        return Err(HistoryError::Moved);
    }
    history.play(&mut replay, start.saturating_sub(1), |entry, replay| {
        apply(replay, entry)?;
        Ok(true)
    })?;
    Ok(replay)
}

/// Plays the rest of the log on the candidate. Returns its runs of the calls, and later ones that reach the plugin.
fn repeat(
    history: &History,
    candidate: &mut Replay,
    (plugin, running): (&str, &Catalogue),
    calls: &VecDeque<Run>,
    mut ids: RequestIds,
    mut turn_ends: BTreeMap<u64, TurnEnds>,
) -> Result<BTreeMap<CallPosition, Run>, HistoryError> {
    let wanted: BTreeSet<_> = calls
        .iter()
        .map(|run| logged_position(&run.record))
        .collect();
    // Others come before the first call that is compared, in the same entry.
    let first = calls.front().map(|run| logged_position(&run.record));
    let mut others = BTreeMap::new();
    // What is secret now stays hidden if the candidate omits the mark.
    let secrets = running.secret_names();
    let hide = |plugins: Arc<Catalogue>| (Arc::new(plugins.hiding(&secrets)), plugins);
    let mut hiding = hide(candidate.catalogue());
    history.play(candidate, history.last(), |entry, replay| {
        replay.end_turns_at(turn_ends.remove(&entry.log_id.index()).unwrap_or_default());
        let mut content = content(entry)?;
        if let Content::Entry(entry) = &mut content {
            ids.translate(entry);
            retype(entry, [running, &replay.catalogue()]);
        }
        for mut run in runs_of(replay, entry, &content)? {
            if !Arc::ptr_eq(&run.plugins, &hiding.1) {
                hiding = hide(run.plugins);
            }
            run.plugins = Arc::clone(&hiding.0);
            ids.note_candidate(&run.record);
            let at = ids.candidate_position(&run.record);
            let is_wanted = wanted.contains(&at) && run.record.plugin.is_some();
            if is_wanted || (involves(&run.record, plugin) && Some(&at) >= first.as_ref()) {
                others.insert(at, run);
            }
        }
        Ok(true)
    })?;
    Ok(others)
}

/// Lets the candidate take the rows that admins have written for the running version, unless it migrates.
fn retype(entry: &mut Entry, versions: [&Catalogue; 2]) {
    let Entry::Batch(batch) = entry else { return };
    let retype = |part: &mut Part| {
        let [old, new] = versions.map(|it| it.schema(&part.plugin));
        let (old, new) = old
            .zip(new)
            .filter(|(old, new)| old.state_version == new.state_version)?;
        let (old_table, table) = old.table(&part.table).zip(new.table(&part.table))?;
        if let Some(keep) = &mut part.keep {
            let given = old
                .row_fields(old_table)
                .iter()
                .zip(0..)
                .filter(|it| !keep.fields.contains(&it.1));
            let given: BTreeSet<_> = given.map(|it| &it.0.name).collect();
            let kept = new
                .row_fields(table)
                .iter()
                .zip(0..)
                .filter(|it| !given.contains(&it.0.name));
            keep.fields = kept.map(|it| it.1).collect();
        }
        (part.row_type == old.row_type(old_table)).then(|| new.row_type(table))
    };
    for command in &mut batch.commands {
        let Command::Rows { write, .. } = command else {
            continue;
        };
        for part in &mut write.parts {
            part.row_type = retype(part).unwrap_or(part.row_type);
        }
    }
}

/// Applies an entry with this content, and returns what it ran.
fn runs_of(
    replay: &mut Replay,
    entry: &LogEntry,
    content: &Content,
) -> Result<Vec<Run>, HistoryError> {
    let plugins = replay.catalogue();
    let (_, records) = replay.apply(position(&entry.log_id), content.input())?;
    let calls = records
        .into_iter()
        .filter(|it| !matches!(it.called, Called::Rows { .. }));
    let runs = calls.map(|record| Run {
        record,
        term: entry.log_id.committed_leader_id().term,
        plugins: Arc::clone(&plugins),
        keys: Keys::AsWritten,
    });
    Ok(runs.collect())
}

/// Counts the calls, and keeps the first differences.
fn compare(
    tally: &mut Tally,
    calls: &VecDeque<Run>,
    mut others: BTreeMap<CallPosition, Run>,
    dates: Dates,
) {
    let comparison = Comparison { dates };
    let mut note = |runs: [Option<&Run>; 2]| {
        if let Some((difference, _)) = tally.add(comparison, runs)
            && tally.report.calls.differences.len() < DIFFERENCES_MAX
        {
            tally.report.calls.differences.push(difference);
        }
    };
    for run in calls {
        let other = others.remove(&logged_position(&run.record));
        note([Some(run), other.as_ref()]);
    }
    for run in others.values() {
        note([None, Some(run)]);
    }
}
