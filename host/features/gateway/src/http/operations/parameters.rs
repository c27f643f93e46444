//! The names in a request's path, the parameters of its query, and its body.

use axum::extract::Request;
use hostd_protocol::TimeNs;
use hostd_schema::calendar::parse_utc;
use serde::de::DeserializeOwned;

use crate::http::route::{LIMIT, LIMIT_MAX, Parameter};
use crate::parse;
use crate::refused::Refused;
use crate::shown::word;

const SELECTION_BYTES_MAX: usize = 256 << 10;

/// A part of the path: 0 is the one after `/v1/ROUTE/`.
pub(super) fn name(request: &Request, position: usize) -> Result<String, Refused> {
    let part = request.uri().path().split('/').nth(3 + position);
    Ok(parse::name(part.unwrap_or_default())?)
}

/// The parameters of a query, in their order.
pub(super) struct Parameters(Vec<(&'static str, String)>);

impl Parameters {
    /// Refuses a parameter that is not `known`, or that takes one value and has two.
    pub(super) fn of(request: &Request, known: &[Parameter]) -> Result<Self, Refused> {
        let may_repeat = |name: &[u8]| {
            (known.iter())
                .any(|it| matches!(it, Parameter::Repeated(own, _) if own.as_bytes() == name))
        };
        let pairs = parse::distinct_pairs(request.uri().query(), may_repeat)?;
        let known: Vec<_> = known.iter().map(Parameter::name).collect();
        let parameters = pairs.into_iter().map(|(name, value)| {
            let Some(name) = known.iter().find(|known| known.as_bytes() == name) else {
                return Err(Refused::invalid(format!(
                    "unknown parameter '{}'; this route takes {}",
                    word(&name),
                    known.join(", ")
                )));
            };
            let value = String::from_utf8(value);
            let value = value.map_err(|_| Refused::invalid(format!("{name} must be UTF-8")))?;
            Ok((*name, value))
        });
        parameters.collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn all(&self, name: &str) -> impl Iterator<Item = String> {
        let named = self.0.iter().filter(move |(known, _)| *known == name);
        named.map(|(_, value)| value.clone())
    }

    pub(super) fn text(&self, name: &str) -> Option<String> {
        self.all(name).next()
    }

    pub(super) fn time(&self, name: &str) -> Result<Option<TimeNs>, Refused> {
        let parse = |text: String| {
            let time = parse_utc(&text).and_then(|it| it.as_nanos().try_into().ok());
            let message = || format!("{name} must be a time in UTC such as 2025-01-31T12:00:00Z");
            time.ok_or_else(|| Refused::invalid(message()))
        };
        self.text(name).map(parse).transpose()
    }

    pub(super) fn flag(&self, name: &str) -> Result<bool, Refused> {
        match self.text(name).as_deref() {
            None | Some("false") => Ok(false),
            Some("true") => Ok(true),
            Some(_) => Err(Refused::invalid(format!("{name} must be true or false"))),
        }
    }

    /// How many items to list.
    pub(super) fn limit(&self) -> Result<u32, Refused> {
        let limit = self.text("limit").map_or(Ok(LIMIT), |text| text.parse());
        let limit = limit.ok().filter(|limit| (1..=LIMIT_MAX).contains(limit));
        limit.ok_or_else(|| {
            Refused::invalid(format!("limit must be a number from 1 to {LIMIT_MAX}"))
        })
    }
}

/// Parses a body that names what to change. Its size is limited, because many short ids take more memory when parsed.
pub(super) fn selection<T: DeserializeOwned>(body: &[u8]) -> Option<T> {
    let body = Some(body).filter(|body| body.len() <= SELECTION_BYTES_MAX)?;
    serde_json::from_slice(body).ok()
}
