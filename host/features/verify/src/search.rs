//! Finds the first key at which two members differ. One cuts its rows into pieces, and the other sums up the same pieces. The
//! first piece that differs is cut again, until its rows can be compared one by one.

use hostd_machine::{FoundRow, Names, RowsAnswer, RowsQuestion, Sum};
use hostd_protocol::{DifferenceKind, KeyDifference};
use serde_bytes::ByteBuf;

/// Pieces that a range is cut into.
const PIECES: u64 = 64;

/// If a range has at most so many rows, they are compared one by one.
const FEW: u64 = 256;

/// Why a member gave no answer.
#[derive(Debug)]
pub(super) enum Lost {
    /// It no longer has the rows of that checkpoint.
    Passed,
    Damaged(String),
    Silent(String),
    Unreachable(String),
}

impl Lost {
    pub(super) fn reason(&self) -> &str {
        match self {
            Self::Passed => "each time it was at another checkpoint already",
            Self::Damaged(reason) | Self::Silent(reason) | Self::Unreachable(reason) => reason,
        }
    }
}

/// A member that can be asked for its rows.
pub(super) trait Rows {
    fn ask(&self, question: RowsQuestion) -> impl Future<Output = Result<RowsAnswer, Lost>> + Send;
}

/// The first row that differs, and what each side has.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Found {
    pub(super) right: Option<FoundRow>,
    pub(super) wrong: Option<FoundRow>,
}

/// Searches from `start` to before `end`, where `right` has so many rows.
pub(super) async fn first_difference(
    right: &(impl Rows + Sync),
    wrong: &(impl Rows + Sync),
    mut start: Vec<u8>,
    mut end: Vec<u8>,
    mut rows: u64,
) -> Result<Option<Found>, Lost> {
    while rows > FEW {
        let question = RowsQuestion::Pieces {
            start: start.clone(),
            end: end.clone(),
            each: rows.div_ceil(PIECES),
        };
        let RowsAnswer::Pieces(pieces) = right.ask(question).await? else {
            return Err(astray());
        };
        let question = RowsQuestion::Sums {
            start: start.clone(),
            ends: pieces.iter().map(|piece| piece.end.clone()).collect(),
        };
        let RowsAnswer::Sums(sums) = wrong.ask(question).await? else {
            return Err(astray());
        };
        let differs = |(piece, sum): (&hostd_machine::Piece, &Sum)| piece.sum != *sum;
        let Some(first) = pieces.iter().zip(&sums).position(differs) else {
            return Ok(None);
        };
        // Without this, a piece as large as the whole range would be cut for ever.
        if pieces[first].sum.rows >= rows {
            return Err(astray());
        }
        rows = pieces[first].sum.rows;
        if let Some(before) = first.checked_sub(1) {
            start.clone_from(&pieces[before].end);
        }
        end.clone_from(&pieces[first].end);
    }
    one_by_one(right, wrong, start, end).await
}

async fn one_by_one(
    right: &(impl Rows + Sync),
    wrong: &(impl Rows + Sync),
    mut start: Vec<u8>,
    end: Vec<u8>,
) -> Result<Option<Found>, Lost> {
    loop {
        let question = RowsQuestion::Page {
            start: start.clone(),
            end: end.clone(),
        };
        let (one, other) = (
            right.ask(question.clone()).await?,
            wrong.ask(question).await?,
        );
        let (
            RowsAnswer::Page {
                rows: one,
                more: one_more,
            },
            RowsAnswer::Page {
                rows: other,
                more: other_more,
            },
        ) = (one, other)
        else {
            return Err(astray());
        };
        let same = one
            .iter()
            .zip(&other)
            .take_while(|(one, other)| one == other);
        let same = same.count();
        match (one.get(same), other.get(same)) {
            (Some(one), Some(other)) => return Ok(Some(earlier(one, other))),
            (None, None) if !one_more && !other_more => return Ok(None),
            (Some(one), None) if !other_more => {
                return Ok(Some(Found {
                    right: Some(one.clone()),
                    wrong: None,
                }));
            }
            (None, Some(other)) if !one_more => {
                return Ok(Some(Found {
                    right: None,
                    wrong: Some(other.clone()),
                }));
            }
            // One of the pages was shorter.
            _ => {}
        }
        let Some(last) = same.checked_sub(1) else {
            return Err(astray());
        };
        start.clone_from(&one[last].key);
        start.push(0);
    }
}

/// Compares two rows that differ. If their keys differ too, the smaller key is missing on the other side.
fn earlier(right: &FoundRow, wrong: &FoundRow) -> Found {
    Found {
        right: (right.key <= wrong.key).then(|| right.clone()),
        wrong: (wrong.key <= right.key).then(|| wrong.clone()),
    }
}

impl Found {
    pub(super) fn describe(self, names: &Names) -> KeyDifference {
        let index = |row: &Option<FoundRow>| row.as_ref().map(|row| row.revision.index);
        let (here, there) = (index(&self.wrong), index(&self.right));
        let kind = match (&self.right, &self.wrong) {
            (Some(right), Some(wrong)) if right.value == wrong.value => DifferenceKind::Revision,
            (Some(_), Some(_)) => DifferenceKind::Value,
            (Some(_), None) => DifferenceKind::Missing,
            (None, _) => DifferenceKind::Extra,
        };
        let row = self.right.or(self.wrong);
        let place = names.place(&row.map(|row| row.key).unwrap_or_default());
        KeyDifference {
            table: place.table,
            plugin: place.plugin,
            key: ByteBuf::from(place.key),
            kind,
            here,
            there,
        }
    }
}

pub(super) fn astray() -> Lost {
    Lost::Silent("its answer does not fit the question".into())
}
