//! From the reply of a handler to an HTTP answer. The machine undoes a write whose answer is refused, so these rules are
//! part of the cluster version.

use hostd_protocol::{Rejection, RejectionCode, Reply};

use super::redirect;
use crate::reply::{bytes_of, text_of};
use crate::{Command, Dates, Route, Schema, Type};

/// The name of the record that is a whole answer.
pub(super) const RESPONSE: &str = "HttpResponse";

const HEADERS_MAX: usize = 32;
const HEADER_BYTES_MAX: usize = 8 << 10;

/// Headers that describe one answer. Others could affect the origin, the connection or a proxy.
const ALLOWED: [&str; 13] = [
    "allow",
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-range",
    "content-type",
    "etag",
    "expires",
    "last-modified",
    "location",
    "retry-after",
    "vary",
];

/// What follows `x-` in the headers that proxies or browsers act on.
const RESERVED: [&str; 13] = [
    "accel-",
    "content-security-",
    "content-type-",
    "envoy-",
    "frame-",
    "lighttpd-",
    "litespeed-",
    "permitted-",
    "reproxy-",
    "sendfile",
    "ua-",
    "webkit-",
    "xss-",
];

/// An HTTP answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// From 200 to 599.
    pub status: u16,
    /// With names in lowercase.
    pub headers: Vec<(String, String)>,
    /// Empty if the status allows none.
    pub body: Vec<u8>,
    /// The host of a redirect whose path looks like one of hostd's own. A node that has this name must withhold the answer.
    pub foreign_host: Option<String>,
}

impl Schema {
    /// Whether the reply of a command is an `HttpResponse`, or an option of one.
    pub fn replies_with_response(&self, command: &Command) -> bool {
        let (reply, _) = self.without_option(&command.reply);
        self.types
            .get(RESPONSE)
            .is_some_and(|named| std::ptr::eq(self.resolve(named), reply))
    }

    /// Checks that the reply of a command can be sent as its route's answer, if it has a route.
    pub fn check_answer(&self, command: &Command, reply: &Reply) -> Result<(), Rejection> {
        self.response(command, reply).map(drop)
    }

    /// The answer that the reply of a route's handler stands for.
    pub fn route_answer(
        &self,
        command: &Command,
        reply: Reply,
        dates: Dates,
    ) -> Result<Answer, Rejection> {
        if let Some((head, body)) = self.response(command, &reply)? {
            return Ok(Answer {
                body: body.to_vec(),
                ..head
            });
        }
        match (&reply, self.resolve(&command.reply)) {
            (Reply::Ok, _) | (Reply::Nil, Type::Unit) => Ok(Answer {
                status: 204,
                ..Answer::default()
            }),
            (Reply::Nil, _) => Err(Rejection::new(
                RejectionCode::NotFound,
                "there is nothing at this path",
            )),
            (_, ty) => Ok(Answer {
                status: 200,
                headers: vec![("content-type".into(), "application/json".into())],
                body: self.reply_json(ty, &reply, dates).to_string().into(),
                foreign_host: None,
            }),
        }
    }

    /// The checked head and the body, if the reply is an `HttpResponse`.
    fn response<'r>(
        &self,
        command: &Command,
        reply: &'r Reply,
    ) -> Result<Option<(Answer, &'r [u8])>, Rejection> {
        let is_response = || *reply != Reply::Nil && self.replies_with_response(command);
        let Some(route) = command.route.as_ref().filter(|_| is_response()) else {
            return Ok(None);
        };
        checked(&self.name, route, reply)
            .map(Some)
            .map_err(|problem| {
                let message = format!("the answer to {route} is refused: {problem}");
                Rejection::new(RejectionCode::Trapped, message)
            })
    }
}

fn field<'r>(reply: &'r Reply, name: &str) -> Option<&'r Reply> {
    let Reply::Map(pairs) = reply else {
        return None;
    };
    let found = pairs.iter().find(|pair| text_of(&pair.0) == Some(name));
    found.map(|pair| &pair.1)
}

fn pair(reply: &Reply) -> Option<(&str, &str)> {
    match reply {
        Reply::Array(items) if items.len() == 2 => text_of(&items[0]).zip(text_of(&items[1])),
        _ => None,
    }
}

fn checked<'r>(
    plugin: &str,
    route: &Route,
    reply: &'r Reply,
) -> Result<(Answer, &'r [u8]), String> {
    let body = field(reply, "body").and_then(bytes_of);
    let (Some(&Reply::Integer(status)), Some(Reply::Array(headers)), Some(body)) =
        (field(reply, "status"), field(reply, "headers"), body)
    else {
        return Err(format!("it is not an {RESPONSE}"));
    };
    if !(200..=599).contains(&status) {
        return Err(format!(
            "its status is {status}, and must be from 200 to 599"
        ));
    }
    if matches!(status, 204 | 205 | 304) && !body.is_empty() {
        return Err(format!("the status {status} allows no body"));
    }
    let mut head = Answer {
        status: status as u16,
        ..Answer::default()
    };
    let mut bytes = 0;
    for header in headers {
        let (name, value) = pair(header).ok_or("a header must be a pair of texts")?;
        bytes += name.len() + value.len();
        if headers.len() > HEADERS_MAX || bytes > HEADER_BYTES_MAX {
            return Err(format!(
                "it may have {HEADERS_MAX} headers, with {HEADER_BYTES_MAX} bytes together"
            ));
        }
        let (name, value) = (name.to_ascii_lowercase(), value.trim_matches([' ', '\t']));
        check_header(&name, value)?;
        let is_single = matches!(
            name.as_str(),
            "content-disposition" | "content-type" | "etag" | "location"
        );
        if is_single && head.headers.iter().any(|other| other.0 == name) {
            return Err(format!("it has the header {name} twice"));
        }
        if name == "location" && (300..400).contains(&status) {
            head.foreign_host =
                redirect::check(plugin, route, head.status, value)?.map(str::to_owned);
        }
        head.headers.push((name, value.to_owned()));
    }
    Ok((head, body))
}

pub(super) fn is_header_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    (1..=128).contains(&name.len()) && name.chars().all(is_allowed)
}

fn check_header(name: &str, value: &str) -> Result<(), String> {
    if !is_header_name(name) {
        return Err("the name of a header must have 1 to 128 letters, digits and dashes".into());
    }
    let is_own = |rest: &str| !RESERVED.iter().any(|start| rest.starts_with(start));
    if !ALLOWED.contains(&name) && !name.strip_prefix("x-").is_some_and(is_own) {
        return Err(format!(
            "a plugin cannot set the header {name}; it can set {}, and its own that begin with x-",
            ALLOWED.join(", ")
        ));
    }
    if value.contains(|c: char| c.is_ascii_control() && c != '\t') {
        return Err(format!(
            "the header {name} has a line break or another control character"
        ));
    }
    // Its parts have headers of their own, by which some browsers replace the sandbox.
    if name == "content-type" && value.to_ascii_lowercase().contains("x-mixed-replace") {
        return Err("a plugin cannot serve multipart/x-mixed-replace".into());
    }
    Ok(())
}
