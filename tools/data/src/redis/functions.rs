//! Copies function libraries.

use std::collections::BTreeMap;

use hostd_protocol::Reply;

use super::connection::{Connection, Refusal};
use super::kv::Kv;
use super::replies::{bytes, field, items};
use super::report::{Outcome, Report, Subject, Trouble};
use crate::DataError;

/// Copies all libraries of Redis.
pub(super) async fn copy(
    redis: &mut Connection,
    kv: &Kv,
    report: &Report,
    replace: bool,
    dry_run: bool,
) -> Result<(), DataError> {
    let listed = match redis.ask(&[b"FUNCTION", b"LIST", b"WITHCODE"]).await? {
        Ok(listed) => listed,
        // Redis has functions since version 7.
        Err(Refusal::Error(error)) if error.starts_with("ERR unknown command") => return Ok(()),
        Err(why) => {
            let reason = format!("{why}; --no-functions does not ask for libraries");
            report.leave_out(Subject::Library, b"*", reason);
            return Ok(());
        }
    };
    let Some(libraries) = libraries(&listed) else {
        return report.note(Subject::Library, b"*", Err(Trouble::unexpected()));
    };
    for (name, code) in libraries {
        let outcome = copy_one(kv, name, code, replace, dry_run).await;
        report.note(Subject::Library, name, outcome)?;
    }
    Ok(())
}

async fn copy_one(
    kv: &Kv,
    name: &[u8],
    code: &[u8],
    replace: bool,
    dry_run: bool,
) -> Result<Outcome, Trouble> {
    let listed = kv
        .call("function", &[b"LIST", b"LIBRARYNAME", name, b"WITHCODE"])
        .await?;
    let own = libraries(&listed).ok_or_else(Trouble::unexpected)?;
    let (outcome, load): (_, &[&[u8]]) = match own.get(name) {
        None => (Outcome::Copied, &[b"LOAD", code]),
        Some(_) if replace => (Outcome::Replaced, &[b"LOAD", b"REPLACE", code]),
        Some(own) if *own == code => return Ok(Outcome::Same),
        Some(_) => {
            return Err(Trouble::because(
                "kv has it with other code; --replace overwrites it",
            ));
        }
    };
    if !dry_run {
        kv.call("function", load).await?;
    }
    Ok(outcome)
}

/// The code of each library in a reply of FUNCTION LIST, by its name.
fn libraries(listed: &Reply) -> Option<BTreeMap<&[u8], &[u8]>> {
    let of = |library, name| bytes(field(library, name)?);
    let both = |library| of(library, "library_name").zip(of(library, "library_code"));
    items(listed)?.iter().map(both).collect()
}
