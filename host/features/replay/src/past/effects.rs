//! All that one command has changed, with the rows as they are stored: for `hostctl table undo`. The command that begins a
//! transaction stands for all of its calls.

use std::{collections::BTreeMap, io};

use hostd_machine::{CallRecord, Subject};
use hostd_protocol::{
    Entry, Revision, database,
    past::{Answer, Effects, StoredChange},
    timers::job_of,
};

use super::inquiry::{ANSWER_BYTES, Inquiry, Step};
use super::rows::is_index_entry;
use super::source::Result;
use crate::log::{command_lines, of_command};
use hostd_backup::{Content, HistoryError, content};

/// Jobs are named one by one until the other effects have so many entries. Further ones count as keys.
const NAMED_MAX: usize = 20;

impl Inquiry<'_> {
    pub(crate) fn effects(&mut self, revision: Revision, skipped_rows: u64) -> Result<Answer> {
        let (Revision { index, position }, extent) = (revision, &self.extent);
        let absent = || {
            HistoryError::Absent(format!(
                "the log has no command {revision}; `hostctl log show` lists revisions, and `hostctl backup status` shows gaps"
            ))
        };
        if index < extent.checkpoints[0].0 {
            return Ok(Answer::OutOfReach(self.point(extent.checkpoints[0])));
        }
        let interval = extent.interval_of(index).map(|it| extent.until_gap(it));
        let mut player = self.play(
            interval
                .filter(|it| it.contains(&index))
                .ok_or_else(absent)?,
        )?;
        while player.entries.left.start < index && self.step(&mut player)?.is_some() {}
        let view = player.replay.view();
        let step = self.step(&mut player)?.ok_or_else(absent)?;
        let lines = command_lines(
            &step.entry,
            &step.plugins,
            Some(&step.applied),
            &step.records,
        )?;
        let positions = positions(&step, position)?;
        let records = positions
            .iter()
            .flat_map(|it| of_command(&step.records, *it));
        let mut effects = Effects {
            cluster: view.cluster().unwrap_or_default().into(),
            line: self.dated(lines.get(position as usize).ok_or_else(absent)?.clone()),
            commands: lines.len() as u32,
            schemas: BTreeMap::new(),
            rows: Vec::new(),
            has_more: false,
            others: others(records),
        };
        let (mut to_skip, mut bytes, mut schemas) = (skipped_rows, 0, BTreeMap::new());
        let bytes_max = if self.extent.is_node {
            2 * ANSWER_BYTES
        } else {
            usize::MAX
        };
        // Each key's value before the first write, and after the last.
        let mut written = BTreeMap::new();
        self.each_write(
            view.clone(),
            &step,
            &positions,
            |_, plugins, plugin, key, values| {
                if let Some(schema) = plugins
                    .schema(&plugin)
                    .filter(|it| !is_index_entry(it, key) && !it.is_sequence(key))
                {
                    let [old, new] = values.map(|value| value.map(<[u8]>::to_vec));
                    let first = (schema.clone(), old, None);
                    written.entry((plugin, key.to_vec())).or_insert(first).2 = new;
                }
            },
        )?;
        written.retain(|_, (_, old, new)| old != new);
        for ((plugin, key), (schema, old, new)) in written {
            let Some((table, key)) = schema.table_of(&key) else {
                // The id of a job's timer is the key of its row and a token, which the job's name leaves out.
                let id = [&key[..], &[0; 16][..]].concat();
                let is_job = job_of(&id).is_some_and(|(kind, _)| schema.job_named(kind).is_some());
                let what = if is_job && effects.others.len() < NAMED_MAX {
                    let verb = match (old, new) {
                        (None, _) => "started",
                        (_, None) => "cancelled or finished",
                        _ => "changed",
                    };
                    format!(
                        "the {verb} {} of {plugin}",
                        view.timers().timer_name(&plugin, &id)
                    )
                } else {
                    format!("keys of {plugin} outside of tables")
                };
                *effects.others.entry(what).or_default() += 1;
                continue;
            };
            schemas.insert(database::split(&plugin).0.to_owned(), schema.clone());
            if to_skip > 0 {
                to_skip -= 1;
            } else if bytes >= bytes_max {
                effects.has_more = true;
            } else {
                bytes += plugin.len() + table.name.len() + key.len();
                bytes += old.iter().chain(&new).map(Vec::len).sum::<usize>();
                effects.rows.push(StoredChange {
                    plugin,
                    table: table.name.clone(),
                    key: key.to_vec().into(),
                    old: old.map(Into::into),
                    new: new.map(Into::into),
                });
            }
        }
        for (name, schema) in schemas {
            effects.schemas.insert(
                name,
                serde_json::to_string(&*schema).map_err(io::Error::from)?,
            );
        }
        if positions.iter().any(|it| step.switch(*it).is_some()) {
            effects
                .others
                .insert("changes of a plugin, or of a whole database".into(), 1);
        }
        Ok(Answer::Effects(Box::new(effects)))
    }
}

/// The position of a command and, if it begins a transaction, those of its calls.
fn positions(step: &Step, first: u32) -> Result<Vec<u32>> {
    let Content::Entry(Entry::Batch(batch)) = content(&step.entry)? else {
        return Ok(vec![first]);
    };
    let command = batch.commands.get(first as usize);
    let calls = command.and_then(|it| Some(it.begins_transaction()?.1));
    let rest = first..batch.commands.len() as u32;
    Ok(rest.take(1 + calls.unwrap_or(0) as usize).collect())
}

/// The timers and the requests of some calls.
fn others<'a>(records: impl Iterator<Item = &'a CallRecord>) -> BTreeMap<String, u64> {
    let mut others = BTreeMap::new();
    for record in records {
        let nested = record.nested.iter().filter(|it| it.took_effect);
        let changes = nested.flat_map(|it| &it.writes).chain(&record.writes);
        let timers = changes
            .filter(|it| it.subject == Subject::Timer)
            .map(|_| "timers");
        for what in timers.chain(record.requests.iter().map(|_| "requests of the outbox")) {
            *others.entry(what.into()).or_default() += 1;
        }
    }
    others
}
