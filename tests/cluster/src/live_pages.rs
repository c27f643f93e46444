//! What the live pages of every client must do while rows are inserted, removed and moved.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use crate::Cluster;

/// The size of a page.
pub const PAGE_ROWS: usize = 4;
/// The client loads more whenever its list has fewer rows.
pub const WANTED_ROWS: usize = 20;

/// Number and total of each order, and whether there are more.
pub type List = (Vec<(i64, i64)>, bool);

/// Writes at random to one node with the plugin `tables`, and kills it once. `call` makes a call. `next` waits for the
/// client's next list of `page all forward`: each must be the beginning of the table as some write has left it.
pub fn check(
    cluster: &mut Cluster,
    call: impl Fn(&str, &[String]) -> Result<()>,
    mut next: impl FnMut() -> Result<List>,
) -> Result<()> {
    let mut seed = 1_u32;
    let mut random = |end: u32| {
        seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        (seed >> 8) % end
    };
    let (mut table, mut states) = (BTreeMap::new(), vec![Vec::new()]);
    let mut last_shown = None;
    for round in 0..24 {
        let order = |number: i64| {
            json!({ "shop": "main", "number": number, "customer": "ada", "total": round, "status": "open" }).to_string()
        };
        if round == 0 {
            call("fill", &["500".into(), "560".into()])?;
            table.extend((500..560).map(|number| (number, number)));
        } else if round == 6 {
            cluster.node(1)?.kill()?;
            cluster.restart(1)?;
        }
        for _ in 0..12 {
            states.push(table.clone().into_iter().collect());
            let new = i64::from(1 + random(1000));
            let old = table.keys().nth(1 + random(12) as usize).copied();
            // The table grows, is nearly emptied, and grows again.
            let kind = if (8..18).contains(&round) {
                0
            } else {
                random(5)
            };
            match (kind, old) {
                (0, Some(old)) => {
                    call("delete", &["main".into(), old.to_string()])?;
                    table.remove(&old);
                }
                (1 | 2, Some(old)) if !table.contains_key(&new) => {
                    call("update", &["main".into(), old.to_string(), order(new)])?;
                    table.remove(&old);
                    table.insert(new, round);
                }
                _ => {
                    call("put", &[order(new)])?;
                    table.insert(new, round);
                }
            }
        }
        states.push(table.clone().into_iter().collect());
        // The first row tells when the list has caught up.
        call("put", &[order(0)])?;
        table.insert(0, round);
        states.push(table.clone().into_iter().collect());
        loop {
            let (rows, has_more) = next()?;
            let found = states.iter().position(|state: &Vec<_>| {
                let hidden = state.get(rows.len()).map(|row: &(i64, i64)| row.0);
                state.starts_with(&rows) && (hidden.is_none() || has_more && hidden > last_shown)
            });
            let found = found.with_context(|| format!("round {round}: {rows:?} of {table:?}"))?;
            states.drain(..found);
            last_shown = last_shown.max(rows.last().map(|row| row.0));
            if rows.first() == Some(&(0, round)) && (rows.len() >= WANTED_ROWS || !has_more) {
                ensure!(round > 0 || has_more, "all rows were loaded at once");
                break;
            }
        }
    }
    Ok(())
}
