//! Decides whether an attempt is repeated, and when. It must not know clocks, entropy or other requests.

use std::time::{Duration, SystemTime};

use hostd_protocol::backoff::ExponentialBackoff;
use hostd_protocol::outbox::{Endpoint, HttpResponse, Undelivered, UndeliveredCode};
use hostd_schema::parse_http_date;
use serde_json::Value;

use crate::transport::AttemptError;

/// The longest pause after a request's first attempt. It doubles with each further one.
pub(crate) const BACKOFF_FIRST: Duration = Duration::from_millis(100);

/// The longest pause that an endpoint can ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_hours(1);

/// The status with which a service says that another attempt with the same key is still running
/// (draft-ietf-httpapi-idempotency-key-header). It is also the status of ordinary conflicts.
pub(crate) const CONFLICT: u16 = 409;

/// An attempt that is worth repeating.
#[derive(Debug)]
pub(crate) struct Setback {
    pub(crate) why: Undelivered,
    /// The pause that the endpoint has asked for, or zero.
    pub(crate) retry_after: Duration,
    /// The pause is meant for all requests.
    pub(crate) is_overload: bool,
    /// The endpoint has certainly not begun to carry out this attempt.
    pub(crate) never_began: bool,
}

impl Setback {
    /// An attempt that the endpoint may have begun to carry out.
    pub(crate) fn new(code: UndeliveredCode, message: String) -> Self {
        Self {
            never_began: false,
            why: Undelivered { code, message },
            retry_after: Duration::ZERO,
            is_overload: false,
        }
    }
}

impl From<AttemptError> for Setback {
    fn from(error: AttemptError) -> Self {
        Self {
            never_began: matches!(error, AttemptError::NotSent(_)),
            ..Self::new(UndeliveredCode::Unreachable, error.into())
        }
    }
}

/// Returns the response if it ends its request. A request is *in doubt* if it may have had another attempt, whose outcome
/// is unknown. `date` is asked only for a `Retry-After` that needs it.
pub(crate) fn judge(
    response: HttpResponse,
    is_in_doubt: bool,
    date: impl FnOnce() -> SystemTime,
) -> Result<HttpResponse, Setback> {
    let status = response.status;
    let message = match status {
        408 | 425 | 429 | 500..=599 => format!("the endpoint answered {status}"),
        CONFLICT if is_in_doubt && !is_final_conflict(&response) => {
            format!("the endpoint answered {status}: an earlier attempt may still be running")
        }
        _ => return Ok(response),
    };
    let retry_after = retry_after(&response, date).unwrap_or_default();
    Err(Setback {
        retry_after,
        is_overload: matches!(status, 429 | 503),
        // A 5xx can come from a proxy, behind which the service goes on.
        never_began: matches!(status, 408 | 425 | 429),
        ..Setback::new(UndeliveredCode::Status, message)
    })
}

/// Whether a 409 shows that it is the request's outcome: it is a stored response, marked as Stripe does, or an error of
/// hostd, which lets a repetition wait for the first attempt. Released versions have no header that names hostd.
fn is_final_conflict(response: &HttpResponse) -> bool {
    if header(response, "idempotent-replayed").is_some_and(|it| it.eq_ignore_ascii_case("true")) {
        return true;
    }
    let error: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    match error["code"].as_str() {
        Some("rejected") => error["plugin_code"].is_string(),
        Some("session_expired" | "reply_forgotten" | "not_a_member") => true,
        _ => false,
    }
}

fn header<'a>(response: &'a HttpResponse, wanted: &str) -> Option<&'a str> {
    let found = response.headers.iter().find(|(name, _)| name == wanted);
    found.map(|(_, value)| value.trim())
}

/// Reads `Retry-After`: seconds, or a date (RFC 9110, section 10.2.3).
pub(crate) fn retry_after(
    response: &HttpResponse,
    date: impl FnOnce() -> SystemTime,
) -> Option<Duration> {
    let value = header(response, "retry-after")?;
    if let Ok(seconds) = value.parse::<f64>() {
        return Duration::try_from_secs_f64(seconds.clamp(0.0, RETRY_AFTER_MAX.as_secs_f64())).ok();
    }
    let until = parse_http_date(value)?;
    // The endpoint's clock may differ from the cluster's.
    let sent = header(response, "date").and_then(parse_http_date);
    let pause = until.duration_since(sent.unwrap_or_else(date)).ok()?;
    Some(pause.min(RETRY_AFTER_MAX))
}

/// The pause after so many attempts, the first of which began `since_first` ago; `None` if the request is undelivered.
/// `random` spreads it over its upper half, so that requests that failed together do not come back together.
pub(crate) fn backoff(
    endpoint: &Endpoint,
    attempts: u32,
    since_first: Duration,
    random: u32,
) -> Option<Duration> {
    let left = Duration::from_millis(endpoint.retry_for_ms).saturating_sub(since_first);
    if left.is_zero() || endpoint.attempts_max.is_some_and(|max| attempts >= max) {
        return None;
    }
    let max = Duration::from_millis(endpoint.backoff_ms_max);
    let longest = ExponentialBackoff::new(BACKOFF_FIRST, max).nth(attempts.saturating_sub(1));
    let share = f64::midpoint(1.0, f64::from(random) / f64::from(u32::MAX));
    Some(longest.mul_f64(share).min(left))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(status: u16, headers: &[(&str, &str)]) -> Result<HttpResponse, Setback> {
        let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let response = HttpResponse {
            status,
            headers: headers.iter().map(own).collect(),
            body: Vec::new().into(),
            truncated: false,
        };
        let date = || parse_http_date("Sun, 06 Nov 1994 08:49:00 GMT").unwrap();
        judge(response, false, date)
    }

    #[test]
    fn a_conflict_ends_a_request_in_doubt_only_if_it_is_the_outcome() {
        let ends = |replayed: &str, body: &str| {
            let response = HttpResponse {
                status: CONFLICT,
                headers: vec![("idempotent-replayed".into(), replayed.into())],
                body: body.as_bytes().to_vec().into(),
                truncated: false,
            };
            judge(response, true, || SystemTime::UNIX_EPOCH).is_ok()
        };
        for running in [
            "",
            "[]",
            r#"{"error":{"code":"idempotency_key_in_use"}}"#,
            r#"{"title":"A request is outstanding for this Idempotency-Key"}"#,
            r#"{"code":"rejected","message":"in progress"}"#,
        ] {
            assert!(!ends("false", running), "{running}");
        }
        for of_hostd in [
            r#"{"code":"rejected","message":"this seat is taken","plugin_code":"taken"}"#,
            r#"{"code":"reply_forgotten","message":"it ran"}"#,
        ] {
            assert!(ends("false", of_hostd), "{of_hostd}");
        }
        assert!(ends("true", "the name is taken"));
    }

    #[test]
    fn only_passing_failures_are_retried() {
        for status in [200, 204, 301, 307, 400, 401, 404, 409, 422] {
            assert!(judged(status, &[]).is_ok(), "{status}");
        }
        for status in [408, 425, 429, 500, 502, 503, 599] {
            assert!(judged(status, &[]).is_err(), "{status}");
        }
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let pause = |headers: &[(&str, &str)]| judged(429, headers).unwrap_err().retry_after;
        for (value, ms) in [
            ("7", 7_000),
            (" 0.5 ", 500),
            ("99999999999999999999999", 3_600_000),
            ("Sun, 06 Nov 1994 08:49:37 GMT", 37_000),
            ("Sun, 06 Nov 1994 08:48:00 GMT", 0),
            ("Mon, 06 Nov 1995 08:49:00 GMT", 3_600_000),
            ("-1", 0),
            ("NaN", 0),
            ("soon", 0),
        ] {
            assert_eq!(pause(&[("retry-after", value)]).as_millis(), ms, "{value}");
        }
        let skewed = [
            ("retry-after", "Sun, 06 Nov 1994 09:00:05 GMT"),
            ("date", "Sun, 06 Nov 1994 09:00:00 GMT"),
        ];
        assert_eq!(pause(&skewed), Duration::from_secs(5));
    }

    #[test]
    fn the_backoff_doubles_up_to_its_limit() {
        let endpoint = Endpoint::new("hook", Vec::new());
        let ms = |attempts, random| {
            let pause = backoff(&endpoint, attempts, Duration::ZERO, random);
            pause.unwrap().as_millis()
        };
        let longest = [1, 2, 3, 10, u32::MAX].map(|attempts| ms(attempts, u32::MAX));
        assert_eq!(longest, [100, 200, 400, 30_000, 30_000]);
        assert_eq!([ms(1, 0), ms(20, 0)], [50, 15_000]);
    }

    #[test]
    fn retries_end_by_count_or_by_time() {
        let endpoint = Endpoint {
            attempts_max: Some(12),
            retry_for_ms: 5_000,
            ..Endpoint::new("hook", Vec::new())
        };
        let after = |attempts, s| backoff(&endpoint, attempts, Duration::from_secs(s), 0);
        assert_eq!(after(11, 4), Some(Duration::from_secs(1)));
        assert_eq!(after(12, 0), None);
        assert_eq!(after(1, 5), None);
    }
}
