//! Asks before a command destroys something.

use std::io;

use crate::{files, output};

/// Whether the user agrees to an effect; `None` without a terminal.
pub(crate) async fn ask(effect: &str) -> io::Result<Option<bool>> {
    if !files::is_typed() || !output::notes_are_seen() {
        return Ok(None);
    }
    output::note(&format!("{effect} Continue? Type yes:"));
    // The connection needs this thread to stay alive.
    let answer = tokio::task::spawn_blocking(files::typed_line);
    let answer = answer.await.map_err(io::Error::other)??;
    let is_yes = |answer: String| answer.trim().eq_ignore_ascii_case("yes");
    Ok(Some(answer.is_some_and(is_yes)))
}
