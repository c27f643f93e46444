//! Patterns of paths, and the route that a request is for.

use std::fmt;

use percent_encoding::percent_decode_str;

use crate::{Command, Route, Schema};

/// The route of a request.
#[derive(Clone, Debug)]
pub struct Matched<'a> {
    /// Its handler.
    pub command: &'a Command,
    /// Its declaration.
    pub route: &'a Route,
    /// The parameters of the path, decoded.
    pub(super) values: Vec<(&'a str, Vec<u8>)>,
}

/// Why a request has no route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unmatched {
    /// No pattern matches its path.
    Path,
    /// Its path has only these methods.
    Method(Vec<&'static str>),
}

/// What a segment of a pattern matches. An earlier kind has priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Segment<'a> {
    Literal(&'a str),
    One,
    Rest,
}

impl Route {
    /// The segments of the pattern, each with its name if it is a parameter.
    pub(super) fn segments(&self) -> impl Iterator<Item = (Segment<'_>, Option<&str>)> {
        self.path.split('/').skip(1).map(|text| {
            let name = text.strip_prefix('{').and_then(|it| it.strip_suffix('}'));
            match (name, name.and_then(|name| name.strip_prefix('*'))) {
                (None, _) => (Segment::Literal(text), None),
                (_, None) => (Segment::One, name),
                (_, name) => (Segment::Rest, name),
            }
        })
    }

    pub(crate) fn parameters(&self) -> impl Iterator<Item = &str> {
        self.segments().filter_map(|(_, name)| name)
    }

    /// Two routes with the same shape match the same requests.
    pub(crate) fn shape(&self) -> (&str, Vec<Segment<'_>>) {
        let segments = self.segments().map(|(segment, _)| segment);
        (&self.method, segments.collect())
    }

    fn has_method(&self, method: &str) -> bool {
        self.method == method || (self.method == "GET" && method == "HEAD")
    }

    /// The segments that each parameter gets, if the pattern matches.
    fn capture<'p>(&self, mut path: &'p [Vec<u8>]) -> Option<Vec<&'p [Vec<u8>]>> {
        let mut values = Vec::new();
        for (segment, name) in self.segments() {
            let next = path.first()?;
            let (taken, rest) = match segment {
                Segment::Literal(text) if text.as_bytes() == next => path.split_at(1),
                Segment::One if !next.is_empty() => path.split_at(1),
                Segment::Rest => path.split_at(path.len()),
                _ => return None,
            };
            values.extend(name.map(|_| taken));
            path = rest;
        }
        path.is_empty().then_some(values)
    }
}

impl fmt::Display for Route {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.method, self.path)
    }
}

impl Command {
    /// Whether it is meant for clients and other plugins: it handles neither a signed route nor a schedule.
    pub fn is_for_callers(&self) -> bool {
        self.schedule.is_none() && self.signature().is_none()
    }
}

impl Schema {
    /// The commands that have a route.
    pub fn routes(&self) -> impl Iterator<Item = (&Command, &Route)> {
        let commands = self.commands.iter();
        commands.filter_map(|command| Some((command, command.route.as_ref()?)))
    }

    /// The route of a request. `path` is what follows `/app/PLUGIN`, still percent-encoded.
    pub fn find_route(&self, method: &str, path: &str) -> Result<Matched<'_>, Unmatched> {
        let path = path.strip_prefix('/').ok_or(Unmatched::Path)?;
        let decoded = |segment| percent_decode_str(segment).collect();
        let path: Vec<Vec<u8>> = path.split('/').map(decoded).collect();
        // Browsers and proxies would take the request for one of another path.
        if path.iter().any(|one| one == b"." || one == b"..") {
            return Err(Unmatched::Path);
        }
        let matching: Vec<_> = self
            .routes()
            .filter_map(|(command, route)| Some((command, route, route.capture(&path)?)))
            .collect();
        let best = |method| {
            let found = matching.iter().filter(|it| it.1.has_method(method));
            found.min_by_key(|it| it.1.shape())
        };
        match best(method) {
            Some(&(command, route, ref values)) => {
                let values = values.iter().map(|segments| segments.join(&b'/'));
                Ok(Matched {
                    command,
                    route,
                    values: route.parameters().zip(values).collect(),
                })
            }
            None if matching.is_empty() => Err(Unmatched::Path),
            None => {
                let mut methods = vec!["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"];
                methods.retain(|method| best(method).is_some());
                Err(Unmatched::Method(methods))
            }
        }
    }
}
