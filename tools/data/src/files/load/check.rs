//! Checks a whole file without the cluster: types, limits, and keys or unique values that come twice.

use std::collections::BTreeSet;
use std::io;

use hostd_client::write::Expect;
use hostd_protocol::Limits;
use hostd_schema::{Column, Fields, Layout, Order};

use super::duplicates::Duplicates;
use super::input::Input;
use super::spool::Spool;
use crate::DataError;
use crate::files::read::{Findings, Notation, Row, Rows, Stop};
use crate::source::SourceTable;
use crate::{Observer, Progress};

/// What the rows must fit.
pub(super) struct Check<'a> {
    pub(super) layout: &'a Layout,
    pub(super) columns: &'a [Column],
    pub(super) limits: &'a Limits,
    pub(super) expect: Expect,
}

/// The rows of a file.
pub(super) struct Checked {
    pub(super) spool: Spool,
    pub(super) warnings: Vec<String>,
    /// The fields that some row omits.
    pub(super) omitted: BTreeSet<usize>,
    /// Those of them that no row gives; `None` without rows.
    pub(super) never_given: Option<Vec<usize>>,
    /// Whether some row is valid only with fields of a stored one.
    pub(super) is_partial: bool,
    /// The lowest and the highest primary key.
    pub(super) keys: [Vec<u8>; 2],
}

/// One reading of the file.
struct Pass<'a> {
    check: &'a Check<'a>,
    checked: Checked,
    duplicates: Duplicates,
    fields: Fields,
    key: Vec<u8>,
    entry: Vec<u8>,
}

impl Checked {
    /// The names of the omitted fields, if there are any.
    pub(super) fn omitted_names(&self, columns: &[Column]) -> Option<String> {
        let names: Vec<_> = self.omitted.iter().map(|it| &*columns[*it].name).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }
}

impl<'a> Check<'a> {
    pub(super) fn of(table: &'a SourceTable, expect: Expect) -> Self {
        Self {
            layout: table.layout(),
            columns: &table.columns,
            limits: &table.limits,
            expect,
        }
    }

    pub(super) fn run(&self, input: &Input, observer: &dyn Observer) -> Result<Checked, DataError> {
        let (mut notation, progress) = (
            Notation::default(),
            observer.start(&format!("checking {}", input.subject())),
        );
        loop {
            match self
                .pass(input, &mut notation, &*progress)
                .map_err(|error| input.options.failure(&error))?
            {
                None => {}
                Some((_, findings)) if findings.problems > 0 => {
                    return Err(refusal(input, findings, Vec::new()));
                }
                Some((checked, findings)) => {
                    return Ok(Checked {
                        warnings: findings.warnings.into_values().collect(),
                        ..checked
                    });
                }
            }
        }
    }

    /// `None` if the file must be read again.
    fn pass(
        &self,
        input: &Input,
        notation: &mut Notation,
        progress: &dyn Progress,
    ) -> io::Result<Option<(Checked, Findings)>> {
        let (table, unit) = (self.layout.table(), input.unit());
        let mut pass = Pass {
            check: self,
            checked: Checked {
                spool: Spool::new(input.options.temporary()?, self.expect, self.limits),
                warnings: Vec::new(),
                omitted: BTreeSet::new(),
                never_given: None,
                is_partial: false,
                keys: Default::default(),
            },
            duplicates: Duplicates::new(input.options.temporary()?),
            fields: Fields::default(),
            key: Vec::new(),
            entry: Vec::new(),
        };
        let mut shown_at = 0;
        let mut sink = |row: Row<'_>, findings: &mut Findings| {
            if row.line >= shown_at + 10_000 {
                shown_at = row.line;
                progress.set(&format!("checking {}: {unit} {shown_at}", input.subject()));
            }
            match pass.add(&row) {
                Err(Stop::Io(error)) => return Err(error),
                Err(Stop::Refused(problem)) => {
                    findings.problem(row.line, || format!("{unit} {}: {problem}", row.line));
                }
                _ => {}
            }
            Ok(())
        };
        let mut rows = Rows::new(
            self.columns,
            &table.key,
            &input.options.reading,
            notation,
            &mut sink,
        );
        let ended = input.read(&table.name, &mut rows);
        let mut findings = rows.finish();
        match ended {
            Ok(()) => pass.checked.spool.flush()?,
            Err(Stop::Refused(problem)) => findings.problem(u64::MAX, || problem),
            Err(Stop::Settled) => return Ok(None),
            Err(Stop::Io(error)) => return Err(error),
        }
        pass.duplicates.find(|order, first, line| {
            let order = &self.layout.orders[order];
            findings.problem(line, || {
                format!(
                    "{unit} {line}: {} is the same as in {unit} {first}",
                    self.name(order)
                )
            });
        })?;
        Ok(Some((pass.checked, findings)))
    }

    fn name(&self, order: &Order) -> String {
        match &order.index {
            None => format!("the primary key ({})", self.layout.table().key.join(", ")),
            Some(index) => {
                let unique = if index.unique { "unique " } else { "" };
                let fields = order
                    .refined
                    .clone()
                    .unwrap_or_else(|| format!("({})", index.fields.join(", ")));
                format!("the value in the {unique}index {} {fields}", index.name)
            }
        }
    }

    /// Checks the size of a row, or that of its key in an order.
    fn fits(&self, row: &[u8], order: Option<&Order>, bytes: usize) -> Result<(), Stop> {
        let (limit, most) = match order {
            Some(_) => ("key_bytes_max", self.limits.key_bytes_max),
            None => ("value_bytes_max", self.limits.value_bytes_max),
        };
        if bytes as u64 <= most {
            return Ok(());
        }
        let what = order.map_or("the row".into(), |order| self.name(order));
        let (field, _) = self.layout.largest_field(row, order).unwrap_or_default();
        Err(Stop::Refused(format!(
            "{what} has {bytes} bytes, and {limit} is {most}; shorten the column {field}, or see `hostctl plugin limits`"
        )))
    }
}

impl Pass<'_> {
    fn add(&mut self, row: &Row<'_>) -> Result<(), Stop> {
        let Self {
            check,
            checked,
            duplicates,
            fields,
            key,
            entry,
        } = self;
        let (layout, value) = (check.layout, row.value);
        let refuse = |invalid: hostd_schema::Invalid| Stop::Refused(invalid.to_string());
        check.fits(value, None, value.len())?;
        // The node decides about such a row: it knows the stored one.
        let is_partial = layout.check(value, fields).is_err();
        if is_partial {
            layout.split(value, fields).map_err(refuse)?;
        }
        layout.refuse_nan(value).map_err(refuse)?;
        key.clear();
        layout
            .push_primary_key((value, fields), key)
            .map_err(refuse)?;
        let mut key_bytes = layout.prefix().len() + key.len();
        check.fits(value, Some(&layout.orders[0]), key_bytes)?;
        duplicates.add(0, key, row.line)?;
        let size = &mut checked.spool.size;
        size.keys += 1;
        size.bytes += (key_bytes + value.len()) as u64;
        for (number, order) in layout.orders.iter().enumerate().skip(1) {
            let (mut longest, mut added) = (0, Ok(()));
            entry.clear();
            let found =
                layout.entries(order, (value, fields), key, entry, |entry, is_exclusive| {
                    longest = longest.max(entry.len());
                    key_bytes += entry.len() + key.len();
                    size.keys += 1;
                    // Other entries end with the primary key, which is the value of this one.
                    size.bytes += (entry.len() + if is_exclusive { key.len() } else { 0 }) as u64;
                    if is_exclusive && added.is_ok() {
                        added = duplicates.add(number as u8, entry, row.line);
                    }
                });
            added?;
            check.fits(value, Some(order), longest)?;
            if !is_partial {
                found.map_err(refuse)?;
            }
        }
        let [lowest, highest] = &mut checked.keys;
        if lowest.is_empty() || key < lowest {
            lowest.clone_from(key);
        }
        if key > highest {
            highest.clone_from(key);
        }
        checked.is_partial |= is_partial;
        let never_given = checked
            .never_given
            .get_or_insert_with(|| row.omitted.into());
        never_given.retain(|it| row.omitted.contains(it));
        checked.omitted.extend(row.omitted);
        Ok(checked.spool.push(row, key_bytes)?)
    }
}

/// Lists the problems, and then the advice.
pub(super) fn refusal(input: &Input, findings: Findings, advice: Vec<String>) -> DataError {
    let more = findings.problems - findings.listed.len() as u64;
    let listed = findings.listed.into_iter().map(|(_, text)| text);
    DataError::Invalid(
        format!(
            "{} cannot be imported; nothing was written",
            input.options.name()
        ),
        listed
            .chain((more > 0).then(|| format!("and {more} more")))
            .chain(findings.warnings.into_values())
            .chain(advice)
            .collect(),
    )
}
