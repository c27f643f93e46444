//! PocketBase with the rows of the scenario `list`, built from `bench/pocketbase`.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use cluster_tests::{Process, free_address};
use serde_json::{Value, json};

use super::site::Site;
use super::wire::wait_listening;
use crate::{paths, tool};

/// Builds and starts it in `dir`, with this many articles of this time.
pub(crate) async fn start(dir: &Path, articles: u64, created: &str) -> Result<(Process, Site)> {
    let go = tool::find("go", &["/usr/local/go/bin/go"]);
    let go = go.context("Go is missing: install it from https://go.dev/dl")?;
    let program = cluster_tests::target_directory().join("bench/pocketbase");
    let mut build = tokio::process::Command::new(go);
    build.current_dir(paths::bench().join("pocketbase"));
    tool::run(build.args(["build", "-buildvcs=false", "-o"]).arg(&program)).await?;

    let (address, mut command) = (free_address()?, Command::new(program));
    command
        .arg(dir)
        .args([&address.to_string(), &articles.to_string(), created]);
    let mut process = Process::start("pocketbase", &mut command, dir)?;
    wait_listening(&mut process, address).await?;
    let site = Site {
        name: "PocketBase".to_owned(),
        addresses: vec![address],
        pids: vec![process.pid()],
        prefix:
            "/api/collections/page/records?perPage=20&skipTotal=1&sort=-number&filter=number%3C"
                .to_owned(),
        ..Site::default()
    };
    Ok((process, site))
}

/// Gives a page of PocketBase the shape that the other systems have. Leaves theirs as they are.
pub(crate) fn normalise(page: &mut Value) {
    let Some(items) = page["items"].as_array() else {
        return;
    };
    let articles = items.iter().map(|it| {
        let author = it["author"].as_str().and_then(|id| id.parse::<u64>().ok());
        json!({
            "id": it["number"],
            "title": it["title"],
            "summary": it["summary"],
            "tags": it["tags"],
            "created": it["created"].as_str().map(|time| time.replace(' ', "T")),
            "author": {"id": author, "name": it["name"], "bio": it["bio"]},
            "likes": it["likes"],
        })
    });
    *page = articles.collect();
}
