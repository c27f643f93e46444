//! A key that has expired stays expired, and none expires too early, even if wall clocks are wrong.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::workload::{Call, Expiry, ExpiryReply, Outcome};

/// How much too early a key may expire. The cluster's clock differs a little from one leader to the next, more so if the
/// network between them is slow.
const LITTLE: Duration = Duration::from_millis(250);

/// Each key is set once.
pub(super) fn check(calls: &[Call<Expiry, ExpiryReply>]) -> Result<()> {
    let set = calls.iter().find(|call| call.operation.set_for.is_some());
    let acknowledged = set.filter(|set| matches!(set.outcome, Outcome::Ok(_)));
    let reads = |present: bool| {
        calls
            .iter()
            .filter(move |call| call.outcome == Outcome::Ok(ExpiryReply::Present(present)))
    };
    if let Some(set) = set.filter(|set| set.outcome == Outcome::Refused) {
        ensure!(
            reads(true).next().is_none(),
            "the write was refused, but the key exists: {set:?}"
        );
    }
    let Some((set, live)) = acknowledged.and_then(|set| Some((set, set.operation.set_for?))) else {
        return Ok(());
    };
    for gone in reads(false).filter(|gone| gone.began > set.ended) {
        let back = reads(true).find(|read| read.began > gone.ended);
        ensure!(
            back.is_none(),
            "the key had expired and exists again: {gone:?}, {back:?}"
        );
        ensure!(
            gone.ended + LITTLE >= set.began + live,
            "the key expired too early: {set:?}, {gone:?}"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::calls;

    fn key(set_for: Option<u64>) -> Expiry {
        Expiry {
            key: "k".into(),
            set_for: set_for.map(Duration::from_millis),
        }
    }

    fn present(present: bool) -> Outcome<ExpiryReply> {
        Outcome::Ok(ExpiryReply::Present(present))
    }

    #[test]
    fn keys_that_return_or_expire_early_are_found() {
        let set = (0, 1, key(Some(1_000)), Outcome::Ok(ExpiryReply::Done));
        let right = [
            set.clone(),
            (500, 501, key(None), present(true)),
            (1_001, 1_002, key(None), present(false)),
        ];
        check(&calls(&right)).unwrap();
        let back = [&right[..], &[(1_003, 1_004, key(None), present(true))]].concat();
        assert!(check(&calls(&back)).is_err());
        let early = [set, (500, 501, key(None), present(false))];
        assert!(check(&calls(&early)).is_err());
    }
}
