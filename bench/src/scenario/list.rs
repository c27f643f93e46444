//! A page of 20 articles, each with its author and its number of likes: as a plugin in each language, on Node.js with PostgreSQL, and on
//! PocketBase.

use std::path::Path;

use anyhow::{Context, Result};

use super::web;
use crate::language::Language;
use crate::options::{Options, Route, Scenario, System};
use crate::paths::sub;
use crate::progress::say;
use crate::random::Random;
use crate::report::Report;
use crate::system::hostd::{Binaries, Hostd};
use crate::system::nodejs::Nodejs;
use crate::system::pocketbase;
use crate::system::site::{self, Request, Site};

/// The default of `--articles`.
const ARTICLES: u64 = 20_000;

/// Articles that one call of the plugins' command `fill` makes.
const FILLED_AT_ONCE: u64 = 1_000;

/// Articles on a page.
const PAGE: u64 = 20;

/// The time of every article.
const CREATED: &str = "2026-05-01T10:00:00.123Z";

/// Starts all systems in `dir`, compares their pages, and lets them take turns.
pub(crate) async fn run(
    options: &Options,
    binaries: Option<&Binaries>,
    dir: &Path,
    report: &mut Report,
) -> Result<()> {
    let articles = options.articles(ARTICLES).next_multiple_of(FILLED_AT_ONCE);
    let (mut sites, mut nodes, mut nodejs) = (Vec::new(), Vec::new(), Vec::new());
    for &language in options.languages(Scenario::List) {
        let routes = options.routes.iter();
        let routes: Vec<_> = routes
            .filter(|it| **it == Route::Typed || language == Language::TypeScript)
            .collect();
        let Some(binaries) = binaries.filter(|_| !routes.is_empty()) else {
            continue;
        };
        say(&format!("filling hostd, {language:?}"));
        let hostd = filled(binaries, language, articles, &sub(dir, &language.id())?).await?;
        sites.extend(routes.into_iter().map(|route| {
            let (path, name) = match route {
                Route::Typed => ("typed", ""),
                Route::Json => ("json", " with HttpResponse.json"),
            };
            Site {
                name: format!("hostd, {language:?}{name}"),
                ..hostd.site(&format!("/app/list/{path}?before="))
            }
        }));
        nodes.push(hostd);
    }
    if options.includes(System::Nodejs) {
        say("filling PostgreSQL");
        let sql = include_str!("../../node-postgres/list.sql");
        let sql = sql
            .replace("{articles}", &articles.to_string())
            .replace("{created}", CREATED);
        let started = Nodejs::start("list", &sql, false, &sub(dir, "postgres")?).await;
        nodejs.extend(report.kept(started, "Node.js"));
        sites.extend(nodejs.iter().map(|it| web::site_of(it, false, "/?before=")));
    }
    let mut pocketbase = None;
    if options.includes(System::Pocketbase) {
        say("building and filling PocketBase; the first build takes minutes");
        let started = pocketbase::start(&sub(dir, "pocketbase")?, articles, CREATED).await;
        pocketbase = report.kept(started, "PocketBase");
    }
    sites.extend(pocketbase.iter().map(|(_, site)| site.clone()));

    for before in [0, 7, 777, articles] {
        let request = Request::get(before.to_string());
        site::compare_answers(&sites, 0, &request, pocketbase::normalise).await?;
    }
    report.note(format!(
        "The list has {articles} articles, and each request asks for a random page."
    ));
    if sites.len() > 1 {
        report.note("All systems gave equal data.");
    }
    let workload = |random: &mut Random| Request::get(random.between(PAGE, articles).to_string());
    web::measure("List", options, &mut sites, &mut nodejs, &workload, report).await?;
    nodes.iter_mut().try_for_each(Hostd::stop)
}

async fn filled(
    binaries: &Binaries,
    language: Language,
    articles: u64,
    dir: &Path,
) -> Result<Hostd> {
    let hostd =
        Hostd::start_sharing(binaries.with_only(&language.plugin("list"))?, dir, 1, None).await?;
    let client = hostd.client().await?;
    for from in (0..articles).step_by(FILLED_AT_ONCE as usize) {
        let filled = client.call("fill", [&from.to_string(), CREATED]).await;
        filled.with_context(|| format!("fill the plugin in {language:?}"))?;
    }
    client.close().await;
    hostd.checkpoint().await?;
    Ok(hostd)
}
