//! Merges several layers into one ordered iteration.

use std::iter::Peekable;

use super::{Key, Row};
use crate::Fault;

/// A key with its row in one layer.
#[derive(Clone)]
pub(crate) struct LayerRow {
    pub(crate) key: Key,
    /// `None` if the row was removed.
    pub(crate) row: Option<Row>,
    /// Whether every replica has this change in the same layer.
    pub(crate) replicated: bool,
}

/// The rows of one layer, in order.
pub(crate) type Source<'a> = Box<dyn Iterator<Item = Result<LayerRow, Fault>> + 'a>;

/// Merges layers, newest first. If several have a key, the newest decides.
pub(crate) struct Merge<'a> {
    sources: Vec<Peekable<Source<'a>>>,
    reverse: bool,
}

/// One step of a merge.
pub(crate) enum Step {
    /// A row that is there.
    Row(Key, Row),
    /// A row that was removed, in a layer that is the same on every replica.
    Removed,
}

impl<'a> Merge<'a> {
    pub(crate) fn new(sources: Vec<Source<'a>>, reverse: bool) -> Self {
        Self {
            sources: sources.into_iter().map(Iterator::peekable).collect(),
            reverse,
        }
    }

    /// The next row, or one that was removed. Every replica takes the same steps.
    pub(crate) fn step(&mut self) -> Option<Result<Step, Fault>> {
        loop {
            match self.advance()? {
                Ok(LayerRow {
                    key,
                    row: Some(row),
                    ..
                }) => return Some(Ok(Step::Row(key, row))),
                Ok(row) if row.replicated => return Some(Ok(Step::Removed)),
                Ok(_) => {}
                Err(fault) => return Some(Err(fault)),
            }
        }
    }

    /// The next key of any layer, with its newest change.
    fn advance(&mut self) -> Option<Result<LayerRow, Fault>> {
        let mut first: Option<(usize, Key)> = None;
        for (index, source) in self.sources.iter_mut().enumerate() {
            match source.peek() {
                None => {}
                Some(Err(_)) => return source.next(),
                Some(Ok(LayerRow { key, .. })) => {
                    let earlier = first.as_ref().is_none_or(|(_, best)| {
                        if self.reverse { key > best } else { key < best }
                    });
                    if earlier {
                        first = Some((index, Key::clone(key)));
                    }
                }
            }
        }
        let (index, key) = first?;
        let row = self.sources[index].next()?;
        for source in &mut self.sources[index + 1..] {
            while source
                .next_if(|next| matches!(next, Ok(other) if other.key == key))
                .is_some()
            {}
        }
        Some(row)
    }
}

impl Iterator for Merge<'_> {
    type Item = Result<(Key, Row), Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.step()? {
                Ok(Step::Row(key, row)) => return Some(Ok((key, row))),
                Ok(Step::Removed) => {}
                Err(fault) => return Some(Err(fault)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Revision;

    fn layer(rows: &[(&str, Option<&str>)], replicated: bool, reverse: bool) -> Source<'static> {
        let mut rows: Vec<_> = rows
            .iter()
            .map(|(key, value)| {
                let row = value.map(|value| Row {
                    revision: Revision::default(),
                    value: value.as_bytes().into(),
                });
                let key = Key::from(key.as_bytes());
                Ok(LayerRow {
                    key,
                    row,
                    replicated,
                })
            })
            .collect();
        if reverse {
            rows.reverse();
        }
        Box::new(rows.into_iter())
    }

    fn merged(reverse: bool) -> String {
        let newest = [("b", None), ("c", Some("new"))];
        let middle = [("a", Some("mid")), ("b", Some("mid")), ("e", None)];
        let oldest = [
            ("a", Some("old")),
            ("b", Some("old")),
            ("d", Some("old")),
            ("e", Some("old")),
        ];
        let sources = vec![
            layer(&newest, true, reverse),
            layer(&middle, false, reverse),
            layer(&oldest, false, reverse),
        ];
        let rows: Vec<String> = Merge::new(sources, reverse)
            .map(|item| {
                let (key, row) = item.unwrap();
                let text = String::from_utf8_lossy;
                format!("{}={}", text(&key), text(&row.value))
            })
            .collect();
        rows.join(" ")
    }

    #[test]
    fn the_newest_layer_decides_and_removed_rows_are_skipped() {
        assert_eq!(merged(false), "a=mid c=new d=old");
        assert_eq!(merged(true), "d=old c=new a=mid");
    }

    #[test]
    fn removed_rows_of_layers_that_may_differ_are_no_steps() {
        let steps = |newest, oldest| {
            let sources = vec![
                layer(&[("a", None), ("b", Some("new"))], newest, false),
                layer(&[("c", None), ("d", Some("old"))], oldest, false),
            ];
            let mut merge = Merge::new(sources, false);
            std::iter::from_fn(|| merge.step()).count()
        };
        let steps = [steps(false, false), steps(true, false), steps(true, true)];
        assert_eq!(steps, [2, 3, 4]);
    }
}
