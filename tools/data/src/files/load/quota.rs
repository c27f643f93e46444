//! Compares the rows of a dry run with the plugin's quota. A node counts only rows that it writes.

use std::iter::Sum;

use hostd_client::Client;
use hostd_protocol::plugin::PluginInfo;
use hostd_protocol::{Limits, Rejection, RejectionCode, database};

use crate::{DataError, Observer};

/// What rows and their index entries take of a quota.
#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    pub(super) keys: u64,
    pub(super) bytes: u64,
}

impl Sum for Size {
    fn sum<I: Iterator<Item = Self>>(sizes: I) -> Self {
        sizes.fold(Self::default(), |sum, it| Self {
            keys: sum.keys + it.keys,
            bytes: sum.bytes + it.bytes,
        })
    }
}

/// The present state of a plugin, whose name may have a database.
pub(super) async fn plugin(client: &Client, plugin: &str) -> Result<PluginInfo, DataError> {
    let (plugins, _) = client.plugins().await?;
    let found = plugins
        .into_iter()
        .find(|it| it.name.eq_ignore_ascii_case(database::split(plugin).0));
    found.ok_or_else(DataError::unexpected)
}

/// Fails if the new rows cannot fit. With `may_replace`, they may take the place of stored rows, whose size is not known here.
pub(super) fn check(
    plugin: &PluginInfo,
    limits: &Limits,
    new: Size,
    may_replace: bool,
    observer: &dyn Observer,
) -> Result<(), DataError> {
    for (what, stored, added, max) in [
        ("keys", plugin.keys, new.keys, limits.keys_max),
        ("bytes", plugin.data_bytes, new.bytes, limits.data_bytes_max),
    ] {
        if added == 0 || stored + added <= max {
            continue;
        }
        let message = format!(
            "the plugin may have {max} {what}; it has {stored}, and the rows need {added}; see `hostctl plugin limits`"
        );
        if !may_replace || added > max.max(stored) {
            return Err(DataError::Call(
                Rejection::new(RejectionCode::NoSpace, message).into(),
            ));
        }
        observer.warn(&format!(
            "the import succeeds only if it overwrites enough: {message}"
        ));
    }
    Ok(())
}
