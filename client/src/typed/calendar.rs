//! Timestamps and calendar dates, as types of the crate `time`. A `SystemTime` cannot hold every timestamp on every
//! platform.

use time::format_description::well_known::Rfc3339;
use time::{Date, OffsetDateTime, UtcOffset};

use super::{Decode, Encode, Input, Json, Mismatch};

impl Encode for OffsetDateTime {
    fn to_json(&self) -> Json {
        // RFC 3339 has no form for an offset with seconds.
        let utc = self.checked_to_offset(UtcOffset::UTC);
        let text = utc.and_then(|utc| utc.format(&Rfc3339).ok());
        // The node refuses this text, and names the field.
        text.unwrap_or_else(|| "out of range".into()).into()
    }
}

impl Decode for OffsetDateTime {
    fn decode(input: Input) -> Result<Self, Mismatch> {
        parse(input, "").ok_or_else(|| Mismatch::is_not("a timestamp"))
    }
}

impl Encode for Date {
    fn to_json(&self) -> Json {
        self.to_string().into()
    }
}

impl Decode for Date {
    fn decode(input: Input) -> Result<Self, Mismatch> {
        let date = parse(input, "T00:00:00Z").map(OffsetDateTime::date);
        date.ok_or_else(|| Mismatch::is_not("a date"))
    }
}

/// Reads text that is RFC 3339 together with `suffix`.
fn parse(input: Input, suffix: &str) -> Option<OffsetDateTime> {
    hostd_schema::calendar::parse_date_time(&(String::decode(input).ok()? + suffix))
}
