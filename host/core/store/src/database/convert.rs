//! Converts a file of format 1 when it is opened, before anything reads a row.
//!
//! Each step is one transaction that moves some rows, and records which ones are left. So the conversion resumes after a crash
//! or a full disk. hostd 0.4 to 0.7 write the same record while they convert.

use redb::Database;

use super::record::{self, Checkpoint};
use super::{begin, free_replaced};
use crate::Fault;
use crate::tree::{Tree, Unconverted};

/// What one step moves, in units. The next step reuses that space, so the file hardly grows.
const STEP_UNITS: u64 = 8;

/// Steps between two lines in the log.
const STEPS_PER_REPORT: u32 = 32;

/// Moves all `unconverted` rows of a checkpoint into its `tree`.
pub(super) fn convert(
    database: &Database,
    checkpoint: &Checkpoint,
    tree: &mut Tree,
    unconverted: Unconverted,
    unit_bytes: u64,
) -> Result<(), Fault> {
    let transaction = begin(database)?;
    let rows = Unconverted::prepare(&transaction)?;
    transaction.commit()?;
    let (mut rest, mut steps) = (Some((unconverted, rows)), 0_u32);
    while let Some((unconverted, rows_left)) = rest {
        if steps.is_multiple_of(STEPS_PER_REPORT) {
            tracing::info!(rows, rows_left, "converting the state to format 2");
        }
        free_replaced(database)?;
        let transaction = begin(database)?;
        rest = tree.convert(&transaction, unconverted, STEP_UNITS * unit_bytes)?;
        let mut manifest = tree.manifest();
        manifest.unconverted = rest.as_ref().map(|(unconverted, _)| unconverted.clone());
        record::write(&transaction, checkpoint, &manifest)?;
        transaction.commit()?;
        steps += 1;
    }
    tracing::info!("the state is converted to format 2");
    Ok(())
}
