//! Goes through Redis's keys, and decides for each whether it is written or compared.
//!
//! Small keys are read and written many at a time. Large keys and streams go one by one, in `large`.

use futures_util::future::{join_all, try_join_all};
use hostd_glob::Pattern;
use tokio::sync::Mutex;

use super::compare::Existing;
use super::connection::Connection;
use super::kv::{Kv, Mode, Write};
use super::large::Large;
use super::report::{Outcome, Report, Subject, Trouble};
use super::source::{self, Key, Small};
use super::value::{Element, Kind, Life, Weight, Word, pieces, pieces_up_to};
use crate::DataError;

/// Small keys that are read together. Redis keeps the replies in memory until they are sent.
const READ_MAX: Weight = Weight {
    words: 5_000,
    bytes: 2 << 20,
};

/// Which keys are copied, and what they are called in kv.
pub(super) struct Selection {
    /// Empty for all keys.
    pub(super) matches: Vec<Pattern>,
    pub(super) excluded: Vec<Pattern>,
    pub(super) prefix: Word,
}

impl Selection {
    fn has(&self, name: &[u8]) -> bool {
        let any = |patterns: &[Pattern]| patterns.iter().any(|pattern| pattern.matches(name));
        (self.matches.is_empty() || any(&self.matches)) && !any(&self.excluded)
    }

    fn name_in_kv(&self, key: &Key) -> Word {
        [&self.prefix[..], &key.name].concat()
    }
}

/// A small key that was read.
struct Whole {
    key: Key,
    elements: Vec<Element>,
    write: Write,
}

impl Whole {
    /// Its name in kv and its value, if it is a string without a deadline.
    fn plain(&self) -> Option<[&[u8]; 2]> {
        let is_plain = self.key.kind == Kind::String && self.write.life.millis_left().is_none();
        is_plain.then(|| [&self.write.key[..], &self.elements[0][0]])
    }
}

/// Copies the keys of one database. Several connections can [work](Self::work) at the same time.
pub(super) struct Copier<'a> {
    kv: &'a Kv,
    report: &'a Report,
    selection: Selection,
    mode: Mode,
    dry_run: bool,
    /// The cursor of SCAN; `None` at the end.
    cursor: Mutex<Option<Word>>,
}

impl<'a> Copier<'a> {
    pub(super) fn new(
        kv: &'a Kv,
        report: &'a Report,
        selection: Selection,
        replace: bool,
        dry_run: bool,
    ) -> Self {
        Self {
            kv,
            report,
            selection,
            mode: if replace { Mode::Replace } else { Mode::Keep },
            dry_run,
            cursor: Mutex::new(Some(b"0".to_vec())),
        }
    }

    /// Takes keys from SCAN and copies them, until there are no more.
    pub(super) async fn work(&self, mut redis: Connection) -> Result<(), DataError> {
        while let Some(mut names) = self.scan(&mut redis).await? {
            let found = names.len();
            names.retain(|name| self.selection.has(name));
            let (keys, unusable) = source::describe(&mut redis, names).await?;
            self.report.pass(found - keys.len() - unusable.len());
            for (name, kind, why) in unusable {
                self.report.note(Subject::Key(&kind), &name, Err(why))?;
            }
            let (small, mut large): (Vec<_>, _) = keys.into_iter().partition(Key::is_small);
            let weight = |key: &Key| Weight {
                words: key.elements,
                bytes: key.bytes,
            };
            for keys in pieces_up_to(READ_MAX, small, weight) {
                large.extend(self.copy_small(&mut redis, keys).await?);
            }
            for key in large {
                let large = Large {
                    kv: self.kv,
                    report: self.report,
                    redis: &mut redis,
                    key: &key,
                    name: self.selection.name_in_kv(&key),
                };
                let outcome = large.copy(self.mode, self.dry_run).await;
                self.note(&key, outcome)?;
            }
        }
        Ok(())
    }

    async fn scan(&self, redis: &mut Connection) -> Result<Option<Vec<Word>>, DataError> {
        let mut cursor = self.cursor.lock().await;
        let Some(from) = cursor.take() else {
            return Ok(None);
        };
        let (next, names) = source::scan(redis, &from).await?;
        *cursor = next;
        Ok(Some(names))
    }

    fn note(&self, key: &Key, outcome: Result<Outcome, Trouble>) -> Result<(), DataError> {
        self.report
            .note(Subject::Key(key.kind.name()), &key.name, outcome)
    }

    /// Copies small keys. Returns those that must be read in pages after all.
    async fn copy_small(
        &self,
        redis: &mut Connection,
        keys: Vec<Key>,
    ) -> Result<Vec<Key>, DataError> {
        let read = source::read_small(redis, &keys).await?;
        let (mut wholes, mut unread) = (Vec::new(), Vec::new());
        for (key, small) in keys.into_iter().zip(read) {
            match small {
                Small::Gone => self.note(&key, Ok(Outcome::Gone))?,
                Small::Unread => unread.push(key),
                Small::Whole(elements, life) => match self.prepare(&key, &elements, life) {
                    Ok(write) => wholes.push(Whole {
                        key,
                        elements,
                        write,
                    }),
                    Err(why) => self.note(&key, Err(why))?,
                },
            }
        }
        let (plain, others): (Vec<_>, _) = wholes.into_iter().partition(|it| it.plain().is_some());
        let weight = |whole: &Whole| whole.write.weight();
        let mut batches = pieces(plain, weight);
        batches.extend(pieces(others, weight));
        try_join_all(batches.iter().map(|batch| self.copy_batch(batch))).await?;
        Ok(unread)
    }

    fn prepare(&self, key: &Key, elements: &[Element], life: Life) -> Result<Write, Trouble> {
        let name = self.selection.name_in_kv(key);
        self.kv.check_name(&name, life)?;
        self.report.add_read(elements);
        self.kv.check_elements(key.kind, elements)?;
        Ok(Write {
            key: name,
            commands: key.kind.commands(elements.to_vec()),
            life,
        })
    }

    /// Copies keys with one write. If kv refuses it, each key is tried alone, so that only the cause is left out.
    async fn copy_batch(&self, batch: &[Whole]) -> Result<(), DataError> {
        match self.write(batch).await {
            Ok(existed) => return self.conclude(batch, existed).await,
            Err(Trouble::Stop(error)) => return Err(error),
            Err(Trouble::LeftOut(_)) => {}
        }
        for one in batch.chunks(1) {
            match self.write(one).await {
                Ok(existed) => self.conclude(one, existed).await?,
                Err(why) => self.note(&one[0].key, Err(why))?,
            }
        }
        Ok(())
    }

    /// Writes keys, unless this is a dry run. Returns whether each existed.
    async fn write(&self, batch: &[Whole]) -> Result<Vec<bool>, Trouble> {
        let names: Vec<&[u8]> = batch.iter().map(|whole| &whole.write.key[..]).collect();
        if self.dry_run {
            return self.kv.existing(&names).await;
        }
        let existing = self.kv.number("exists", &names).await? as usize;
        // A second run does not send everything through the log again.
        if existing == names.len() && self.mode == Mode::Keep {
            return Ok(vec![true; names.len()]);
        }
        let plain: Option<Vec<_>> = batch.iter().map(Whole::plain).collect();
        if let (0, Some(pairs)) = (existing, plain)
            && self.kv.set_new(&pairs).await?
        {
            return Ok(vec![false; names.len()]);
        }
        let writes: Vec<_> = batch.iter().map(|whole| &whole.write).collect();
        self.kv.write(self.mode, &writes).await
    }

    /// Counts the keys of a write. Those that were kept are compared.
    async fn conclude(&self, batch: &[Whole], existed: Vec<bool>) -> Result<(), DataError> {
        let outcome = async |(whole, existed): (&Whole, bool)| {
            if let Some(outcome) = self.mode.outcome(existed) {
                return Ok(outcome);
            }
            let existing = Existing {
                kv: self.kv,
                name: &whole.write.key,
                kind: whole.key.kind,
            };
            existing.is(&whole.elements, whole.write.life).await?;
            Ok(Outcome::Same)
        };
        let outcomes = join_all(batch.iter().zip(existed).map(outcome)).await;
        let mut all = batch.iter().zip(outcomes);
        all.try_for_each(|(whole, outcome)| self.note(&whole.key, outcome))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_selected_if_a_pattern_matches_and_none_excludes_it() {
        let selection = |matches: &[&str], excluded: &[&str]| {
            let all = |texts: &[&str]| texts.iter().map(|it| Pattern::new(it.as_bytes())).collect();
            Selection {
                matches: all(matches),
                excluded: all(excluded),
                prefix: Word::new(),
            }
        };
        assert!(selection(&[], &[]).has(b""));
        let some = selection(&["a*", "b*"], &["*x"]);
        assert_eq!(
            [b"a1", b"b1", b"c1", b"ax"].map(|it| some.has(it)),
            [true, true, false, false]
        );
    }
}
