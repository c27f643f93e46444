//! Runs the rounds. In each, every system gets every load in turn, so that other load on the machine disturbs all of them
//! equally.

use std::path::Path;

use anyhow::{Context, Result};

use crate::case::Case;
use crate::options::Timing;
use crate::progress::say;
use crate::report::format::count;
use crate::sample::Series;
use crate::systems::Systems;

/// Runs all rounds. The disk is measured in `dir`.
pub(crate) async fn run(
    systems: &Systems,
    cases: &[Case],
    rounds: usize,
    timing: Timing,
    dir: &Path,
) -> Result<Vec<Series>> {
    let mut all: Vec<Series> = cases
        .iter()
        .filter(|case| systems.can_run(**case))
        .map(|case| Series {
            case: *case,
            connections: None,
            rounds: Vec::new(),
        })
        .collect();
    for round in 1..=rounds {
        for series in &mut all {
            let Case {
                work,
                shape,
                contender,
            } = series.case;
            if round == 1 && series.case.shares_connections() {
                systems.try_connections(series.case, timing).await?;
            }
            let name = format!("{} {shape} on {}", work.name(), contender.name());
            let sample = systems
                .sample(series.case, series.case.timing(timing), dir)
                .await
                .with_context(|| name.clone())?;
            say(&format!(
                "round {round} of {rounds}: {name}: {}/s",
                count(sample.per_second)
            ));
            series.rounds.push(sample);
            if series.case.shares_connections() {
                series.connections = Some(systems.connections(series.case));
            }
        }
    }
    Ok(all)
}
