//! From the reply of a handler to an HTTP answer. The machine undoes a write whose answer is refused, so these rules are
//! part of the cluster version.

use hostd_protocol::cluster_version::VERSION_EXACT_ROUTES;
use hostd_protocol::{Rejection, RejectionCode, Reply};

use super::redirect;
use crate::reply::{bytes_of, text_of};
use crate::{Command, Dates, Route, Schema, Type};

/// The name of the record that is a whole answer.
pub(super) const RESPONSE: &str = "HttpResponse";

/// The header with the token that the site's cookie is to have. An empty one clears the cookie. It is never sent.
pub const LOGIN_HEADER: &str = "hostd-login";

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

    /// The type of what a route sends as JSON: the body of a typed response, or else the reply without its option.
    pub fn route_body<'a>(&'a self, command: &'a Command) -> &'a Type {
        let is_envelope = command.route.as_ref().is_some_and(|route| route.envelope);
        let reply = match self.resolve(&command.reply) {
            Type::Option(inner) => inner,
            _ => &command.reply,
        };
        match self.resolve(reply) {
            Type::Record(fields) if is_envelope => {
                let body = fields.iter().find(|field| field.name == "body");
                body.map_or(reply, |field| &field.ty)
            }
            _ => reply,
        }
    }

    /// Checks that the reply of a command can be sent as its route's answer, if it has a route.
    pub fn check_answer(&self, command: &Command, reply: &Reply) -> Result<(), Rejection> {
        self.check_answer_in(command, reply, VERSION_EXACT_ROUTES)
    }

    /// As [`Schema::check_answer`], in a cluster with this version.
    pub fn check_answer_in(
        &self,
        command: &Command,
        reply: &Reply,
        cluster_version: u32,
    ) -> Result<(), Rejection> {
        self.response(command, reply, cluster_version).map(drop)
    }

    /// The status of a reply that has passed [`Schema::check_answer`], if that is 400 or more.
    pub fn error_status(&self, command: &Command, reply: &Reply) -> Option<u16> {
        let status = match reply {
            Reply::Nil if *self.resolve(&command.reply) != Type::Unit => 404,
            _ if self.replies_with_response(command) => untyped_parts(reply).ok()?.0,
            _ => return None,
        };
        (status >= 400).then_some(status)
    }

    /// Whether the answer to a command's route sets or clears the cookie of a login.
    pub fn sets_cookie(&self, command: &Command, reply: &Reply) -> bool {
        let response = self.response(command, reply, VERSION_EXACT_ROUTES);
        matches!(response, Ok(Some((head, _))) if head.headers.iter().any(|it| it.0 == LOGIN_HEADER))
    }

    /// The answer that the reply of a route's handler stands for.
    pub fn route_answer(
        &self,
        command: &Command,
        reply: Reply,
        dates: Dates,
    ) -> Result<Answer, Rejection> {
        let none = Route::default();
        let route = command.route.as_ref().unwrap_or(&none);
        let ty = self.route_body(command);
        let head = |status| Answer::head(route, status);
        let (head, body) = match self.response(command, &reply, VERSION_EXACT_ROUTES)? {
            Some((head, _)) if *self.resolve(ty) == Type::Unit => return Ok(head),
            Some(typed) if route.envelope => typed,
            Some((head, body)) => {
                let body = bytes_of(body).unwrap_or_default().to_vec();
                return Ok(Answer { body, ..head });
            }
            None => match (&reply, self.resolve(&command.reply)) {
                (Reply::Ok, _) | (Reply::Nil, Type::Unit) => return Ok(head(204)),
                (Reply::Nil, _) => {
                    let message = "there is nothing at this path";
                    return Err(Rejection::new(RejectionCode::NotFound, message));
                }
                _ => (head(200), &reply),
            },
        };
        Ok(head.with_json(self.styled_json_text(ty, body, dates, &route.style)))
    }

    /// The checked head and the body, if the reply is an `HttpResponse` or a typed response.
    fn response<'r>(
        &self,
        command: &Command,
        reply: &'r Reply,
        cluster_version: u32,
    ) -> Result<Option<(Answer, &'r Reply)>, Rejection> {
        let is_response = |route: &&Route| {
            *reply != Reply::Nil && (route.envelope || self.replies_with_response(command))
        };
        let Some(route) = command.route.as_ref().filter(is_response) else {
            return Ok(None);
        };
        let has_body = *self.resolve(self.route_body(command)) != Type::Unit;
        let parts = if route.envelope {
            typed_parts(route, reply, has_body)
        } else {
            untyped_parts(reply)
        };
        parts
            .and_then(|(status, headers, body)| {
                let head = checked(&self.name, route, (status, headers), cluster_version)?;
                Ok(Some((head, body)))
            })
            .map_err(|problem| {
                let message = format!("the answer to {route} is refused: {problem}");
                Rejection::new(RejectionCode::Trapped, message)
            })
    }
}

impl Answer {
    /// The answer of a route whose body is from [`Schema::encoded_reply_json`].
    pub fn of_body(route: &Route, json: Vec<u8>) -> Self {
        Self::head(route, 200).with_json(json)
    }

    /// With the status that the route declares, or else this one.
    fn head(route: &Route, status: u16) -> Self {
        Self {
            status: route.statuses.first().copied().unwrap_or(status),
            ..Self::default()
        }
    }

    pub(super) fn with_json(mut self, json: Vec<u8>) -> Self {
        let header = ("content-type".into(), "application/json".into());
        self.headers.insert(0, header);
        self.body = json;
        self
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

/// The status, the headers and the body of a response.
type Parts<'r> = (u16, &'r [Reply], &'r Reply);

fn untyped_parts(reply: &Reply) -> Result<Parts<'_>, String> {
    let body = field(reply, "body").and_then(|body| Some((body, bytes_of(body)?)));
    let (Some(&Reply::Integer(status)), Some(Reply::Array(headers)), Some((body, bytes))) =
        (field(reply, "status"), field(reply, "headers"), body)
    else {
        return Err(format!("it is not an {RESPONSE}"));
    };
    let Ok(status @ 200..=599) = u16::try_from(status) else {
        return Err(format!(
            "its status is {status}, and must be from 200 to 599"
        ));
    };
    if matches!(status, 204 | 205 | 304) && !bytes.is_empty() {
        return Err(format!("the status {status} allows no body"));
    }
    Ok((status, headers, body))
}

fn typed_parts<'r>(route: &Route, reply: &'r Reply, has_body: bool) -> Result<Parts<'r>, String> {
    let Some(Reply::Array(headers)) = field(reply, "headers") else {
        return Err("it is not a typed response".into());
    };
    let statuses = route.success_statuses(has_body);
    let status = match field(reply, "status") {
        Some(&Reply::Integer(status)) => {
            let declared = statuses.iter().find(|it| i64::from(**it) == status);
            *declared.ok_or_else(|| format!("the route does not declare the status {status}"))?
        }
        _ => statuses[0],
    };
    // These would make the body something other than the declared JSON.
    let is_fixed = |name: &str| {
        ["content-type", "content-encoding"].contains(&name.to_ascii_lowercase().as_str())
    };
    if let Some((name, _)) = headers.iter().filter_map(pair).find(|it| is_fixed(it.0)) {
        return Err(format!(
            "a typed response cannot set {name}; use an {RESPONSE}"
        ));
    }
    Ok((status, headers, field(reply, "body").unwrap_or(&Reply::Nil)))
}

impl Route {
    /// The statuses of its typed answers, with the default first. There is at least one.
    pub fn success_statuses(&self, has_body: bool) -> &[u16] {
        match (self.statuses.is_empty(), has_body) {
            (false, _) => &self.statuses,
            (true, true) => &[200],
            (true, false) => &[204],
        }
    }
}

fn checked(
    plugin: &str,
    route: &Route,
    (status, headers): (u16, &[Reply]),
    cluster_version: u32,
) -> Result<Answer, String> {
    let mut head = Answer {
        status,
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
        if name == LOGIN_HEADER && cluster_version >= VERSION_EXACT_ROUTES {
            check_login(route, value)?;
        } else {
            check_header(&name, value)?;
        }
        let is_single = matches!(
            name.as_str(),
            "content-disposition" | "content-type" | "etag" | "location" | LOGIN_HEADER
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
    Ok(head)
}

/// The token becomes the value of a cookie (RFC 6265, section 4.1.1).
fn check_login(route: &Route, token: &str) -> Result<(), &'static str> {
    // Another site can make a browser send a GET.
    if route.method == "GET" {
        return Err("a GET cannot change the login's cookie; use POST");
    }
    let is_allowed = |c: char| c.is_ascii_graphic() && !"\",;\\".contains(c);
    let is_token = token.starts_with("hostd_login_") && token.chars().all(is_allowed);
    if !token.is_empty() && !is_token {
        return Err("its login must be a token that the plugin got when it logged a user in");
    }
    Ok(())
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
