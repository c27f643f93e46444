//! The rules that the routes of a schema must follow.

use std::collections::{BTreeMap, BTreeSet};

use hostd_protocol::outbox::is_file_name;

use super::answer::{RESPONSE, is_header_name};
use super::bind::{Source, is_credential, normal};
use super::path::Segment;
use crate::{Command, Kind, Route, Schema, Style, Type};

/// Routes are searched one by one for each request.
const ROUTES_MAX: usize = 256;
const PATH_BYTES_MAX: usize = 256;
const ARGUMENTS_MAX: usize = 64;
const REJECTIONS_MAX: usize = 64;

/// A typed answer is a success, so that an error always undoes its write.
const SUCCESS_STATUSES: [u16; 4] = [200, 201, 202, 204];
/// After other statuses, clients or proxies would repeat the request, expect special headers, or doubt that it had no effect.
const REJECTION_STATUSES: [u16; 17] = [
    400, 401, 402, 403, 404, 406, 409, 410, 412, 413, 415, 422, 423, 424, 428, 429, 451,
];

type Checked = Result<(), String>;

impl Schema {
    pub(crate) fn validate_routes(&self) -> Checked {
        if self.routes().count() > ROUTES_MAX {
            return Err(format!("there are more than {ROUTES_MAX} routes"));
        }
        let mut shapes = BTreeMap::new();
        for (command, route) in self.routes() {
            let name = &command.name;
            handler(command, route)
                .and_then(|()| path(route))
                .and_then(|()| names(command, route))
                .and_then(|()| self.route_types(command, route))
                .and_then(|()| self.successes(command, route))
                .and_then(|()| self.rejections(route))
                .map_err(|problem| format!("command `{name}`: route: {problem}"))?;
            if let Some(other) = shapes.insert(route.shape(), name) {
                return Err(format!(
                    "the commands `{other}` and `{name}` both handle {route}; change the method or the path of one"
                ));
            }
        }
        let bodies = self
            .routes()
            .flat_map(|(_, route)| route.rejection_bodies());
        if self.reachable(bodies).into_iter().any(|ty| {
            *ty == Type::Time || matches!(ty, Type::Record(all) if all.iter().any(|it| it.secret))
        }) {
            return Err("the body of a rejection appears in logs, so it cannot have a secret field or a `time`; leave that out".into());
        }
        Ok(())
    }

    fn successes(&self, command: &Command, route: &Route) -> Checked {
        let has_body = *self.resolve(self.route_body(command)) != Type::Unit;
        let statuses = route.statuses.as_slice();
        let problem = if route.envelope && !self.is_envelope(self.without_option(&command.reply).0)
        {
            "a typed response must have an optional `status`, `headers` and `body` as the SDK's type does"
        } else if !statuses.is_empty() && self.replies_with_response(command) {
            "an `HttpResponse` has its own status; remove the declared one, or use a typed response"
        } else if !statuses.iter().all(|it| SUCCESS_STATUSES.contains(it)) {
            "its status must be 200, 201, 202 or 204; declare the status of an error with its rejection"
        } else if statuses.len() > 1 && !route.envelope {
            "only a typed response can choose between statuses; use one, or declare one status"
        } else if has_body && statuses.contains(&204) {
            "the status 204 allows no body; choose another, or reply with nothing"
        } else if route.has(Style::IgnoreNull) && route.has(Style::RefuseNull) {
            "it has the styles `ignore-null` and `refuse-null`; remove one"
        } else {
            return Ok(());
        };
        Err(problem.into())
    }

    fn rejections(&self, route: &Route) -> Checked {
        if route.rejections.len() > REJECTIONS_MAX {
            return Err(format!("there are more than {REJECTIONS_MAX} rejections"));
        }
        let mut codes = BTreeSet::new();
        for declared in &route.rejections {
            let problem = match &declared.body {
                _ if !(1..=64).contains(&declared.code.len()) => "must have 1 to 64 bytes".into(),
                _ if !codes.insert(&declared.code) => "is declared twice".into(),
                _ if !REJECTION_STATUSES.contains(&declared.status) => {
                    format!("must have one of the statuses {REJECTION_STATUSES:?}")
                }
                Some(ty) if !self.is_compound(ty) => {
                    "must have a compound type as its body, such as a record".into()
                }
                _ => continue,
            };
            return Err(format!("the rejection `{}` {problem}", declared.code));
        }
        Ok(())
    }

    fn is_envelope(&self, ty: &Type) -> bool {
        matches!(ty, Type::Record(fields) if fields.len() == 3 && fields.iter().all(|field| {
            matches!(
                (field.name.as_str(), self.without_option(&field.ty)),
                ("status", (Type::U16, true)) | ("headers", (Type::List(_), false)) | ("body", _)
            )
        }))
    }

    fn route_types(&self, command: &Command, route: &Route) -> Checked {
        let has_keywords = (command.arguments.iter())
            .any(|it| matches!(it.kind, Kind::Keyword(_) | Kind::Flag(_)));
        for argument in &command.arguments {
            let (ty, repeats) = (self.resolve(&argument.ty), argument.kind == Kind::Repeated);
            let is_raw = matches!(ty, Type::Text | Type::Bytes | Type::FixedBytes(_));
            let problem = match route.source(argument) {
                _ if repeats && has_keywords => {
                    "is repeated, so its values could be taken for keywords; make it a list"
                }
                Source::Query => continue,
                _ if repeats => "cannot be repeated: only a parameter of the query can",
                Source::Body if route.method == "GET" => {
                    "is not sent with a GET; use POST, or rename it"
                }
                Source::Body if !is_raw && !self.is_compound(ty) => {
                    "must be bytes, text, or a compound type for JSON"
                }
                Source::RawQuery if !is_raw => "must be text",
                Source::Path(_) | Source::Header(_) if self.is_compound(ty) => {
                    "must have a simple type, such as text or a number"
                }
                _ => continue,
            };
            return Err(format!("the argument `{}` {problem}", argument.name));
        }
        if self.replies_with_response(command)
            && !self.is_response(self.without_option(&command.reply).0)
        {
            return Err(format!(
                "`{RESPONSE}` must have `status`, `headers` and `body` as the SDK's type does; use that, or rename yours"
            ));
        }
        Ok(())
    }

    fn is_response(&self, ty: &Type) -> bool {
        matches!(ty, Type::Record(fields) if fields.len() == 3 && fields.iter().all(|field| {
            matches!(
                (field.name.as_str(), self.resolve(&field.ty)),
                ("status", Type::U16) | ("headers", Type::List(_)) | ("body", Type::Bytes)
            )
        }))
    }
}

fn handler(command: &Command, route: &Route) -> Checked {
    let problem = match (route.method.as_str(), &route.signature) {
        (method, _) if !["GET", "POST", "PUT", "PATCH", "DELETE"].contains(&method) => {
            "its method must be GET, POST, PUT, PATCH or DELETE; hostd answers HEAD and OPTIONS itself"
        }
        ("GET", _) if command.writes => {
            "a GET must not write; use POST, or make the command a read"
        }
        _ if command.schedule.is_some() => "the command has a schedule too; make two commands",
        (_, Some(_)) if !command.writes => {
            "a signed route must be a write, so that each delivery is recorded"
        }
        (_, Some(_)) if command.blocks.is_some() => "a signed route cannot block",
        (_, Some(signature))
            if !is_file_name(&signature.secret) || signature.secret.starts_with("whsec_") =>
        {
            "its secret must be the name of a file in the directory of --webhook-secrets, such as `github`: letters, digits and -_. The secret itself belongs in that file"
        }
        _ => return Ok(()),
    };
    Err(problem.into())
}

fn path(route: &Route) -> Checked {
    if !route.path.starts_with('/') || route.path.len() > PATH_BYTES_MAX {
        return Err(format!(
            "its path must begin with `/`, and have at most {PATH_BYTES_MAX} bytes"
        ));
    }
    let is_plain = |c: char| c.is_ascii_alphanumeric() || !c.is_ascii() || "-._~:@+,=".contains(c);
    let mut segments = route.segments().peekable();
    while let Some((segment, _)) = segments.next() {
        let is_last = segments.peek().is_none();
        let problem = match segment {
            Segment::Rest if !is_last => "`{*name}` must be the end of its path",
            Segment::Literal("") if is_last => continue,
            Segment::Literal("" | "." | "..") => "its path cannot have `//`, `.` or `..`",
            Segment::Literal(text) if text.contains('?') => {
                "leave the query out of its path: other arguments are taken from the query"
            }
            Segment::Literal(text)
                if text.starts_with(':') || text.contains(['{', '}', '*', '<']) =>
            {
                "a parameter must be a whole segment, written as `{id}` or `{*rest}`"
            }
            Segment::Literal(text) if !text.chars().all(is_plain) => {
                "its path may have letters, digits and any of `-._~:@+,=`"
            }
            _ => continue,
        };
        return Err(problem.into());
    }
    Ok(())
}

/// Each parameter of the path and each header has an argument of its own.
fn names(command: &Command, route: &Route) -> Checked {
    if command.arguments.len() > ARGUMENTS_MAX {
        return Err(format!("there are more than {ARGUMENTS_MAX} arguments"));
    }
    for header in &route.headers {
        if !is_header_name(header) {
            return Err(
                "write the names of headers with lowercase letters, digits and dashes".into(),
            );
        }
        if is_credential(header) {
            return Err(format!(
                "the header `{header}` is a credential, which must not enter the log; ask for the caller, or declare a `signature`"
            ));
        }
    }
    let mut free = BTreeSet::new();
    for argument in &command.arguments {
        if !free.insert(normal(&argument.name)) {
            return Err(format!(
                "`{}` differs from another argument only in case, `-` or `_`; rename one",
                argument.name
            ));
        }
    }
    let parameters = route.parameters().map(|name| ("parameter", name));
    let headers = route.headers.iter().map(|name| ("header", name.as_str()));
    for (what, name) in parameters.chain(headers) {
        if !free.remove(&normal(name)) {
            return Err(format!(
                "the {what} `{name}` needs an argument of its own with this name"
            ));
        }
    }
    Ok(())
}
