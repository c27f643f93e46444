//! What the scenarios `conduit`, `list` and `shop` share: Node.js as a site, and the rounds.

use anyhow::Result;

use crate::comparison::{self, Case};
use crate::options::{Options, given_or};
use crate::progress::say;
use crate::report::Report;
use crate::shape::Shape;
use crate::system::nodejs::Nodejs;
use crate::system::site::{Site, Visit, Workload};

/// The site of a Node.js application.
pub(super) fn site_of(nodejs: &Nodejs, standby: bool, prefix: &str) -> Site {
    Site {
        name: Nodejs::name(standby).to_owned(),
        is_replicated: standby,
        addresses: vec![nodejs.address],
        prefix: prefix.to_owned(),
        ..Site::default()
    }
}

/// Tunes each Node.js, warms all sites up, and lets them take turns with each number of clients.
pub(super) async fn measure(
    title: &str,
    options: &Options,
    sites: &mut [Site],
    nodejs: &mut [Nodejs],
    workload: Workload<'_>,
    report: &mut Report,
) -> Result<()> {
    let clients = Shape::MANY.clients;
    for site in &mut *sites {
        if let Some(nodejs) = nodejs.iter_mut().find(|it| site.addresses == [it.address]) {
            // The trials end the processes of an earlier page.
            site.pids.clear();
            let visit = Visit {
                site,
                clients,
                rate: None,
                workload,
            };
            let note = nodejs
                .tune(options, async |timing| visit.sample(timing).await)
                .await?;
            report.note(format!("{}: {note}", site.name));
            site.pids = nodejs.pids();
        }
        say(&format!(
            "warming up {}, which runs as {:?}",
            site.name, site.pids
        ));
        Visit {
            site,
            clients,
            rate: None,
            workload,
        }
        .sample(options.timing().without_warmup())
        .await?;
    }
    let mut visits = Vec::new();
    let usual = [clients];
    let loads = given_or(&options.clients, &usual)
        .iter()
        .map(|it| (*it, None));
    for (clients, rate) in loads.chain(options.rate.map(|it| (clients, Some(it)))) {
        visits.extend(sites.iter().map(|site| Visit {
            site,
            clients,
            rate,
            workload,
        }));
    }
    let mut pids: Vec<u32> = sites.iter().flat_map(|site| site.pids.clone()).collect();
    pids.dedup();
    let comparison = comparison::run(&visits, &pids, options).await?;
    report.comparison(title, &comparison);
    report.costs(title, &comparison);
    Ok(())
}
