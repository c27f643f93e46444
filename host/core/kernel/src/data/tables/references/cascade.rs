//! Deletes or changes the rows that refer to those that a command has deleted.

use std::collections::BTreeSet;

use hostd_protocol::{Rejection, RejectionCode};
use hostd_schema::{End, Layouts, Link, OnDelete};
use hostd_store::Key;

use super::check::{Broken, Check, SpaceOf, links_at, name, pay_for_links};
use crate::data::tables::access::{Stop, Tables};
use crate::data::tables::refusals;
use crate::data::tables::write::Mode;

/// The most rows that the cascades of one command change, however much fuel it has. So an undo can put them back. Fixed by
/// the cluster version.
const ROWS_MAX: usize = 50_000;

/// What cascades have done.
#[derive(Default)]
pub struct Cascaded<'a> {
    pub deleted: usize,
    /// The rows that have lost a reference, and still exist.
    pub updated: BTreeSet<Key>,
    /// Where the last cascade began: its first reference, and the primary key of the row that the command has deleted.
    origin: Option<(&'a Link, Vec<u8>)>,
}

impl Cascaded<'_> {
    fn rows(&self) -> usize {
        self.deleted + self.updated.len()
    }

    /// Blames a lack of fuel on the last cascade, if there was one.
    fn explain(&self, layouts: &Layouts, stop: Stop) -> Stop {
        match (stop, &self.origin) {
            (Stop::OutOfFuel, Some((link, parent))) => too_large(layouts, link, parent).into(),
            (stop, _) => stop,
        }
    }
}

impl Tables<'_> {
    /// Completes a command's writes to one database by their cascades, and refuses them if they would leave an orphan.
    pub(crate) fn enforce_references(
        &mut self,
        layouts: &Layouts,
        space_of: SpaceOf<'_>,
    ) -> Result<(), Stop> {
        let cascaded = self.cascade(layouts, space_of)?;
        let broken = self.broken(layouts, space_of, 1);
        let first = broken
            .map_err(|stop| cascaded.explain(layouts, stop))?
            .pop();
        first.map_or(Ok(()), |it| Err(Stop::Refused(it.refusal)))
    }

    /// Adds the cascades of all deletions in one database to the writes.
    #[hostd_planted::site("cascade-moved-row")]
    pub fn cascade<'l>(
        &mut self,
        layouts: &'l Layouts,
        space_of: SpaceOf<'l>,
    ) -> Result<Cascaded<'l>, Stop> {
        let mut origins = Vec::new();
        for (key, _) in self.writes.iter().filter(|(_, write)| write.is_none()) {
            pay_for_links(&mut self.fuel, layouts, key)?;
            // A row with a new key is not gone, so its children must not be lost.
            if cascading(layouts, space_of, key).next().is_some()
                && !self.scratch.moved.contains(key)
            {
                origins.push(key.clone());
            }
        }
        let mut done = Cascaded::default();
        for key in &origins {
            self.scratch.notes_writes = self.scratch.premature.begin_cascade(key);
            for (link, parent) in cascading(layouts, space_of, key) {
                let before = done.rows();
                let followed = self.follow_all(layouts, space_of, link, parent, &mut done);
                if followed.is_err() || done.rows() > before {
                    done.origin = Some((link, parent.to_vec()));
                }
                followed.map_err(|stop| done.explain(layouts, stop))?;
                if std::mem::take(&mut self.scratch.premature.is_found) {
                    self.scratch.mistake = Some(premature(layouts, link));
                }
            }
        }
        Ok(done)
    }

    /// As [`Self::follow`], and goes on from the rows that it deletes.
    fn follow_all(
        &mut self,
        layouts: &Layouts,
        space_of: SpaceOf<'_>,
        link: &Link,
        parent: &[u8],
        done: &mut Cascaded<'_>,
    ) -> Result<(), Stop> {
        let mut pending = self.follow(layouts, space_of, link, parent, done)?;
        while let Some(key) = pending.pop() {
            pay_for_links(&mut self.fuel, layouts, &key)?;
            for (link, parent) in cascading(layouts, space_of, &key) {
                pending.extend(self.follow(layouts, space_of, link, parent, done)?);
            }
        }
        Ok(())
    }

    /// Deletes or changes the children of one row. Returns the keys of those that it has deleted.
    fn follow(
        &mut self,
        layouts: &Layouts,
        space_of: SpaceOf<'_>,
        link: &Link,
        parent: &[u8],
        done: &mut Cascaded<'_>,
    ) -> Result<Vec<Key>, Stop> {
        let left = ROWS_MAX - done.rows();
        let check = Check {
            layers: self.layers,
            layouts,
            space_of,
            is_wanted: &|_| true,
        };
        let children = check.children(link, parent, self.writes, &mut self.fuel, left + 1)?;
        if children.len() > left {
            return Err(Stop::OutOfFuel);
        }
        let ([table, _], mut deleted) = (layouts.ends(link), Vec::new());
        self.space = space_of(table);
        for child in children {
            let key = self.key(table, &child)?;
            if link.declared.on_delete == OnDelete::Cascade {
                self.delete(table, &key)?;
                done.deleted += 1;
                done.updated.remove(&key);
                deleted.push(key);
            } else if let Some(row) = self.get(&key)? {
                let row = link
                    .cleared(&row)
                    .map_err(|it| refusals::unreadable(table, &it))?;
                // Without the reference, the row can enter a partial unique index.
                self.write(table, &row, Mode::Put)
                    .map_err(|stop| match stop {
                        Stop::Duplicate(message) => {
                            let (row, fields) =
                                (name(table, &child), link.declared.fields.join(", "));
                            let message = format!(
                                "the row {row} cannot lose its reference `{fields}`: {message}"
                            );
                            Rejection::new(RejectionCode::Rejected("duplicate".into()), message)
                                .into()
                        }
                        stop => stop,
                    })?;
                done.updated.insert(key);
            }
        }
        Ok(deleted)
    }

    /// The first writes to one database that would leave an orphan.
    pub fn broken(
        &mut self,
        layouts: &Layouts,
        space_of: SpaceOf<'_>,
        count_max: usize,
    ) -> Result<Vec<Broken>, Stop> {
        let check = Check {
            layers: self.layers,
            layouts,
            space_of,
            is_wanted: &|_| true,
        };
        let mut broken = check.broken(self.writes, &mut self.fuel, count_max)?;
        for moved in broken
            .iter_mut()
            .filter(|it| self.scratch.moved.contains(&it.row))
        {
            moved.refusal.message += "; a new key never cascades, so change the referring rows too";
        }
        Ok(broken)
    }
}

/// The references that follow the deletion of a row, each with that row's primary key.
fn cascading<'a, 'k>(
    layouts: &'a Layouts,
    space_of: SpaceOf<'a>,
    key: &'k [u8],
) -> impl Iterator<Item = (&'a Link, &'k [u8])> {
    links_at(layouts, space_of, key)
        .filter(|(link, end, _)| *end == End::Parent && link.declared.on_delete != OnDelete::Refuse)
        .map(|(link, _, parent)| (link, parent))
}

fn premature(layouts: &Layouts, link: &Link) -> String {
    format!(
        "the command has deleted a row of the table '{}', and has then read rows that the cascade to '{}' removes only \
         at the command's end; read them before the deletion, or delete the referring rows yourself",
        layouts.ends(link)[1].table().name,
        link.child_name(),
    )
}

fn too_large(layouts: &Layouts, link: &Link, parent: &[u8]) -> Rejection {
    let message = format!(
        "the cascade from {} to the table {} is too large: a command can change {ROWS_MAX} rows in this way, as far as its \
         fuel goes. Delete in steps: first the rows that refer to it by `{}`, a thousand in each command or step of a job",
        name(layouts.ends(link)[1], parent),
        link.child_name(),
        link.declared.fields.join(", "),
    );
    Rejection::new(RejectionCode::Rejected("cascade_too_large".into()), message)
}
