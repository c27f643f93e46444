//! Opens the tables that the options name: the present or the past of a node, or a moment of an archive.

use hostd_data::source::Source;

use crate::args::Global;
use crate::connect;
use crate::exit::Exit;
use crate::past::{self, At};

/// Connects, unless the options name an archive. `purpose` is for the audit log.
pub(super) async fn open(
    global: &Global,
    at: At,
    purpose: &str,
    secrets: bool,
) -> Result<Source, Exit> {
    let (client, opened) = if let Some((target, options)) = at.chosen() {
        let mut past = past::open(global, options).await?;
        let opened = past.state(target, purpose, secrets).await;
        (past.end(), opened)
    } else {
        let client = connect::one_shot(global).await?;
        let opened = Source::live(&client, purpose, secrets).await;
        (Some(client), opened)
    };
    Ok(opened?.owning(client))
}
