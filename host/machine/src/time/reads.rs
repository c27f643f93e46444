//! Which time zones the cluster has.

use hostd_protocol::Command;

use super::zones;
use crate::view::View;
use crate::{Fault, Plugin};

impl View {
    /// The version of the time zones; `None` until a plugin needs them.
    pub fn zones_version(&self) -> Result<Option<String>, Fault> {
        zones::version(&self.layers)
    }

    /// What to log before this version is activated, if it is the first that needs time zones.
    pub fn zones_for(&self, plugin: &Plugin) -> Result<Option<Command>, Fault> {
        let lacks = plugin.needs_zones
            && !self.needs_newer_cluster_version(plugin)
            && self.zones_version()?.is_none();
        Ok(lacks.then(|| Command::Zones {
            principal: None,
            data: Box::new(hostd_schema::bundled_zones()),
        }))
    }
}
