//! Live pages, through a client's adapter.

use anyhow::{Context as _, Result};
use cluster_tests::live_pages::{PAGE_ROWS, WANTED_ROWS, check};
use cluster_tests::{Cluster, free_address};
use serde_json::{Value, json};

use crate::scenario::{Login, Program};

pub(crate) fn run(program: &Program<'_>) -> Result<()> {
    let mut cluster = Cluster::of(1, &["tables"])?;
    let command = program(free_address()?);
    let client = Login::Certificate.start(command, &cluster.address(1)?, &cluster.pki(), "")?;
    let request = json!({
        "do": "pages", "plugin": "tables", "command": "page", "rows": WANTED_ROWS,
        "named": { "selection": "all", "direction": "forward", "limit": PAGE_ROWS },
    });
    // It begins when the table has rows.
    let lists = std::cell::LazyCell::new(|| client.begin(request).unwrap());
    let number = |value: &Value| value.as_str().unwrap().parse().unwrap();
    let call = |command: &str, args: &[String]| client.call(command, json!(args)).map(drop);
    check(&mut cluster, call, || {
        let list = lists.result()?;
        let rows = list["rows"].as_array().context("no rows")?.iter();
        let rows = rows.map(|row| (number(&row["number"]), number(&row["total"])));
        Ok((rows.collect(), list["has_more"] == true))
    })
}
