//! The time zone of timestamps that have no offset.

const DAY_SECONDS: i64 = 86_400;

/// What `--timezone` names.
#[derive(Clone, Debug)]
pub enum Zone {
    /// Seconds east of UTC.
    Fixed(i64),
    /// A place whose clocks may change.
    Named(hostd_schema::Zone),
}

impl Zone {
    /// The seconds to subtract from a local time. The error is the rest of a sentence about that time.
    pub(super) fn offset(&self, local: i64) -> Result<i64, String> {
        let zone = match self {
            Self::Fixed(offset) => return Ok(*offset),
            Self::Named(zone) => zone,
        };
        let [before, after] =
            [zone.local_offset(local), zone.offset(local + DAY_SECONDS)].map(i64::from);
        let holds = |offset: i64| i64::from(zone.offset(local - offset)) == offset;
        if !holds(before) {
            Err("does not exist in this --timezone, whose clocks skip it; correct it, or add its offset".into())
        } else if after != before && holds(after) {
            Err("comes twice in this --timezone, whose clocks go back; add its offset, as in 02:30+01:00".into())
        } else {
            Ok(before)
        }
    }
}
