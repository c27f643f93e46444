//! Refuses a version whose conversions could run twice or never, or would empty a table. Conversions have no names, and the
//! cluster has only a number for them, so this goes by what they convert.

use serde::{Deserialize, Serialize};

use crate::compare::difference::{Difference, Encoding, differences};
use crate::compare::{Report, Severity};
use crate::{Conversion, Language, Schema};

/// The subject of code that gets the keys which no listed conversion has.
const OTHERS: &str = "other keys";

/// What the subject of an [`OtherConversion`] begins with.
const COLLECTION: &str = "the ";

/// The conversion of a map, cell, counter or list, which no [`Schema`] has.
#[derive(Clone, Debug, Deserialize)]
pub struct OtherConversion {
    /// Its kind and name.
    name: String,
    /// Empty for all versions from which the plugin migrates.
    from: Vec<u32>,
}

impl OtherConversion {
    /// Those in a plugin's export `schema`. Older cluster versions ignore them, so malformed ones count as none.
    pub fn all_in(exported: &str) -> Vec<Self> {
        #[derive(Deserialize)]
        struct Document {
            other_conversions: Vec<OtherConversion>,
        }
        let document = (exported.len() <= crate::SCHEMA_BYTES_MAX)
            .then(|| serde_json::from_str(exported).ok());
        document
            .flatten()
            .map_or_else(Vec::new, |it: Document| it.other_conversions)
    }

    fn converts(&self, version: u32) -> bool {
        self.from.is_empty() || self.from.contains(&version)
    }

    fn subject(&self) -> String {
        format!(
            "{COLLECTION}{}",
            hostd_protocol::text::shortened(&self.name, 128)
        )
    }
}

/// What a version declares about schema versions.
#[derive(Clone, Copy, Debug)]
pub struct Declarations<'a> {
    /// Its tables and conversions.
    pub schema: &'a Schema,
    /// Its conversions of other collections.
    pub others: &'a [OtherConversion],
    /// The schema version that it writes.
    pub version: u32,
    /// Those that it uses as they are.
    pub reads: &'a [u32],
    /// Those that it converts.
    pub migrates: &'a [u32],
    /// Whether `schema` names all that it converts.
    pub converts_only_listed: bool,
}

/// What a cluster remembers of a plugin's conversions. The state keeps it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Past {
    /// The schema version that the data had when a version with a lower one took them over unchanged.
    pub lowered_from: Option<u32>,
    /// The conversions that its versions have declared, by the schema version that each converts and by its subject. An empty
    /// subject only says that they have known that schema version.
    pub declared: Vec<(u32, String)>,
}

impl Conversion {
    fn subject(&self) -> Option<String> {
        match (self.table.as_ref().or(self.tables.first()), &self.job) {
            (Some(table), _) => Some(format!("table {table}")),
            (None, job) => Some(format!("job {}", job.as_ref()?)),
        }
    }
}

impl Declarations<'_> {
    fn declared(&self) -> Vec<(u32, String)> {
        let known = self.reads.iter().chain(self.migrates);
        let mut all: Vec<_> = known.map(|it| (*it, String::new())).collect();
        for &version in self.migrates {
            let own = self
                .schema
                .conversions
                .iter()
                .filter(|it| it.converts(version));
            let others = (!self.converts_only_listed).then(|| OTHERS.to_owned());
            let subjects = own.filter_map(Conversion::subject).chain(others);
            let named = self.others.iter().filter(|it| it.converts(version));
            let subjects = subjects.chain(named.map(OtherConversion::subject));
            all.extend(subjects.map(|it| (version, it)));
        }
        all
    }
}

fn count(all: &[(u32, String)], one: &(u32, String)) -> usize {
    all.iter().filter(|it| *it == one).count()
}

impl Past {
    /// Adds what a version declares that has run on the data.
    pub fn add(&mut self, version: &Declarations<'_>) {
        let all = version.declared();
        for one in &all {
            if count(&self.declared, one) < count(&all, one) {
                self.declared.push(one.clone());
            }
        }
    }

    /// Notes that the data go from one schema version to another, with a migration or without.
    pub fn change(&mut self, [from, to]: [u32; 2], migrates: bool) {
        let peak = self.lowered_from.unwrap_or(from).max(from);
        self.lowered_from = Some(peak).filter(|it| !migrates && to < *it);
        if from != to && count(&self.declared, &(from, String::new())) == 0 {
            self.declared.push((from, String::new()));
        }
    }
}

/// An upgrade of a plugin that has data.
pub struct Once<'a> {
    /// The version that runs, if one does.
    pub running: Option<Declarations<'a>>,
    /// The version that is to take over.
    pub next: Declarations<'a>,
    /// The schema version of the data.
    pub present: u32,
    /// With what `running` declares.
    pub past: &'a Past,
    /// Whether `next` has run in this cluster before.
    pub has_run: bool,
    /// The shapes of all tables and jobs that have rows.
    pub writers: &'a [Schema],
    /// The language of the advice.
    pub language: Language,
}

impl Once<'_> {
    /// Adds what it finds to a report.
    pub fn check(&self, report: &mut Report) {
        let (next, present) = (&self.next, self.present);
        let declared = next.declared();
        let declared: Vec<_> = declared
            .iter()
            .filter(|it| self.has_rows(&it.1))
            .cloned()
            .collect();
        let reads = next.version == present || next.reads.contains(&present);
        self.find_skipped(&declared, reads, report);
        if !reads && next.migrates.contains(&present) {
            self.find_repeated(report);
            self.find_emptied(report);
        }
    }

    fn has_rows(&self, subject: &str) -> bool {
        subject == OTHERS
            || subject.starts_with(COLLECTION)
            || self.writers.iter().any(|it| match subject.split_once(' ') {
                Some(("table", name)) => it.table(name).is_some(),
                Some((_, name)) => it.jobs.iter().any(|it| it.name == name),
                None => false,
            })
    }

    fn running_now(&self) -> impl Iterator<Item = &Conversion> {
        let all = self.next.schema.conversions.iter();
        all.filter(|it| it.converts(self.present))
    }

    fn find_skipped(&self, declared: &[(u32, String)], reads: bool, report: &mut Report) {
        let (past, present, language) = (&self.past.declared, self.present, self.language);
        let from = |version| language.from_versions(version);
        for one @ (version, subject) in declared.iter().filter(|it| it.0 < self.next.version) {
            let runs = !reads && count(declared, &(present, subject.clone())) > 0;
            let skipped =
                format!("has a conversion from schema version {version} that would never run");
            let (severity, change, advice) = if *version < present {
                let is_superseded = past.iter().any(|it| it.0 > *version && it.1 == *subject);
                // An SDK before 0.7 has not named the collections that it converts.
                let may_be_known = subject.starts_with(COLLECTION)
                    && count(past, &(*version, OTHERS.to_owned())) > 0
                    && !past
                        .iter()
                        .any(|it| it.0 == *version && it.1.starts_with(COLLECTION));
                if self.has_run
                    || may_be_known
                    || runs
                    || is_superseded
                    || past.iter().all(|it| it.0 != *version)
                    || count(declared, one) <= count(past, one)
                {
                    continue;
                }
                let raise = language.raise_state_version(present);
                let advice = format!(
                    "this cluster has reached version {present} without it, as when two branches choose one number: {raise}, \
                     give this conversion {}, and remove those that have run",
                    from(present)
                );
                (Severity::Misreads, skipped, advice)
            } else if *version == present {
                if !reads || self.past.lowered_from.is_some() {
                    continue;
                }
                let advice = format!(
                    "remove {present} from the versions that the plugin reads, or remove the conversion"
                );
                (Severity::Misreads, skipped, advice)
            } else if self.past.lowered_from.is_some_and(|it| *version < it) {
                continue;
            } else if runs {
                let Some(severity) = self.risk_of_shortcut(*version, subject) else {
                    continue;
                };
                let change = format!(
                    "goes from schema version {present} to {} with one conversion",
                    self.next.version
                );
                let advice = format!(
                    "that with {} does not run, so the one with {} must do its work too; otherwise first deploy the commit \
                     with schema version {version}",
                    from(*version),
                    from(present)
                );
                (severity, change, advice)
            } else {
                let advice = format!(
                    "the data have version {present}: first deploy the commit with schema version {version}, or add a conversion \
                     with {}",
                    from(present)
                );
                // Code for plain keys may do the work, and a collection may not exist yet.
                let is_certain = reads || count(declared, &(present, OTHERS.to_owned())) == 0;
                let severity = if is_certain {
                    Severity::Misreads
                } else {
                    Severity::Warning
                };
                (severity, skipped, advice)
            };
            report.add(severity, subject.clone(), &change, &advice);
        }
    }

    /// If a later conversion changes the type of the rows, the compiler has made the author revise the earlier one. If it changes
    /// only values, nothing has.
    fn risk_of_shortcut(&self, version: u32, subject: &str) -> Option<Severity> {
        let schema = self.next.schema;
        let mut all = schema.conversions.iter();
        let later = all.find(|it| {
            it.subject().is_some_and(|it| it == subject)
                && it.converts(version)
                && !it.converts(self.present)
        })?;
        let table = later.into.as_ref().and_then(|it| schema.table(it));
        let is_same = table.is_some_and(|it| {
            differences((schema, &later.old), (schema, &it.row), Encoding::Tagged).is_empty()
        });
        Some(if is_same {
            Severity::Breaks
        } else {
            Severity::Warning
        })
    }

    fn find_repeated(&self, report: &mut Report) {
        let (present, language) = (self.present, self.language);
        if let Some(peak) = self.past.lowered_from.filter(|it| *it > present) {
            let change = format!(
                "would run on data that have had schema version {peak} already, and convert them twice"
            );
            let advice = format!(
                "a version in between has used them unchanged. To do the same, add {} beside the migration",
                language.reads(present)
            );
            report.add(
                Severity::Misreads,
                format!("the migration from schema version {present}"),
                &change,
                &advice,
            );
        }
        let Some(running) = self.running.filter(|_| present < self.next.version) else {
            return;
        };
        for &version in running.migrates.iter().filter(|it| **it < present) {
            let listed = self.running_now().filter(|next| {
                let mut all = running.schema.conversions.iter();
                next.converts(version)
                    && all.any(|it| {
                        it.converts(version) && self.may_be_same(running.schema, it, next)
                    })
            });
            let others = self.next.others.iter().filter(|next| {
                let mut all = running.others.iter();
                next.converts(present)
                    && next.converts(version)
                    && all.any(|it| it.converts(version) && it.name == next.name)
            });
            let subjects = listed
                .filter_map(Conversion::subject)
                .chain(others.map(OtherConversion::subject));
            for subject in subjects.filter(|it| self.has_rows(it)) {
                let change = format!(
                    "has a conversion that may be the one from schema version {version}, and would run again"
                );
                let advice = format!(
                    "remove it if it has run; if it is a new one, give it {} and no other version",
                    language.from_versions(present)
                );
                report.add(Severity::Misreads, subject, &change, &advice);
            }
        }
    }

    /// Whether the source can still have the function of an earlier conversion. Its old type is the same then, apart from
    /// what it shares with the tables.
    fn may_be_same(&self, schema: &Schema, earlier: &Conversion, conversion: &Conversion) -> bool {
        let compare = |other| differences((schema, &earlier.old), other, Encoding::Tagged);
        let table = earlier.into.as_ref().and_then(|it| schema.table(it));
        let is_shared = table.is_some_and(|it| compare((schema, &it.row)).is_empty());
        (earlier.subject(), &earlier.into) == (conversion.subject(), &conversion.into)
            && compare((self.next.schema, &conversion.old))
                .iter()
                .all(|(path, it)| match it {
                    Difference::Retyped { .. }
                    | Difference::RequiredFieldAdded
                    | Difference::Moved { .. } => false,
                    _ => {
                        is_shared
                            || path.contains('.')
                            || matches!(it, Difference::VariantAdded(_) | Difference::Unknown)
                    }
                })
    }

    fn find_emptied(&self, report: &mut Report) {
        for table in &self.next.schema.tables {
            let (name, place) = (&table.name, format!("table {}", table.name));
            let mut own = self.running_now().filter(|it| it.is_of(name));
            let Some(into) = own.find_map(|it| it.into.as_ref()) else {
                continue;
            };
            if !self.has_rows(&place) || self.running_now().any(|it| it.into.as_ref() == Some(name))
            {
                continue;
            }
            let change = format!("would lose all rows to the table {into}");
            let keep = self.language.add_conversion("table", name);
            let advice = format!("to keep them, {keep}, with a function that returns its row");
            if self.running_now().any(|it| it.drops.contains(name)) {
                report.add(Severity::Breaks, place, &change, &advice);
            } else {
                let drops = self.language.drops(std::slice::from_ref(name));
                let advice = format!("{advice}; to empty the table, declare that with {drops}");
                report.add(Severity::Misreads, place, &change, &advice);
            }
        }
    }
}
