//! What makes a migration fail at its end. It goes on until then, so that the operator learns of
//! all such rows at once.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The most duplicates that a migration lists before it stops. All nodes must stop at the same row,
/// so another number needs a new cluster version.
const DUPLICATES_MAX: usize = 100;

/// The obstacles of one migration. The state keeps them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Obstacles {
    /// A sentence for each row that gets the key or the unique values of another.
    pub duplicates: Vec<String>,
    /// What a rollback would lose, by table or by field such as `users.phone`.
    losses: BTreeMap<String, Loss>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Loss {
    /// Signed, because a write during the migration takes back the share of its old row.
    rows: i64,
    example: Option<String>,
    /// The sum of the hashes of the counted keys. It shows a lost row that another hides, because
    /// that one was subtracted twice.
    keys: i64,
}

impl Obstacles {
    /// Adds to the rows that would lose a value at a place. `row` names one of them.
    pub fn count_loss(&mut self, place: &str, rows: i64, row: Option<&str>) {
        let loss = self.losses.entry(place.to_owned()).or_default();
        loss.rows += rows;
        if rows < 0 {
            loss.example.take_if(|it| Some(&**it) == row);
        } else if loss.example.is_none() {
            loss.example = row.map(str::to_owned);
        }
    }

    /// Adds a row of a table that the rollback deletes, or subtracts one that the next deploy would
    /// make again. `hash` is that of its key.
    pub fn count_remade(&mut self, table: &str, hash: i64, sign: i64) {
        let loss = self.losses.entry(table.to_owned()).or_default();
        loss.rows += sign;
        loss.keys = loss.keys.wrapping_add(hash.wrapping_mul(sign));
    }

    /// Whether no more duplicates can be listed.
    pub fn is_full(&self) -> bool {
        self.duplicates.len() >= DUPLICATES_MAX
    }

    /// Why the migration fails, if it has met duplicates.
    pub fn list_duplicates(&self) -> Option<String> {
        let listed = &self.duplicates[..self.duplicates.len().min(DUPLICATES_MAX)];
        let more = if self.is_full() {
            "; there may be more"
        } else {
            ""
        };
        (!listed.is_empty()).then(|| {
            format!(
                "{}{more}; change one row of each pair, and upgrade again",
                listed.join("; ")
            )
        })
    }

    /// Why a rollback stops, if it would lose values.
    pub fn list_losses(&self) -> Option<String> {
        let losses = self
            .losses
            .iter()
            .filter(|it| it.1.rows > 0 || it.1.keys != 0);
        let losses = losses.map(|(place, Loss { rows, example, .. })| {
            let unit = if *rows == 1 { "row" } else { "rows" };
            let example = example
                .as_ref()
                .map(|it| format!(" ({it})"))
                .unwrap_or_default();
            if *rows <= 0 {
                format!("some rows of {place}")
            } else if place.contains('.') {
                format!("{place} in {rows} {unit}{example}")
            } else {
                format!("{rows} {unit} of {place}{example}")
            }
        });
        let losses: Vec<_> = losses.collect();
        let save = if self.losses.keys().any(|it| it.contains('/')) {
            "snapshot save"
        } else {
            "table export"
        };
        (!losses.is_empty()).then(|| {
            format!(
                "the rollback would lose what the old version cannot keep: {}. Change these rows, or save them with `hostctl \
                 {save}` and roll back with --allow-data-loss",
                losses.join("; ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_that_is_made_twice_hides_no_lost_one() {
        let losses = |made: [i64; 2]| {
            let mut obstacles = Obstacles::default();
            for (hash, sign) in [(11, 1), (22, 1), (made[0], -1), (made[1], -1)] {
                obstacles.count_remade("tags", hash, sign);
            }
            obstacles.list_losses()
        };
        assert_eq!(losses([22, 11]), None);
        assert!(losses([11, 11]).unwrap().contains("some rows of tags"));
    }
}
