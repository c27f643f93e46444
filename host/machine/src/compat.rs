//! The released names of what was renamed. What older cluster versions need of the sandbox is in `sandbox::compat`.
//!
//! It must not know: what these functions do.

use crate::sandbox::{Engine, Plugin};

#[doc(hidden)]
impl Engine {
    /// [`Engine::up_to_cluster_version`]
    #[must_use]
    pub fn up_to_rules(&self, newest: u32) -> Self {
        self.up_to_cluster_version(newest)
    }
}

#[doc(hidden)]
impl Plugin {
    /// [`Plugin::cluster_version_min`]
    pub fn rules_min(&self) -> u32 {
        self.cluster_version_min()
    }
}
