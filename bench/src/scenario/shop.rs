//! Four pages of a shop that filter, sort, add up and score many rows: in TypeScript, and on Node.js with PostgreSQL.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::Result;

use super::web;
use crate::options::{Options, System};
use crate::paths::sub;
use crate::progress::say;
use crate::random::Random;
use crate::report::Report;
use crate::system::hostd::{Binaries, Hostd};
use crate::system::nodejs::Nodejs;
use crate::system::site::{self, Request, Workload};
use crate::tool;

const TABLES: [&str; 3] = ["makers", "products", "orders"];
const PRODUCTS: u64 = 10_000;
const CATEGORIES: u64 = 40;
const MAKERS: u64 = 200;
/// A product has three, so each is in about 200 products.
const WORDS: u64 = 150;
const DAYS: u64 = 800;
const ORDERS_A_DAY: u64 = 25;
/// The days that a report adds up.
const PERIOD: u64 = 200;

const PHRASES: [&str; 3] = [
    "職人が一つずつ仕上げました。",
    "毎日の暮らしに使いやすい大きさです。",
    "贈り物にもおすすめです。",
];
const REGIONS: [&str; 8] = [
    "東京都",
    "大阪府",
    "北海道",
    "Thüringen",
    "Baden-Württemberg",
    "Bayern",
    "Zürich",
    "Kärnten",
];

fn pick<'a>(all: &[&'a str], random: &mut Random) -> &'a str {
    all[random.below(all.len() as u64) as usize]
}

fn money(least: u64, most: u64, random: &mut Random) -> String {
    format!("{}.{:02}", random.between(least, most), random.below(100))
}

/// The shop is open on the first 25 days of each month.
fn day(number: u64) -> String {
    format!(
        "{}-{:02}-{:02}",
        2024 + number / 300,
        1 + number / 25 % 12,
        1 + number % 25
    )
}

/// Writes a CSV file for each table.
fn write_tables(dir: &Path) -> Result<()> {
    let random = &mut Random::new(1);
    let [mut makers, mut products, mut orders] = [
        "id,name\n",
        "id,names,description,attributes,price,category,maker,stock,words\n",
        "id,day,region,status,items,total,note\n",
    ]
    .map(String::from);
    for id in 0..MAKERS {
        writeln!(makers, "{id},Müller & Söhne {id}")?;
    }
    for id in 0..PRODUCTS {
        let words = [0, 1, 2].map(|third| format!("sieb{}", 3 * random.below(WORDS / 3) + third));
        let names = format!(
            r#"{{""de"":""{}"",""ja"":""台所の道具 第{id}号""}}"#,
            words.join(" ")
        );
        let description: String = (0..6).map(|_| pick(&PHRASES, random)).collect();
        let attributes = format!(
            r#"{{""Farbe"":""grün"",""Größe"":""M"",""産地"":""{}""}}"#,
            pick(&REGIONS, random)
        );
        let (price, words) = (money(1, 199, random), words.join(","));
        let [category, maker, stock] = [CATEGORIES, MAKERS, 5].map(|count| random.below(count));
        writeln!(
            products,
            r#"{id},"{names}",{description},"{attributes}",{price},{category},{maker},{stock},"{{{words}}}""#
        )?;
    }
    for id in 0..DAYS * ORDERS_A_DAY {
        let status = ["cancelled", "paid", "sent"][random.below(10).min(2) as usize];
        let (day, region, note) = (
            day(id / ORDERS_A_DAY),
            pick(&REGIONS, random),
            pick(&PHRASES, random),
        );
        writeln!(
            orders,
            "{id},{day},{region},{status},{},{},{note}",
            random.between(1, 6),
            money(5, 499, random)
        )?;
    }
    for (table, text) in TABLES.iter().zip([makers, products, orders]) {
        fs::write(dir.join(table).with_extension("csv"), text)?;
    }
    Ok(())
}

/// Starts both systems in `dir`. For each page, it compares their answers and lets them take turns.
pub(crate) async fn run(
    options: &Options,
    binaries: Option<&Binaries>,
    dir: &Path,
    report: &mut Report,
) -> Result<()> {
    let files = sub(dir, "files")?;
    write_tables(&files)?;
    let (mut sites, mut nodes, mut nodejs) = (Vec::new(), Vec::new(), Vec::new());
    if let Some(binaries) = binaries {
        say("filling hostd");
        let hostd = Hostd::start_sharing(
            binaries.with_only("shop-typescript")?,
            &sub(dir, "hostd")?,
            1,
            None,
        )
        .await?;
        for table in TABLES {
            let file = files.join(table).with_extension("csv");
            tool::run(
                hostd
                    .hostctl(binaries)
                    .args(["table", "import", "shop", table])
                    .arg(file),
            )
            .await?;
        }
        hostd.checkpoint().await?;
        sites.push(hostd.site("/app/shop"));
        nodes.push(hostd);
    }
    if options.includes(System::Nodejs) {
        say("filling PostgreSQL");
        let sql =
            include_str!("../../node-postgres/shop.sql").replace("{dir}", &files.to_string_lossy());
        nodejs.extend(report.kept(
            Nodejs::start("shop", &sql, false, &sub(dir, "postgres")?).await,
            "Node.js",
        ));
        sites.extend(nodejs.iter().map(|it| web::site_of(it, false, "")));
    }
    report.note(format!(
        "The shop has {PRODUCTS} products and {} orders. A report adds up {} of them.",
        DAYS * ORDERS_A_DAY,
        PERIOD * ORDERS_A_DAY
    ));
    let pages: [(&str, Workload<'_>); 4] = [
        ("Catalogue", &|random| {
            Request::get(format!(
                "/catalogue?category={}&most={}",
                random.below(CATEGORIES),
                money(100, 199, random)
            ))
        }),
        ("Search", &|random| {
            Request::get(format!(
                "/search?word=Sieb{}&most={}",
                random.below(WORDS),
                money(100, 199, random)
            ))
        }),
        ("Revenue by region", &|random| {
            let first = random.below(DAYS - PERIOD);
            Request::get(format!(
                "/revenue?from={}&to={}",
                day(first),
                day(first + PERIOD)
            ))
        }),
        ("Similar products", &|random| {
            Request::get(format!("/similar?id={}", random.below(PRODUCTS)))
        }),
    ];
    for (title, workload) in pages {
        for seed in 0..8 {
            site::compare_answers(&sites, 0, &workload(&mut Random::new(seed)), |_| ()).await?;
        }
        web::measure(title, options, &mut sites, &mut nodejs, workload, report).await?;
    }
    if sites.len() > 1 {
        report.note("Both systems gave equal answers.");
    }
    nodes.iter_mut().try_for_each(Hostd::stop)
}
