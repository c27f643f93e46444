//! Activates versions of plugins, after the check for breaking changes that `hostctl plugin upgrade` makes.

use hostd_protocol::migration::{MigrationChange, MigrationRequest, UpgradeOptions};
use hostd_protocol::{
    Activated, CallError, Candidate, PluginChange, Rejection, RejectionCode, Request, Response, hex,
};
use hostd_schema::Severity;

use crate::client::{Client, activation, migration_request};
use crate::failure;

impl Client {
    /// Activates a version that was uploaded or is kept; with `replace`, also instead of another one. Waits as long as the
    /// nodes compile it, and passes their reports to `progress`. The client's timeout begins again with each report.
    ///
    /// A version with breaking changes is rejected with `breaking_changes`, unless
    /// [`UpgradeOptions::allow_breaking`] is set. An edited step needs
    /// [`UpgradeOptions::allow_edited_steps`].
    pub async fn activate(
        &self,
        digest: [u8; 32],
        replace: bool,
        progress: impl FnMut(&str),
    ) -> Result<Activated, CallError> {
        self.activate_with(digest, replace, UpgradeOptions::default(), progress)
            .await
    }

    /// [`Client::activate`] with options.
    pub async fn activate_with(
        &self,
        digest: [u8; 32],
        replace: bool,
        mut options: UpgradeOptions,
        mut progress: impl FnMut(&str),
    ) -> Result<Activated, CallError> {
        let (before, _) = self.plugins().await?;
        if replace && !(options.allow_breaking && options.allow_edited_steps) {
            options.check_renames |= self.refuse_breaking(digest, options, &mut progress).await?;
        }
        (options.allow_breaking, options.allow_edited_steps) = (false, false);
        let request = if options == UpgradeOptions::default() {
            Request::Plugin {
                change: PluginChange::Activate { digest, replace },
                timeout_ms: 0,
            }
        } else {
            let change = MigrationChange::activate(digest, replace, options);
            migration_request(MigrationRequest::Change(change))
        };
        let Response::Reply(reply) = self.ask_compiling(request, progress).await? else {
            return Err(failure::unexpected());
        };
        let mut activated = Activated::from(&reply);
        if activated.result == "unchanged" {
            // If the request was sent twice, this may be the answer to the second one.
            let before = before.iter().find(|one| one.name == activated.plugin);
            activated.result = match activation(before, &hex(&digest)) {
                "upgraded" if options.reverts => "rolled back",
                result => result,
            }
            .into();
        }
        Ok(activated)
    }

    /// Returns whether the cluster is to check for renamed fields too, which only a migration's result shows.
    async fn refuse_breaking(
        &self,
        digest: [u8; 32],
        options: UpgradeOptions,
        progress: impl FnMut(&str),
    ) -> Result<bool, CallError> {
        let check = self
            .check_upgrade(Candidate::Stored(digest), progress)
            .await?;
        let (plugin, version) = (&check.plugin, &check.version);
        for (is_edited_step, is_allowed, option) in [
            (false, options.allow_breaking, "allow_breaking"),
            (true, options.allow_edited_steps, "allow_edited_steps"),
        ] {
            let breaking = check.report.of(Severity::Breaks);
            let breaking =
                breaking.filter(|it| !is_allowed && it.is_edited_step() == is_edited_step);
            let breaking: Vec<_> = breaking
                .map(|it| format!("{}: {}", it.place, it.change))
                .collect();
            if !breaking.is_empty() {
                let message = format!(
                    "{plugin} {version} has breaking changes ({}); if you are ready for them, set `UpgradeOptions::{option}`",
                    breaking.join("; ")
                );
                let code = RejectionCode::Rejected("breaking_changes".into());
                return Err(Rejection::new(code, message).into());
            }
        }
        Ok(!options.allow_breaking && !check.tables.is_empty())
    }
}
