//! Shared code of the operations on plugins.

use std::sync::Arc;

use hostd_client::{CallError, Client, PluginChange, PluginInfo, Reply};

use crate::world::World;

/// The plugin that is upgraded, migrated and limited.
pub(crate) const NAME: &str = "tally";

/// Versions of each layout, which differ only in their names.
pub(super) const VARIANTS: u64 = 4;

/// One of the versions of a layout, counted from 1.
pub(crate) fn component(world: &World, layout: u32, variant: u64) -> Option<Arc<[u8]>> {
    let original = world
        .fixtures
        .tallies
        .get((layout as usize).checked_sub(1)?)?;
    Some(renamed(original, layout, variant))
}

/// All versions of these layouts.
pub(crate) fn versions(layouts: &[Arc<[u8]>]) -> impl Iterator<Item = Arc<[u8]>> {
    layouts.iter().zip(1..).flat_map(|(original, layout)| {
        (0..VARIANTS).map(move |variant| renamed(original, layout, variant))
    })
}

fn renamed(original: &[u8], layout: u32, variant: u64) -> Arc<[u8]> {
    let (from, to) = (format!("{layout}.0.0"), format!("{layout}.{variant}.0"));
    let mut bytes = original.to_vec();
    for at in 1..bytes.len() - from.len() {
        if bytes[at..].starts_with(from.as_bytes()) && bytes[at - 1] != b'@' {
            bytes[at..at + to.len()].copy_from_slice(to.as_bytes());
        }
    }
    bytes.into()
}

/// The plugin's entry in the list, or `None` if it is not installed.
pub(super) async fn find(client: &Client) -> Result<Option<PluginInfo>, CallError> {
    let (plugins, _) = client.plugins().await?;
    Ok(plugins.into_iter().find(|plugin| plugin.name == NAME))
}

/// Uploads a version and activates it.
pub(crate) async fn replace(client: &Client, component: &[u8]) -> Result<Reply, CallError> {
    let digest = client.upload(component, |_| {}).await?;
    client
        .change_plugins(PluginChange::Activate {
            digest,
            replace: true,
        })
        .await
}
