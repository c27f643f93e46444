//! Finds *orphans*: rows that refer to one that does not exist. It reads only keys.

use hostd_protocol::Rejection;
use hostd_protocol::rows::write::{MISSING_REFERENCE, STILL_REFERENCED, rejection};
use hostd_protocol::text::shortened;
use hostd_schema::{End, Layout, Layouts, Link, TOTALS_TAG};
use hostd_store::{Key, Layers, Span, Step, Value, Writes};
use serde::{Deserialize, Serialize};

use crate::Fault;
use crate::data::tables::access::{KEY_FUEL, REMOVED_FUEL, STEP_FUEL, Stop, spend};

/// Rows and bytes of one step, and the orphans that a failure names. Fixed by the cluster version.
const STEP_ROWS: usize = 2_000;
const STEP_BYTES: usize = 1 << 20;
const NAMED_MAX: usize = 10;
/// After so many children of one parent, a check skips the others. So a small table can be migrated quickly, however many
/// rows refer to it.
const SIBLINGS_MAX: usize = 16;
/// Fuel of finding the references at a key, and of each one that is found. Fixed by the cluster version.
const LINK_FUEL: usize = 16;

/// Gives the key space of each table of one database.
pub(crate) type SpaceOf<'a> = &'a dyn Fn(&Layout) -> [u8; 5];

/// Some references of one database.
pub struct Check<'a> {
    /// The state's rows.
    pub layers: &'a Layers,
    /// The plugin's tables.
    pub layouts: &'a Layouts,
    /// Where each table has its rows.
    pub space_of: SpaceOf<'a>,
    /// Selects the references to check.
    pub is_wanted: &'a dyn Fn(&Link) -> bool,
}

/// How far a check of stored rows is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Rows checked so far.
    pub rows: u64,
    link: usize,
    /// Where the next step begins, in the order of that link.
    from: Vec<u8>,
    orphans: u64,
    named: Vec<String>,
}

/// A write that would leave an orphan.
pub struct Broken {
    /// The key of the row that is written or deleted.
    pub row: Key,
    pub refusal: Rejection,
}

impl Check<'_> {
    /// Checks the next rows, and returns whether those were the last. The inner error names the orphans of one reference.
    #[hostd_planted::site("overlook-orphans")]
    pub fn stored(&self, progress: &mut Progress) -> Result<Result<bool, String>, Fault> {
        let (mut rows, mut bytes) = (0, 0);
        'scan: while let Some(link) = self.layouts.links().get(progress.link) {
            if !(self.is_wanted)(link) {
                (progress.link, progress.from) = (progress.link + 1, Vec::new());
                continue;
            }
            let [child, parent] = self.layouts.ends(link);
            let prefix = self.children_prefix(link);
            let [start, end] =
                [&progress.from[..], &[TOTALS_TAG]].map(|key| [&prefix, key].concat());
            let (mut last, mut exists, mut siblings) = (Vec::new(), false, 0);
            for item in self.layers.rows(Span::new(&start, &end))? {
                let (key, row) = item?;
                let parts = &key[prefix.len()..];
                if rows == STEP_ROWS || bytes >= STEP_BYTES {
                    progress.from = parts.into();
                    return Ok(Ok(false));
                }
                (rows, bytes) = (rows + 1, bytes + key.len() + row.value.len());
                progress.rows += 1;
                let (wanted, is_whole) = link.parent_key(parts);
                if wanted != last {
                    exists = !is_whole
                        || self
                            .layers
                            .revision(&self.row_key(parent, wanted))?
                            .is_some();
                    (last, siblings) = (wanted.into(), 0);
                }
                siblings += 1;
                if exists && siblings == SIBLINGS_MAX {
                    progress.from = [wanted, &[u8::MAX]].concat();
                    continue 'scan;
                }
                progress.orphans += u64::from(!exists);
                if !exists && progress.named.len() < NAMED_MAX {
                    let own = name(child, primary_key(link, parts, &row.value));
                    progress
                        .named
                        .push(format!("{own} -> {}", name(parent, wanted)));
                }
            }
            if progress.orphans > 0 {
                return Ok(Err(progress.failure(link)));
            }
            (progress.link, progress.from) = (progress.link + 1, Vec::new());
        }
        Ok(Ok(true))
    }

    /// Whether writes that are paid for, with their index entries, leave no orphan.
    pub fn written(&self, writes: &Writes) -> Result<Result<(), String>, Fault> {
        let mut fuel = u64::MAX;
        match self.broken(writes, &mut fuel, 1) {
            Ok(mut broken) => Ok(broken.pop().map_or(Ok(()), |it| Err(it.refusal.message))),
            Err(Stop::Fault(fault)) => Err(fault),
            Err(stop) => unreachable!("only a lack of fuel stops a check: {stop:?}"),
        }
    }

    /// The first writes that would leave an orphan.
    #[hostd_planted::site("delete-referenced-row")]
    pub(crate) fn broken(
        &self,
        writes: &Writes,
        fuel: &mut u64,
        count_max: usize,
    ) -> Result<Vec<Broken>, Stop> {
        let (mut broken, mut found) = (Vec::new(), None);
        for (key, write) in writes {
            pay_for_links(fuel, self.layouts, key)?;
            for (link, end, parts) in self.links_at(key) {
                broken.extend(match (end, write) {
                    (End::Child, Some(value)) if !parts.starts_with(&[TOTALS_TAG]) => {
                        self.without_parent(link, parts, value, writes, fuel, &mut found)?
                    }
                    (End::Parent, None) => self.with_child(link, parts, writes, fuel)?,
                    _ => None,
                });
                if broken.len() >= count_max {
                    return Ok(broken);
                }
            }
        }
        Ok(broken)
    }

    /// Children of one parent follow each other, so the parent that was `found` last is not read again.
    fn without_parent(
        &self,
        link: &Link,
        parts: &[u8],
        value: &[u8],
        writes: &Writes,
        fuel: &mut u64,
        found: &mut Option<Key>,
    ) -> Result<Option<Broken>, Stop> {
        let [child, parent] = self.layouts.ends(link);
        let (wanted, true) = link.parent_key(parts) else {
            return Ok(None);
        };
        let key = self.row_key(parent, wanted);
        spend(fuel, key.len())?;
        if found.as_ref() == Some(&key) {
            return Ok(None);
        }
        let row = self.layers.get_with(writes, &key)?;
        spend(fuel, KEY_FUEL + row.as_ref().map_or(0, |row| row.len()))?;
        *found = row.is_some().then_some(key);
        Ok(row.is_none().then(|| {
            let own = primary_key(link, parts, value);
            let message = format!(
                "the row {} refers by `{}` to {}, which does not exist",
                name(child, own),
                link.declared.fields.join(", "),
                name(parent, wanted)
            );
            Broken {
                row: self.row_key(child, own),
                refusal: rejection(MISSING_REFERENCE, message),
            }
        }))
    }

    fn with_child(
        &self,
        link: &Link,
        deleted: &[u8],
        writes: &Writes,
        fuel: &mut u64,
    ) -> Result<Option<Broken>, Stop> {
        let [child, parent] = self.layouts.ends(link);
        Ok(self
            .children(link, deleted, writes, fuel, 1)?
            .pop()
            .map(|own| {
                let message = format!(
                    "the row {} must stay as long as {} refers to it by `{}`",
                    name(parent, deleted),
                    name(child, &own),
                    link.declared.fields.join(", ")
                );
                Broken {
                    row: self.row_key(parent, deleted),
                    refusal: rejection(STILL_REFERENCED, message),
                }
            }))
    }

    /// The primary keys of the first rows that refer to one.
    pub(super) fn children(
        &self,
        link: &Link,
        parent: &[u8],
        writes: &Writes,
        fuel: &mut u64,
        count_max: usize,
    ) -> Result<Vec<Value>, Stop> {
        let prefix = self.children_prefix(link);
        let end = [&prefix, parent, &[u8::MAX]].concat();
        spend(fuel, KEY_FUEL + end.len())?;
        let span = Span {
            keys_only: link.order == 0,
            ..Span::new(&end[..end.len() - 1], &end)
        };
        let (mut scan, mut children) = (self.layers.scan(writes, span)?, Vec::new());
        while children.len() < count_max
            && let Some(step) = scan.step()
        {
            let Step::Row(key, row) = step? else {
                spend(fuel, REMOVED_FUEL)?;
                continue;
            };
            spend(fuel, STEP_FUEL + key.len())?;
            children.push(primary_key(link, &key[prefix.len()..], &row.value).into());
        }
        Ok(children)
    }

    /// As [`Self::children`], for the stored rows and without fuel.
    pub(crate) fn stored_children(
        &self,
        link: &Link,
        parent: &[u8],
        count_max: usize,
    ) -> Result<Vec<Value>, Fault> {
        let mut fuel = u64::MAX;
        match self.children(link, parent, &Writes::new(), &mut fuel, count_max) {
            Ok(children) => Ok(children),
            Err(Stop::Fault(fault)) => Err(fault),
            Err(stop) => unreachable!("only a lack of fuel stops a scan: {stop:?}"),
        }
    }

    fn links_at<'k>(&self, key: &'k [u8]) -> impl Iterator<Item = (&Link, End, &'k [u8])> {
        links_at(self.layouts, self.space_of, key).filter(|(link, ..)| (self.is_wanted)(link))
    }

    fn children_prefix(&self, link: &Link) -> Vec<u8> {
        let [child, _] = self.layouts.ends(link);
        [
            &(self.space_of)(child)[..],
            &child.orders[link.order].prefix,
        ]
        .concat()
    }

    fn row_key(&self, table: &Layout, primary_key: &[u8]) -> Key {
        [&(self.space_of)(table), table.prefix(), primary_key]
            .concat()
            .into()
    }
}

impl Progress {
    fn failure(&self, link: &Link) -> String {
        let count = match self.orphans {
            1 => "1 orphan".into(),
            count => format!("{count} orphans"),
        };
        let more = if self.orphans > self.named.len() as u64 {
            ", ..."
        } else {
            ""
        };
        format!(
            "the reference {} of the table {} has {count}: {}{more}",
            link.declared,
            link.child_name(),
            self.named.join(", ")
        )
    }
}

/// Pays for [`links_at`]. Thousands of references can lead to one table, and each database goes through all of them.
pub(super) fn pay_for_links(fuel: &mut u64, layouts: &Layouts, key: &[u8]) -> Result<(), Stop> {
    let links = layouts.links_at(key.get(5..).unwrap_or_default()).count();
    spend(fuel, LINK_FUEL * (1 + links))
}

/// As [`Layouts::links_at`], for any key of the machine.
pub(super) fn links_at<'a, 'k>(
    layouts: &'a Layouts,
    space_of: SpaceOf<'a>,
    key: &'k [u8],
) -> impl Iterator<Item = (&'a Link, End, &'k [u8])> {
    let (space, own) = key.split_at(key.len().min(5));
    (layouts.links_at(own))
        .filter(move |(link, end, _)| space_of(layouts.ends(link)[*end as usize]) == space)
}

/// A child's primary key, from its pair in the link's order.
fn primary_key<'a>(link: &Link, parts: &'a [u8], value: &'a [u8]) -> &'a [u8] {
    if link.order == 0 { parts } else { value }
}

pub(super) fn name(table: &Layout, primary_key: &[u8]) -> String {
    format!(
        "{}/{}",
        table.table().name,
        shortened(&table.key_text(primary_key), 100)
    )
}
