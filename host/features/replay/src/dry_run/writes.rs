//! Compares what two versions of a plugin wrote in one call. Rows and the states of jobs are compared after each version's own
//! schema has decoded them. What neither version has changed is no difference, so writing an equal row is none.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::time::{Duration, UNIX_EPOCH};

use hostd_machine::{Changed, ChangedKind, Effects};
use hostd_protocol::text::excerpts;
use hostd_protocol::timers::{job_name, job_row};
use hostd_protocol::{Compared, TimeNs, WriteDifference, Written};
use hostd_schema::{COUNTER_TAG, Dates, Job, SEQUENCE_TAG, Schema, Table};
use serde_bytes::ByteBuf;
use serde_json::Value;

use super::disclosure::{Disclosure, MASK};
use crate::log::secrets::{HIDDEN, has_secret_key, stores_secret};
use crate::past::rows::split_database;

/// Length of the random token that the id of a job's timer ends with, and its state begins with. It is not compared.
const JOB_TOKEN_BYTES: usize = 16;

/// The most changes that are reported for one call.
pub(crate) const WRITES_MAX: usize = 20;
/// Bytes that are reported of a value that is too long.
const EXCERPT_BYTES: usize = 256;
/// The JSON of a row, or the description of a request, is reported whole up to this size.
pub(crate) const WHOLE_BYTES: usize = 2 << 10;

/// What a call did to one plugin.
#[derive(Clone, Copy)]
pub(crate) struct Writes<'a> {
    pub(crate) effects: &'a Effects,
    pub(crate) plugin: &'a str,
    /// The schema that decodes the values.
    pub(crate) schema: Option<&'a Schema>,
    /// The time of the call.
    pub(crate) time: TimeNs,
}

/// How a value is read.
#[derive(Clone, Copy)]
enum Form<'a> {
    Row(&'a Schema, &'a Table),
    /// The state of a job that has no secret field.
    Job(&'a Schema, &'a Job),
    /// A counter, or the last id of a table.
    Number,
    /// A timer or a login, of a call at this time.
    Due(TimeNs),
    Bytes,
    /// Bytes that may contain a secret field.
    Secret,
}

/// One change.
#[derive(Clone, Copy)]
struct Write<'a> {
    before: Option<&'a [u8]>,
    after: Option<&'a [u8]>,
    form: Form<'a>,
}

/// The kind of a change, whether hostd has made up its name, and the name.
type Name = (ChangedKind, bool, Vec<u8>);

/// The first places that the versions wrote differently, of those that `is_compared` accepts.
pub(crate) fn differences(
    sides: [Option<Writes<'_>>; 2],
    is_compared: impl Fn(&Changed) -> bool,
    dates: Dates,
    disclosure: &impl Deref<Target = Disclosure>,
) -> Vec<WriteDifference> {
    let [present, candidate] = sides.map(|side| {
        let all = side.into_iter().flat_map(|side| {
            let changes = side.effects.changes.iter();
            let own = changes.filter(move |it| *it.0.plugin == *side.plugin);
            let compared = own.filter(|it| is_compared(it.0));
            compared.map(move |(place, values)| side.named(place, values, dates))
        });
        // A job that is cancelled and started again has two timers.
        let mut named = BTreeMap::<Name, Write<'_>>::new();
        for (name, write) in all {
            let known = named.entry(name).or_insert(write);
            (known.before, known.after) =
                (known.before.or(write.before), known.after.or(write.after));
        }
        named
    });
    let names: BTreeSet<_> = present.keys().chain(candidate.keys()).collect();
    let differing = names.into_iter().filter_map(|name| {
        let writes = [present.get(name), candidate.get(name)];
        if are_alike(writes, dates) {
            return None;
        }
        let [present, candidate] = written(writes, dates, disclosure);
        let is_unchanged = |side: usize, written: &Written| {
            matches!(written, Written::Value { .. })
                && writes[side].is_none_or(|it| it.is_unchanged(dates))
        };
        Some(WriteDifference {
            is_unchanged: [is_unchanged(0, &present), is_unchanged(1, &candidate)],
            compared: Compared::Own,
            key: ByteBuf::from(shown_name(name, writes, disclosure)),
            timer: name.0 == ChangedKind::Timer,
            present,
            candidate,
        })
    });
    differing.take(WRITES_MAX).collect()
}

/// A name without the key or the id in it, if that may be secret.
fn shown_name(
    (kind, is_made_up, name): &Name,
    writes: [Option<&Write<'_>>; 2],
    disclosure: &Disclosure,
) -> Vec<u8> {
    let is_secret = |it: &&Write<'_>| matches!(it.form, Form::Row(schema, table) if has_secret_key(schema, table));
    let is_secret = writes.iter().flatten().any(is_secret);
    let text = String::from_utf8_lossy(name);
    let own = split_database(name).1;
    let is_job = *is_made_up && own.starts_with(b"job:");
    let is_id = is_job || *kind != ChangedKind::Key;
    if !(is_secret || disclosure.has_secret || (is_id && disclosure.hides_texts)) {
        return name.clone();
    }
    // The name of the table, or the kind of the job, comes from the schema.
    let mut ends = text.match_indices(['/', ':']).map(|it| it.0 + 1);
    let end = ends.nth(is_job.into()).unwrap_or(text.len());
    let (start, key) = text.split_at(if *is_made_up { end } else { 0 });
    let key = if is_secret {
        MASK.into()
    } else {
        disclosure.parts(key, if is_job { "," } else { "/" })
    };
    format!("{start}{key}").into()
}

/// The values of a call that has a secret. Rows keep the names of their fields, and timers their delays.
fn masked(
    values: &[Option<Vec<u8>>; 2],
    forms: [Option<Form<'_>>; 2],
    disclosure: &Disclosure,
) -> [Option<Vec<u8>>; 2] {
    let rows = values
        .each_ref()
        .map(|it| serde_json::from_slice::<Value>(it.as_ref()?).ok());
    [0, 1].map(|side| {
        let text = String::from_utf8_lossy(values[side].as_ref()?);
        let text = match (forms[side]?, rows[side].clone()) {
            (Form::Row(..), Some(Value::Object(mut fields))) => {
                for (name, value) in fields.iter_mut().filter(|it| !disclosure.allows(it.1)) {
                    let differs = rows[0].as_ref().is_some_and(|it| it[name] != *value);
                    *value = if differs {
                        "(another value, may be secret)"
                    } else {
                        MASK
                    }
                    .into();
                }
                Value::Object(fields).to_string()
            }
            (Form::Due(_), _) => match text.rsplit_once(", expires ") {
                Some((user, due)) => format!("{}, expires {due}", disclosure.parts(user, " ")),
                None => text.into(),
            },
            _ => HIDDEN.into(),
        };
        Some(text.into())
    })
}

impl<'a> Writes<'a> {
    /// The kind and the name of the job whose state has this key.
    fn job(self, key: &[u8], dates: Dates) -> Option<(&'a Schema, &'a Job, String)> {
        let schema = self.schema?;
        schema.jobs.iter().find_map(|job| {
            let (_, parts) = schema
                .job_key(job, key.strip_prefix(&*job.prefix())?, dates)
                .ok()?;
            Some((schema, job, job_name(job.name.as_bytes(), &parts)))
        })
    }

    /// A change with its key as people see it.
    fn named(
        self,
        place: &Changed,
        values: &'a [Option<Vec<u8>>; 2],
        dates: Dates,
    ) -> (Name, Write<'a>) {
        let (key, mut values) = (&place.key[..], values.each_ref().map(Option::as_deref));
        let job = match place.kind {
            ChangedKind::Timer => job_row(key).and_then(|(row, _)| self.job(row, dates)),
            _ => self.job(key, dates),
        };
        if job.is_some() && place.kind == ChangedKind::Key {
            values = values.map(|it| it.map(|value| value.get(JOB_TOKEN_BYTES..).unwrap_or(value)));
        }
        let [before, after] = values;
        let row = self.schema.and_then(|it| Some((it, it.table_of(key)?)));
        let is_number = [before, after].iter().flatten().all(|it| it.len() == 8);
        let text = |name: &[u8]| {
            String::from_utf8_lossy(name)
                .trim_end_matches('\0')
                .to_owned()
        };
        let is_secret = || self.schema.is_some_and(|it| stores_secret(it, key));
        let (name, form) = match (place.kind, row, job, key) {
            (ChangedKind::Timer, _, job, _) => (job.map(|it| it.2), Form::Due(self.time)),
            (ChangedKind::Login, ..) => {
                (Some(format!("login:{}", text(key))), Form::Due(self.time))
            }
            (ChangedKind::Database, ..) => (Some("database".into()), Form::Bytes),
            (_, Some((schema, (table, key))), ..) => {
                let key = schema.key_text(table, key, dates);
                let name = key.map(|key| format!("{}/{key}", table.name));
                (name, Form::Row(schema, table))
            }
            (_, _, job, _) if is_secret() => (job.map(|it| it.2), Form::Secret),
            (_, _, Some((schema, job, name)), _) => (Some(name), Form::Job(schema, job)),
            (.., [COUNTER_TAG, name @ ..]) if is_number => {
                (Some(format!("counter:{}", text(name))), Form::Number)
            }
            (.., [SEQUENCE_TAG, name @ ..]) if is_number => {
                (Some(format!("last-id:{}", text(name))), Form::Number)
            }
            _ => (None, Form::Bytes),
        };
        let mut shown = match place.database {
            0 => Vec::new(),
            number => format!("@{number} ").into_bytes(),
        };
        shown.extend(name.as_ref().map_or(key, String::as_bytes));
        (
            (place.kind, name.is_some(), shown),
            Write {
                before,
                after,
                form,
            },
        )
    }
}

/// Whether both versions have left the same value, apart from what neither has changed. An earlier call may have made that
/// differ, and a conversion may take it from the time.
fn are_alike(writes: [Option<&Write<'_>>; 2], dates: Dates) -> bool {
    let [Some(one), Some(other)] = writes else {
        return writes.iter().flatten().all(|it| it.is_unchanged(dates));
    };
    if one.after == other.after || [one, other].iter().all(|it| it.is_unchanged(dates)) {
        return true;
    }
    let afters = [one, other].map(|it| it.decoded(it.after, dates));
    let [Some(first), Some(second)] = &afters else {
        return false;
    };
    let befores = [one, other].map(|it| it.decoded(it.before, dates));
    let (Some((first, second)), [Some(first_before), Some(second_before)]) =
        (first.as_object().zip(second.as_object()), &befores)
    else {
        return first == second;
    };
    first.keys().chain(second.keys()).all(|name| {
        let values = [first.get(name), second.get(name)];
        values[0] == values[1] || values == [first_before.get(name), second_before.get(name)]
    })
}

impl Write<'_> {
    fn is_unchanged(&self, dates: Dates) -> bool {
        let is_after = |before| Some(before) == self.decoded(self.after, dates);
        self.before == self.after || self.decoded(self.before, dates).is_some_and(is_after)
    }

    /// A row with its secret fields, or the state of a job. A field that is none is like one that the version does not have.
    fn decoded(&self, value: Option<&[u8]>, dates: Dates) -> Option<Value> {
        let mut json = match self.form {
            Form::Row(schema, table) if schema.has_secret(&table.row) => {
                let schema = schema.revealing();
                schema.value_json(&schema.table(&table.name)?.row, value?, dates)
            }
            Form::Row(schema, table) => schema.value_json(&table.row, value?, dates),
            Form::Job(schema, job) => schema.job_state(job, value?, dates),
            _ => return None,
        };
        json.iter_mut().for_each(remove_nulls);
        json.ok()
    }

    /// The value after the call, for people. The bytes of a row are never shown, because they contain its secret fields.
    fn shown(&self, dates: Dates, with_nulls: bool) -> Option<Vec<u8>> {
        let value = self.after?;
        let json = match (self.form, value.split_first_chunk::<8>()) {
            (Form::Row(schema, table), _) => schema.value_json(&table.row, value, dates),
            (Form::Job(schema, job), _) => schema.job_state(job, value, dates),
            (Form::Number, Some((number, _))) => Ok(i64::from_le_bytes(*number).into()),
            (Form::Due(now), Some((due, user))) => {
                let due = due_text(TimeNs::from_be_bytes(*due), now, dates);
                return Some(match String::from_utf8_lossy(user).as_ref() {
                    "" => format!("due {due}").into(),
                    user => format!("{user}, expires {due}").into(),
                });
            }
            (Form::Due(_), None) => return Some("failed".into()),
            (Form::Secret, _) => return Some(HIDDEN.into()),
            (Form::Bytes | Form::Number, _) => return Some(value.to_vec()),
        };
        let text = match json {
            Ok(mut json) => {
                if !with_nulls {
                    remove_nulls(&mut json);
                }
                json.to_string()
            }
            Err(error) => format!("(does not fit the schema: {error})"),
        };
        Some(text.into_bytes())
    }
}

/// Such as `in 3days, at 2027-01-05T12:00:00Z`.
fn due_text(due: TimeNs, now: TimeNs, dates: Dates) -> String {
    let date = UNIX_EPOCH + Duration::from_nanos(due.saturating_add_signed(dates.0));
    let date = humantime::format_rfc3339_seconds(date);
    let span = humantime::format_duration(Duration::from_nanos(due.abs_diff(now)));
    if due < now {
        format!("{span} ago, at {date}")
    } else {
        format!("in {span}, at {date}")
    }
}

pub(crate) fn remove_nulls(json: &mut Value) {
    match json {
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        Value::Object(fields) => {
            fields.retain(|_, value| !value.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        _ => {}
    }
}

fn written(writes: [Option<&Write<'_>>; 2], dates: Dates, disclosure: &Disclosure) -> [Written; 2] {
    let is_secret = (writes.iter().flatten()).any(|it| matches!(it.form, Form::Secret));
    let is_json =
        (writes.iter().flatten()).all(|it| matches!(it.form, Form::Row(..) | Form::Job(..)));
    // A version that has not written a key has left the value that the other one has found.
    let sides = [0, 1].map(|side| {
        let left = writes[1 - side].map(|it| Write {
            after: it.before,
            ..*it
        });
        let write = writes[side].copied().or(left)?;
        let form = if is_secret { Form::Secret } else { write.form };
        Some(Write { form, ..write })
    });
    let shown = |with_nulls| {
        let values = sides.map(|write| write?.shown(dates, with_nulls));
        if disclosure.has_secret {
            return masked(&values, sides.map(|it| Some(it?.form)), disclosure);
        }
        values
    };
    let mut values = shown(true);
    let is_whole = is_json && values.iter().flatten().all(|it| it.len() <= WHOLE_BYTES);
    if is_json && !is_whole {
        // Otherwise a new optional field would be taken for the first difference.
        values = shown(false);
    }
    let whole = [0, 1].map(|side| values[side].as_deref().unwrap_or_default());
    let parts = if is_whole {
        whole.map(<[u8]>::to_vec)
    } else {
        around_difference(whole)
    };
    [0, 1].map(|side| {
        let is_unchanged = writes[side].is_none_or(|it| it.is_unchanged(dates));
        match &values[side] {
            None if is_unchanged => Written::Nothing,
            None => Written::Removed,
            Some(value) => Written::Value {
                start: ByteBuf::from(parts[side].clone()),
                bytes: value.len() as u64,
            },
        }
    })
}

/// The parts of two values around their first difference. Three dots stand for a beginning that is left out.
pub(crate) fn around_difference(values: [&[u8]; 2]) -> [Vec<u8>; 2] {
    let ranges = excerpts(values, EXCERPT_BYTES);
    let dots: &[u8] = if ranges[0].start == 0 { b"" } else { b"..." };
    [0, 1].map(|side| [dots, &values[side][ranges[side].clone()]].concat())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A kind of place, its key, and the values before and after.
    type Change<'a> = (ChangedKind, &'a [u8], [Option<&'a [u8]>; 2]);

    fn put<'a>(key: &'a [u8], value: &'a [u8]) -> Vec<Change<'a>> {
        vec![(ChangedKind::Key, key, [None, Some(value)])]
    }

    fn found(sides: [Vec<Change<'_>>; 2], schemas: [Option<&Schema>; 2]) -> Vec<WriteDifference> {
        found_with(sides, schemas, &Disclosure::default())
    }

    fn found_with(
        sides: [Vec<Change<'_>>; 2],
        schemas: [Option<&Schema>; 2],
        disclosure: &Disclosure,
    ) -> Vec<WriteDifference> {
        let effects = sides.map(|changes| {
            let mut effects = Effects::default();
            for (kind, key, values) in changes {
                let place = Changed {
                    plugin: "shop".into(),
                    database: 0,
                    kind,
                    key: key.into(),
                };
                effects
                    .changes
                    .insert(place, values.map(|it| it.map(<[u8]>::to_vec)));
            }
            effects
        });
        let sides = [0, 1].map(|side| {
            Some(Writes {
                effects: &effects[side],
                plugin: "shop",
                schema: schemas[side],
                time: 0,
            })
        });
        differences(sides, |_| true, Dates::default(), &disclosure)
    }

    fn text(written: &Written) -> &str {
        let Written::Value { start, .. } = written else {
            panic!("{written:?}");
        };
        str::from_utf8(start).unwrap()
    }

    fn texts(found: &[WriteDifference]) -> [&str; 3] {
        let [only] = found else { panic!("{found:?}") };
        let key = str::from_utf8(&only.key).unwrap();
        [key, text(&only.present), text(&only.candidate)]
    }

    #[test]
    fn long_values_are_shown_where_they_differ() {
        let values = ["old", "new"].map(|it| format!("{0}{it}{0}", "x".repeat(1_000)));
        let found = found(
            values.each_ref().map(|it| put(b"k", it.as_bytes())),
            [None; 2],
        );
        let [_, present, candidate] = texts(&found);
        assert!(present.starts_with("...x") && present.contains("xoldx"));
        assert!(candidate.contains("xnewx") && candidate.len() < 300);
    }

    #[test]
    fn the_state_of_a_job_with_a_secret_field_is_compared_but_not_shown() {
        let state = json!({"record": [{"name": "pin", "type": "text", "secret": true}]});
        let schema = json!({"jobs": [{"name": "charge", "state": state}]});
        let schema: Schema = serde_json::from_value(schema).unwrap();
        let key = schema.jobs[0].prefix();
        let found = found(
            [b"1111", b"2222"].map(|pin| put(&key, pin)),
            [Some(&schema); 2],
        );
        assert_eq!(texts(&found)[1..], [HIDDEN; 2]);
    }

    #[test]
    fn timers_jobs_and_counters_are_shown_as_values() {
        let schema = json!({"jobs": [{"name": "remind", "key": "unit", "state": "text"}]});
        let schema: Schema = serde_json::from_value(schema).unwrap();
        let (key, schemas) = (schema.jobs[0].prefix(), [Some(&schema); 2]);
        let dues = [72, 3].map(|hours: u64| (hours * 3_600_000_000_000).to_be_bytes());
        let ids = [1, 2].map(|token| [&key[..], &[token; JOB_TOKEN_BYTES]].concat());
        let timers = [0, 1].map(|side| {
            vec![(
                ChangedKind::Timer,
                &ids[side][..],
                [None, Some(&dues[side][..])],
            )]
        });
        assert_eq!(
            texts(&found(timers, schemas)),
            [
                "job:remind",
                "due in 3days, at 1970-01-04T00:00:00Z",
                "due in 3h, at 1970-01-01T03:00:00Z"
            ]
        );
        let rows = [(1, b"a"), (2, b"a"), (2, b"b")]
            .map(|(token, state)| [&[token; JOB_TOKEN_BYTES][..], state].concat());
        assert_eq!(found([0, 1].map(|it| put(&key, &rows[it])), schemas), []);
        let states = [0, 2].map(|it| put(&key, &rows[it]));
        assert_eq!(
            texts(&found(states, schemas)),
            ["job:remind", r#""a""#, r#""b""#]
        );
        let counts = [5, -1].map(i64::to_le_bytes);
        let counts = counts.each_ref().map(|count| put(b"\x01paid\0\0", count));
        assert_eq!(texts(&found(counts, schemas)), ["counter:paid", "5", "-1"]);
    }

    #[test]
    fn a_call_with_a_secret_shows_what_differs_without_keys_and_values() {
        let differences = |is_key_secret: bool, disclosure: &Disclosure| {
            let id = json!({"name": "id", "type": "u32", "secret": is_key_secret});
            let row = json!({"record": [id, {"name": "note", "type": "text"}]});
            let schema = json!({
                "tables": [{"name": "links", "key": ["id"], "row": row}],
                "jobs": [{"name": "expire", "key": "text", "state": "unit"}],
            });
            let schema: Schema = serde_json::from_value(schema).unwrap();
            let key = [&schema.tables[0].prefix()[..], &[0x15, 77]].concat();
            let timer = [
                &schema.jobs[0].prefix()[..],
                b"sesame\0\0",
                &[1; JOB_TOKEN_BYTES],
            ]
            .concat();
            let values = [(72_u64, "sesame"), (3, "sesame!")].map(|(hours, note)| {
                let (open, row) = (schema.revealing(), json!({"id": 77, "note": note}));
                let row = open.encode_json(&open.tables[0].row, &row, Dates::default());
                (row.unwrap(), (hours * 3_600_000_000_000).to_be_bytes())
            });
            let changes = values.each_ref().map(|(row, due)| {
                [
                    put(&key, row),
                    vec![(ChangedKind::Timer, &timer[..], [None, Some(&due[..])])],
                ]
                .concat()
            });
            let found = found_with(changes, [Some(&schema); 2], disclosure);
            [0, 1].map(|it| texts(&found[it..=it]).map(str::to_owned))
        };
        let mut careful = Disclosure {
            hides_texts: true,
            ..Disclosure::default()
        };
        let [row, timer] = differences(true, &careful);
        assert_eq!(
            [&row[0], &timer[0]],
            ["links/(may be secret)", "job:expire:(may be secret)"]
        );

        (careful.has_secret, careful.hides_numbers) = (true, true);
        let [row, timer] = differences(false, &careful);
        assert_eq!(
            row,
            [
                "links/(may be secret)",
                r#"{"id":"(may be secret)","note":"(may be secret)"}"#,
                r#"{"id":"(may be secret)","note":"(another value, may be secret)"}"#
            ]
        );
        assert_eq!(timer[2], "due in 3h, at 1970-01-01T03:00:00Z");
    }

    #[test]
    fn writing_an_equal_value_is_no_difference() {
        let write =
            |values: [Option<&'static [u8]>; 2]| vec![(ChangedKind::Key, &b"k"[..], values)];
        let [old, new] = [b"old", b"new"].map(|it| Some(&it[..]));
        assert_eq!(found([write([old, old]), Vec::new()], [None; 2]), []);
        assert_eq!(found([Vec::new(), write([None, None])], [None; 2]), []);
        for idle in [Vec::new(), write([old, old])] {
            let found = found([write([old, new]), idle], [None; 2]);
            assert_eq!(texts(&found), ["k", "new", "old"]);
            assert_eq!(found[0].is_unchanged, [false, true]);
        }
    }

    /// How two versions differ that write these rows over those before. The second has the fields in another order, and an
    /// optional field more.
    fn row_differences(rows: [[Option<Value>; 2]; 2]) -> Vec<WriteDifference> {
        let id = json!({"name": "id", "type": "u32"});
        let total = json!({"name": "total", "type": "u32"});
        let card = json!({"name": "card", "type": "text", "secret": true});
        let note = json!({"name": "note", "type": {"option": "text"}});
        let schemas = [json!([id, total, card]), json!([id, note, card, total])].map(|fields| {
            let table = json!({"name": "orders", "key": ["id"], "row": {"record": fields}});
            serde_json::from_value::<Schema>(json!({"tables": [table]})).unwrap()
        });
        let key = [&schemas[0].tables[0].prefix()[..], &[0x15, 1]].concat();
        let values = [0, 1].map(|side| {
            let (schema, dates) = (&schemas[side], Dates::default());
            let encode = |row| {
                schema
                    .encode_json(&schema.tables[0].row, row, dates)
                    .unwrap()
            };
            rows[side].each_ref().map(|row| row.as_ref().map(encode))
        });
        let changes = values.each_ref().map(|it| {
            vec![(
                ChangedKind::Key,
                &key[..],
                it.each_ref().map(Option::as_deref),
            )]
        });
        found(changes, schemas.each_ref().map(Some))
    }

    #[test]
    fn rows_are_compared_after_decoding_and_shown_without_secrets() {
        let row = |total: u32, card: &str| json!({"id": 1, "total": total, "card": card});
        let inserted = |other| row_differences([[None, Some(row(5, "4242"))], [None, Some(other)]]);
        assert_eq!(inserted(row(5, "4242")), []);

        let found = inserted(row(6, "4242"));
        let [key, _, shown] = texts(&found);
        let shown: Value = serde_json::from_str(shown).unwrap();
        assert_eq!(
            (key, shown),
            ("orders/1", json!({"id": 1, "note": null, "total": 6}))
        );

        let found = inserted(row(5, "1111"));
        let shown = texts(&found).concat();
        assert!(!shown.contains("4242") && !shown.contains("1111"));

        // The totals differ since an earlier call.
        let updated = |cards: [&str; 2]| {
            row_differences(
                [(5, cards[0]), (6, cards[1])]
                    .map(|it| [row(it.0, "old"), row(it.0, it.1)].map(Some)),
            )
        };
        assert_eq!(updated(["new", "new"]), []);
        assert_eq!(updated(["new", "old"]).len(), 1);
    }
}
