//! Opens the tables that the options name: the present or the past of a node, or a moment of an archive.

use std::sync::Arc;

use hostd_data::DataError;
use hostd_data::source::{Fetch, Source};
use hostd_machine::Fault;
use hostd_protocol::CallError;

use crate::args::Global;
use crate::connect;
use crate::exit::Exit;
use crate::past::{self, ArchivedState, At, State};

/// Connects, unless the options name an archive. `purpose` is for the audit log.
pub(super) async fn open(
    global: &Global,
    at: At,
    purpose: &str,
    secrets: bool,
) -> Result<Source, Exit> {
    let (client, opened) = if let Some((target, options)) = at.chosen() {
        let mut past = past::Past::connect(global, options).await?;
        let opened = past
            .state(target, purpose, secrets)
            .await
            .and_then(|state| of_state(state, secrets));
        (past.end(), opened)
    } else {
        let client = connect::one_shot(global).await?;
        let opened = Source::live(&client, purpose, secrets)
            .await
            .map_err(Exit::from);
        (Some(client), opened)
    };
    Ok(opened?.owning(client))
}

pub(super) fn of_state(state: State, secrets: bool) -> Result<Source, Exit> {
    match state {
        State::Node(snapshot, contents) => Ok(Source::of_node(snapshot, contents, secrets)?),
        State::Archive(state) => Ok(of_archive(state, secrets)?),
    }
}

fn of_archive(state: Arc<ArchivedState>, secrets: bool) -> Result<Source, DataError> {
    let failed = |fault: Fault| DataError::Failed(fault.to_string());
    let contents = state.view.contents(Some(state.until)).map_err(failed)?;
    let fetch: Fetch = Arc::new(move |scan| {
        let state = Arc::clone(&state);
        Box::pin(async move {
            Ok(state
                .view
                .batch(&scan, secrets)
                .map_err(failed)?
                .map_err(CallError::from)?)
        })
    });
    Source::new(contents, secrets, fetch)
}
