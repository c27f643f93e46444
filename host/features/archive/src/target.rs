//! Reads a moment as an operator writes it. It must not know which moments an archive has.

use std::time::SystemTime;

use hostd_protocol::Revision;
use hostd_protocol::backup::Target;
use hostd_schema::{parse_duration, parse_rfc3339};

/// Reads `INDEX` (the whole entry), `INDEX-POSITION`, a time in RFC 3339, `10m ago` or `latest`.
pub fn parse_target(text: &str, now: SystemTime) -> Result<Target, String> {
    let text = text.trim();
    if text == "latest" {
        return Ok(Target::Latest);
    }
    if let Ok(mut revision) = text.parse::<Revision>() {
        if !text.contains('-') {
            revision.position = u32::MAX;
        }
        return Ok(Target::After(revision));
    }
    let date = match text.strip_suffix("ago") {
        Some(ago) => parse_duration(ago.trim_end()).map(|ago| {
            let now = now.duration_since(SystemTime::UNIX_EPOCH);
            now.map_or(-1, |now| now.as_nanos() as i128 - ago.as_nanos() as i128)
        }),
        None => parse_date(text),
    };
    let date = u64::try_from(date.ok_or_else(|| advice(text))?);
    date.map(Target::Date)
        .map_err(|_| "a time has to be between the years 1970 and 2554".into())
}

fn parse_date(text: &str) -> Option<i128> {
    parse_rfc3339(&text.replacen(' ', "T", 1))
}

fn advice(text: &str) -> String {
    // A guessed zone would restore a moment that is hours off.
    for rest in ["", ":00", "T00:00:00"] {
        let time = text.replacen(' ', "T", 1) + rest;
        if parse_date(&format!("{time}Z")).is_some() {
            return format!(
                "the time has no zone; write {time}Z for UTC, or add your offset, as in {time}+02:00"
            );
        }
    }
    if parse_duration(text).is_some() {
        return format!("that is a duration; write \"{text} ago\"");
    }
    "expected a revision (1234 or 1234-2), a time (2026-12-29T14:05:00Z or \"10m ago\"), or latest"
        .into()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn parse(text: &str) -> Result<Target, String> {
        parse_target(text, SystemTime::UNIX_EPOCH + Duration::from_secs(10_000))
    }

    #[test]
    fn revisions_and_times_are_read() {
        let after = |index, position| Target::After(Revision { index, position });
        let ms = |ms: u64| Target::Date(ms * 1_000_000);
        for (text, target) in [
            ("latest", Target::Latest),
            ("12", after(12, u32::MAX)),
            (" 12-0\r\n", after(12, 0)),
            ("1970-01-01T00:01:00Z", ms(60_000)),
            ("1970-01-01 02:01:00.25+02:00", ms(60_250)),
            ("1969-12-31T19:01:00-05:00", ms(60_000)),
            ("10m ago", ms(9_400_000)),
            ("1 hour 10 minutes ago", ms(5_800_000)),
        ] {
            assert_eq!(parse(text), Ok(target), "{text}");
        }
    }

    #[test]
    fn a_refusal_says_what_to_write() {
        for (text, advice) in [
            ("2026-12-29T14:05:00", "write 2026-12-29T14:05:00Z"),
            ("2026-12-29 14:05", "write 2026-12-29T14:05:00Z"),
            ("2026-12-29", "write 2026-12-29T00:00:00Z"),
            ("10m", "write \"10m ago\""),
            ("1d ago", "1970"),
            ("9999-01-01T00:00:00Z", "2554"),
            ("2026-02-30T00:00:00Z", "expected a revision"),
            ("ago", "expected a revision"),
            ("", "expected a revision"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(advice), "{text}: {error}");
        }
    }
}
