//! Lends each feature's reader the parts of a view that its type names. A reader that runs plugins, or reads other features, gets
//! the whole view.

use std::sync::Arc;

use super::View;
use crate::bulk::reads::BulkReader;
use crate::deploy::reads::DeploysReader;
use crate::erasure::reads::ErasureReader;
use crate::invariants::reads::AuditsReader;
use crate::logins::reads::LoginsReader;
use crate::outbox::reads::OutboxReader;
use crate::ownership::reads::OwnershipReader;
use crate::passwords::reads::PasswordsReader;
use crate::settings::reads::SettingsReader;
use crate::sites::reads::SitesReader;
use crate::tables::reads::TablesReader;
use crate::timers::reads::TimersReader;
use crate::view::plugins::PluginsReader;
use crate::view::zones::ZonesReader;
use crate::watch::reads::WatchesReader;

impl View {
    /// The reader of kept rows.
    pub fn bulk(&self) -> BulkReader<'_> {
        BulkReader { view: self }
    }

    /// The reader of settings.
    pub fn settings(&self) -> SettingsReader<'_> {
        SettingsReader {
            catalogue: &self.catalogue,
            layers: &self.layers,
            dates: self.schema_dates(),
        }
    }

    /// The reader of tables.
    pub fn tables(&self) -> TablesReader<'_> {
        TablesReader { view: self }
    }

    /// The reader of deploys.
    pub fn deploys(&self) -> DeploysReader<'_> {
        DeploysReader { view: self }
    }

    /// The reader of erasure.
    pub fn erasure(&self) -> ErasureReader<'_> {
        ErasureReader { view: self }
    }

    /// The reader of logins.
    pub fn logins(&self) -> LoginsReader<'_> {
        LoginsReader {
            catalogue: &self.catalogue,
            layers: &self.layers,
            time: self.time,
        }
    }

    /// The reader of the outbox.
    pub fn outbox(&self) -> OutboxReader<'_> {
        OutboxReader {
            layers: &self.layers,
            outbox: self.outbox,
            dates: self.schema_dates(),
        }
    }

    /// The reader of passwords.
    pub fn passwords(&self) -> PasswordsReader<'_> {
        PasswordsReader {
            catalogue: &self.catalogue,
            layers: &self.layers,
            policy: &self.policy,
            time: self.time,
            dates: self.schema_dates(),
            cluster_version: self.cluster_version(),
        }
    }

    /// The reader of invariants.
    pub fn audits(self: &Arc<Self>) -> AuditsReader<'_> {
        AuditsReader { view: self }
    }

    /// The reader of ownership checks.
    pub fn ownership(&self) -> OwnershipReader<'_> {
        OwnershipReader { view: self }
    }

    /// The reader of plugins.
    pub fn plugins(&self) -> PluginsReader<'_> {
        PluginsReader { view: self }
    }

    /// The reader of sites.
    pub fn sites(&self) -> SitesReader<'_> {
        SitesReader {
            catalogue: &self.catalogue,
            layers: &self.layers,
        }
    }

    /// The reader of time zones.
    pub fn zones(&self) -> ZonesReader<'_> {
        ZonesReader { view: self }
    }

    /// The reader of timers.
    pub fn timers(&self) -> TimersReader<'_> {
        TimersReader { view: self }
    }

    /// The reader of watches.
    pub fn watches(&self) -> WatchesReader<'_> {
        WatchesReader { view: self }
    }
}
