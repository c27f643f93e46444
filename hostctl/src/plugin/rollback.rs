//! `hostctl plugin rollback`: makes an earlier version of a plugin run again.

use hostd_client::Client;
use hostd_protocol::RejectionCode;

use super::activate::{Activation, activate};
use super::compatibility::Consent;
use super::{cancel, digest, find, refusal, version_of};
use crate::args::Global;
use crate::exit::Exit;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin rollback votes              to the version that ran before
  hostctl plugin rollback votes --to 1.2.0   to another one

The state stays as it is. So a version is refused that cannot read it, such as the one before a migration. The way \
back is then a snapshot from before the upgrade (`hostctl snapshot`). The version is checked as in an upgrade: \
if it lacks a command that callers may use by now, it needs --allow-breaking.

During a migration, a rollback cancels that.")]
pub(crate) struct Rollback {
    /// Name of the plugin
    name: String,
    /// A version, or the first digits of its digest [default: the version that ran before]
    #[arg(long, value_name = "VERSION")]
    to: Option<String>,
    #[command(flatten)]
    consent: Consent,
}

pub(super) async fn run(global: &Global, client: &Client, rollback: Rollback) -> Result<(), Exit> {
    let plugin = find(client, &rollback.name).await?;
    let to = rollback
        .to
        .as_ref()
        .map(|to| version_of(&plugin, to))
        .transpose()?;
    let running = plugin.digest.as_deref().map(digest).transpose()?;
    if plugin.migration.is_some() && (to.is_none() || to == running) {
        return cancel::migration(global, client, &plugin).await;
    }
    let target = if let Some(to) = to {
        to
    } else {
        let before = plugin.versions.iter().rfind(|kept| !kept.active);
        let before = before.ok_or_else(|| {
            refusal(
                RejectionCode::NotFound,
                format!("the cluster keeps no other version of '{}'", plugin.name),
            )
        })?;
        digest(&before.digest)?
    };
    let how = Activation {
        replace: true,
        no_wait: false,
        consent: rollback.consent,
    };
    activate(global, client, target, how).await
}
