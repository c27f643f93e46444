//! Which time zones the cluster has.

use hostd_kernel::time::zones;
use hostd_protocol::Command;

use crate::view::View;
use crate::{Fault, Plugin};

/// Reads the time zones.
pub struct ZonesReader<'a> {
    pub(crate) view: &'a View,
}

impl ZonesReader<'_> {
    /// The version of the time zones; `None` until a plugin needs them.
    pub fn version(&self) -> Result<Option<String>, Fault> {
        zones::version(&self.view.layers)
    }

    /// What to log before this version is activated, if it is the first that needs time zones.
    pub fn needed_by(&self, plugin: &Plugin) -> Result<Option<Command>, Fault> {
        let lacks = plugin.needs_zones
            && !self.view.needs_newer_cluster_version(plugin)
            && self.version()?.is_none();
        Ok(lacks.then(|| Command::Zones {
            principal: None,
            data: Box::new(hostd_schema::bundled_zones()),
        }))
    }
}
