//! Checks a plugin's invariants after an admin has changed its rows, because the plugin's code has not run for that.

use hostd_client::Client;
use hostd_client::invariants::Verdict;
use hostd_protocol::database;

use crate::exit::stop;
use crate::output::{self, progress::Progress};

#[derive(Clone, Copy, Debug, clap::Args)]
pub(super) struct Audit {
    /// Do not check the plugin's invariants afterwards, which reads all rows that they cover
    #[arg(long)]
    no_audit: bool,
}

impl Audit {
    /// Warns of each invariant that does not hold. It is no error: the change is written, and a repair can take several.
    ///
    /// `way_back` has the words after `hostctl table` that take the change back.
    pub(super) async fn after(self, client: &Client, plugin: &str, way_back: Option<String>) {
        if self.no_audit {
            return;
        }
        let plugin = &database::split(plugin).0.to_ascii_lowercase();
        let progress = Progress::start(&format!("checking the invariants of {plugin}"));
        // An import has taken over the signals.
        let stopped = async {
            stop::stopped().ok()?.await;
            Some(())
        };
        let report = tokio::select! {
            report = client.audit(plugin, None, |_| {}) => {
                report.map_err(|error| error.message().to_owned())
            }
            Some(()) = stopped => Err("interrupted".into()),
        };
        drop(progress);
        let again = format!("`hostctl plugin audit {plugin}`");
        let mut failed = match report {
            Ok(report) => report.checked,
            Err(why) => {
                return output::warn(&format!(
                    "the change is written, but the invariants of {plugin} are not checked: {why}; run {again}"
                ));
            }
        };
        failed.retain(|it| it.verdict() != Verdict::Holds);
        for checked in &failed {
            output::warn(&checked.to_string());
        }
        if !failed.is_empty() {
            let way_back = way_back.map_or_else(String::new, |it| {
                format!("; if this change is the cause, `hostctl table {it}` takes it back")
            });
            output::note(&format!(
                "the invariants were not checked before this change{way_back}; repair the rows, and {again} checks again"
            ));
        }
    }
}
