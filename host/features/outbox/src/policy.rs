//! Decides whether an attempt is repeated, and when. It must not know clocks, entropy or other requests.

use std::time::{Duration, SystemTime};

use hostd_protocol::TimeNs;
use hostd_protocol::backoff::ExponentialBackoff;
use hostd_protocol::outbox::{
    Endpoint, HttpResponse, KEY_LIFETIME_MS, Undelivered, UndeliveredCode,
};
use hostd_schema::parse_http_date;
use serde_json::Value;

use crate::transport::AttemptError;

/// The longest pause after a request's first attempt. It doubles with each further one.
pub(crate) const BACKOFF_FIRST: Duration = Duration::from_millis(100);

/// The longest pause that an endpoint can ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_hours(1);

const DAY_MS: u64 = 24 * 3_600_000;

/// The status with which a service says that another attempt with the same key is still running
/// (draft-ietf-httpapi-idempotency-key-header). It is also the status of ordinary conflicts.
pub(crate) const CONFLICT: u16 = 409;

/// An attempt without a response for the handler.
#[derive(Debug)]
pub(crate) struct Setback {
    pub(crate) why: Undelivered,
    /// The pause that the endpoint has asked for, or zero.
    pub(crate) retry_after: Duration,
    /// The pause is meant for all requests.
    pub(crate) is_overload: bool,
    /// The endpoint has certainly not begun to carry out this attempt.
    pub(crate) never_began: bool,
    /// The endpoint says that a repetition would end in the same way.
    pub(crate) is_final: bool,
}

impl Setback {
    /// An attempt that the endpoint may have begun to carry out.
    pub(crate) fn new(code: UndeliveredCode, message: String) -> Self {
        Self {
            never_began: false,
            why: Undelivered { code, message },
            retry_after: Duration::ZERO,
            is_overload: false,
            is_final: false,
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
    // Stripe's advice, which other services imitate: docs.stripe.com/error-low-level.
    let should_retry = flag(&response, "stripe-should-retry");
    let is_replayed = flag(&response, "idempotent-replayed") == Some(true);
    let mut message = match status {
        408 | 425 | 429 | 500..=599 => format!("the endpoint answered {status}"),
        400..=499 if should_retry == Some(true) => {
            format!("the endpoint answered {status}, and asks for a retry")
        }
        CONFLICT if is_in_doubt && !is_replayed && !is_rejection_by_hostd(&response) => {
            format!("the endpoint answered {status}: an earlier attempt may still be running")
        }
        _ => return Ok(response),
    };
    // A 5xx can come from a proxy, behind which the service goes on.
    let never_began = !is_replayed && matches!(status, 408 | 425 | 429);
    // To give up at a rate limit would drop a request that has not run.
    let is_final = !never_began && should_retry.map_or(is_replayed, |should| !should);
    if is_final {
        message.push_str(", which a retry would not change; it may have acted");
    }
    let retry_after = retry_after(&response, date).unwrap_or_default();
    Err(Setback {
        retry_after,
        is_overload: matches!(status, 429 | 503),
        never_began,
        is_final,
        ..Setback::new(UndeliveredCode::Status, message)
    })
}

/// Whether a 409 is an error of hostd. That is the request's outcome, because hostd lets a repetition wait for the first
/// attempt. Released versions have no header that names hostd.
fn is_rejection_by_hostd(response: &HttpResponse) -> bool {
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

/// The value of a header that is `true` or `false`.
fn flag(response: &HttpResponse, name: &str) -> Option<bool> {
    header(response, name)?.to_ascii_lowercase().parse().ok()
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

/// What is known of a request's earlier attempts. The times are those of [`hostd_machine::AttemptTimes`].
#[derive(Clone, Copy)]
pub(crate) struct Earlier {
    pub(crate) first: TimeNs,
    pub(crate) unlogged_since: Option<TimeNs>,
    /// The endpoint may have acted on an attempt since `first`.
    pub(crate) may_have_acted: bool,
}

/// The time that is left for retries; `None` if the request must not be sent, because the service may have acted on it and
/// forgotten its key.
pub(crate) fn time_left(endpoint: &Endpoint, earlier: Earlier, now: TimeNs) -> Option<Duration> {
    let left = |since: TimeNs, ms| {
        Duration::from_millis(ms).saturating_sub(Duration::from_nanos(now.saturating_sub(since)))
    };
    // Endpoints of hostd 0.7 have a whole day by default. A longer time says that the service keeps its keys longer.
    let retry_for_ms = match endpoint.retry_for_ms {
        KEY_LIFETIME_MS..=DAY_MS => KEY_LIFETIME_MS,
        other => other,
    };
    let for_retries = left(earlier.first, retry_for_ms);
    let for_key = (earlier.unlogged_since).map_or(Duration::MAX, |since| {
        left(since, retry_for_ms.max(KEY_LIFETIME_MS))
    });
    let is_over = for_key.is_zero() || (for_retries.is_zero() && earlier.may_have_acted);
    (!is_over).then(|| for_retries.min(for_key))
}

/// The pause before the next attempt; `None` if the endpoint allows no more `attempts`, or no time is `left`.
/// `random` spreads it over its upper half, so that requests that failed together do not come back together.
pub(crate) fn backoff(
    endpoint: &Endpoint,
    attempts: u32,
    left: Duration,
    random: u32,
) -> Option<Duration> {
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
            let pause = backoff(&endpoint, attempts, Duration::MAX, random);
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
            ..Endpoint::new("hook", Vec::new())
        };
        let after = |attempts, s| backoff(&endpoint, attempts, Duration::from_secs(s), 0);
        assert_eq!(after(11, 1), Some(Duration::from_secs(1)));
        assert_eq!(after(12, 5), None);
        assert_eq!(after(1, 0), None);
    }

    #[test]
    fn a_service_can_say_whether_to_retry() {
        let replayed = ("idempotent-replayed", "true");
        let [yes, no] = ["true", "false"].map(|it| ("stripe-should-retry", it));
        for (status, headers, expected) in [
            (500, &[replayed][..], "undelivered"),
            (500, &[no], "undelivered"),
            (429, &[replayed], "undelivered"),
            (500, &[replayed, yes], "retried"),
            (429, &[no], "retried"),
            (409, &[yes], "retried"),
            (400, &[yes], "retried"),
            (402, &[replayed, no], "response"),
            (200, &[yes], "response"),
        ] {
            let found = match judged(status, headers) {
                Ok(_) => "response",
                Err(setback) if setback.is_final => "undelivered",
                Err(_) => "retried",
            };
            assert_eq!(found, expected, "{status} {headers:?}");
        }
    }

    #[test]
    fn retries_end_before_the_service_forgets_the_key() {
        const HOUR: TimeNs = 3_600_000_000_000;
        // Hours: --retry-for, the ages of the first attempt and of unlogged ones, and what is left.
        for (retry_for, first, unlogged, may_have_acted, expected) in [
            (23, 22, None, true, Some(1)),
            (23, 23, None, true, None),
            (24, 23, None, true, None),
            (72, 48, None, true, Some(24)),
            (23, 48, None, false, Some(0)),
            (23, 0, Some(20), false, Some(3)),
            (1, 0, Some(20), false, Some(1)),
            (1, 0, Some(23), false, None),
        ] {
            let endpoint = Endpoint {
                retry_for_ms: retry_for * 3_600_000,
                ..Endpoint::new("hook", Vec::new())
            };
            let ago = |hours: u64| (100 - hours) * HOUR;
            let earlier = Earlier {
                first: ago(first),
                unlogged_since: unlogged.map(ago),
                may_have_acted,
            };
            let left = time_left(&endpoint, earlier, ago(0));
            assert_eq!(
                left,
                expected.map(Duration::from_hours),
                "{retry_for} {first} {unlogged:?}"
            );
        }
    }
}
