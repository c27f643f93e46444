//! From a request to the arguments of its handler.

use std::borrow::Cow;
use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;
use serde_bytes::ByteBuf;
use serde_json::Value;

use super::conditions::unchecked_condition;
use super::path::Matched;
use crate::decode::float_json;
use crate::named::Named;
use crate::scalar::{self, Scalar};
use crate::{Argument, Command, Dates, Invalid, Kind, Route, Schema, Style, Type};

/// The parts of a request besides its method and path.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// What follows the `?`, still encoded.
    pub query: &'a str,
    /// All header lines, with names in any case.
    pub headers: &'a [(&'a str, &'a [u8])],
    /// The body as it was sent.
    pub body: &'a [u8],
    /// The token in the header `Authorization`, if it is that of a login of this plugin.
    pub login_token: Option<&'a str>,
}

/// The part of a request that an argument is taken from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source<'a> {
    /// This parameter of the path.
    Path(&'a str),
    /// This header.
    Header(&'a str),
    /// The body.
    Body,
    /// The whole query.
    RawQuery,
    /// The caller's own token.
    LoginToken,
    /// The parameter of the query that has the argument's name.
    Query,
}

/// A name without case and separators, so that each language can spell it in its own way.
pub(super) fn normal(name: &str) -> String {
    name.replace(['-', '_'], "").to_ascii_lowercase()
}

/// Whether two names are equal once they are [`normal`].
pub(crate) fn is_same_name(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|name| {
        let letters = name.bytes().filter(|byte| !b"-_".contains(byte));
        letters.map(|byte| byte.to_ascii_lowercase())
    });
    one.eq(other)
}

/// Whether a header or a parameter with this name is likely to have a credential.
pub(super) fn is_credential(name: &str) -> bool {
    const WORDS: [&str; 10] = [
        "apikey",
        "authorization",
        "cookie",
        "hmac",
        "jwt",
        "oidc",
        "password",
        "secret",
        "signature",
        "token",
    ];
    let name = normal(name);
    WORDS.iter().any(|word| name.contains(word))
}

impl Route {
    /// Where a request has the value of an argument.
    pub fn source(&self, argument: &Argument) -> Source<'_> {
        let name = normal(&argument.name);
        if let Some(parameter) = self.parameters().find(|it| normal(it) == name) {
            return Source::Path(parameter);
        }
        if let Some(header) = self.headers.iter().find(|it| normal(it) == name) {
            return Source::Header(header);
        }
        match name.as_str() {
            "body" => Source::Body,
            "rawquery" => Source::RawQuery,
            "logintoken" if self.login_token => Source::LoginToken,
            _ => Source::Query,
        }
    }
}

impl Command {
    /// Makes `raw-query` secret if a parameter of the query is.
    pub(crate) fn mark_secret_query(&mut self) {
        let Some(route) = &self.route else { return };
        let mut secrets = self.arguments.iter().filter(|it| it.secret);
        if secrets.any(|it| route.source(it) == Source::Query) {
            for argument in &mut self.arguments {
                argument.secret |= route.source(argument) == Source::RawQuery;
            }
        }
    }
}

/// What a request has for an argument: one word, or the items of a repeated one.
#[derive(Default)]
struct Given<'a> {
    word: Cow<'a, [u8]>,
    items: Vec<Given<'a>>,
}

impl Named for Given<'_> {
    fn is_absent(&self) -> bool {
        false
    }

    fn items(&self) -> Option<&[Self]> {
        Some(&self.items)
    }

    fn is_set(&self) -> Result<bool, Invalid> {
        let value = scalar::parse(&Type::Bool, &self.word, Dates::default())?;
        Ok(matches!(value, Scalar::Bool(true)))
    }
}

type Values<'a> = Vec<Cow<'a, [u8]>>;

impl Schema {
    /// The arguments of the call that a request stands for. JSON is checked later, as that of any call.
    pub fn bind_route(
        &self,
        matched: &Matched<'_>,
        request: &Request<'_>,
    ) -> Result<Vec<ByteBuf>, Invalid> {
        let Matched { command, route, .. } = *matched;
        let has = |source| {
            command
                .arguments
                .iter()
                .any(|it| route.source(it) == source)
        };
        if route.method != "GET"
            && let Some(name) =
                unchecked_condition(|name| header(request, name).is_some(), &route.headers)
        {
            let problem = "is not checked by this route, so the request has not run; leave the header out, or name it in the \
                           route's `headers` and check it in the handler";
            return Err(Invalid::new(problem).within(name));
        }
        // The body of a delivery is used by its signature. Some libraries send JSON with each request.
        let is_dropped = route.signature.is_some() || route.has(Style::IgnoreUnknown);
        let is_empty = matches!(request.body.trim_ascii(), b"" | b"{}" | b"null");
        if !is_empty && !has(Source::Body) && !is_dropped {
            return Err(Invalid::new("must be empty for this route").within("body"));
        }
        if self.is_strict()
            && let Some(name) = matched.stray_parameter(request)
        {
            return Err(Invalid::unknown(&name, "parameter of this route's query"));
        }
        let mut query = parameters(matched, request.query, has(Source::RawQuery))?;
        let mut named = Vec::new();
        for argument in &command.arguments {
            let source = route.source(argument);
            let whole = |bytes| {
                let is_given = argument.kind == Kind::Required || !<[u8]>::is_empty(bytes);
                Vec::from_iter(is_given.then_some(Cow::Borrowed(bytes)))
            };
            let values: Values<'_> = match source {
                Source::Path(name) => {
                    let values = matched.values.iter().filter(|it| it.0 == name);
                    values.map(|it| it.1.as_slice().into()).collect()
                }
                Source::Header(name) => header(request, name).map(Cow::Owned).into_iter().collect(),
                Source::Body if self.is_compound(&argument.ty) => {
                    let plain = hostd_protocol::text::without_bom(request.body);
                    let within = |error: Invalid| error.within(&argument.json_name());
                    let form = self.form_json((route, argument), request, plain);
                    let form = form.map_err(within)?;
                    let form = form.or_else(|| form_payload(command, request.body));
                    let json = form.as_deref().unwrap_or(plain);
                    let sifted = self.sifted((command, route), &argument.ty, json);
                    sifted
                        .map_err(within)?
                        .or(form)
                        .map_or_else(|| whole(plain), |json| vec![json.into()])
                }
                Source::Body => whole(request.body),
                Source::RawQuery => whole(request.query.as_bytes()),
                Source::Query => {
                    let mut values = query.remove(&normal(&argument.name)).unwrap_or_default();
                    if self.ignores_empty(route, argument) {
                        values.retain(|value| !value.is_empty());
                    }
                    values
                }
                Source::LoginToken => {
                    Vec::from_iter(request.login_token.map(|it| it.as_bytes().into()))
                }
            };
            let given = self.given(argument, source, values);
            let given = given.map_err(|error| error.within(&argument.json_name()))?;
            named.extend(given.map(|given| (argument.name.as_str(), given)));
        }
        let named = named.iter().map(|(name, given)| (*name, given));
        self.in_order(command, named, &|argument, given: &Given<'_>| {
            let ty = self.resolve(&argument.ty);
            if !argument.unchecked && ty.is_scalar() {
                scalar::check_argument(ty, &given.word)?;
            }
            Ok(given.word.to_vec())
        })
    }

    /// Whether a route drops the empty values of this parameter of its query.
    pub fn ignores_empty(&self, route: &Route, argument: &Argument) -> bool {
        let is_needed = argument.kind == Kind::Required && self.query_items(argument).is_none();
        route.has(Style::IgnoreEmpty) && !is_needed
    }

    /// The type of the items, if a query gives this argument as `?tag=a&tag=b` and the call has it as one JSON array.
    pub fn query_items<'a>(&'a self, argument: &'a Argument) -> Option<&'a Type> {
        match self.resolve(&argument.ty) {
            Type::List(item) if argument.kind != Kind::Repeated => {
                Some(self.resolve(item)).filter(|item| item.is_scalar())
            }
            _ => None,
        }
    }

    fn given<'a>(
        &self,
        argument: &Argument,
        source: Source<'_>,
        mut values: Values<'a>,
    ) -> Result<Option<Given<'a>>, Invalid> {
        let one = |word| Given {
            word,
            items: Vec::new(),
        };
        let is_needed =
            matches!(argument.kind, Kind::Required | Kind::Repeated) && !argument.optional;
        if values.is_empty() && !is_needed {
            return Ok(None);
        }
        if source == Source::Query {
            if let Some(ty) = self.query_items(argument) {
                let items = values.iter().enumerate();
                let items =
                    items.map(|(at, item)| item_json(ty, item).map_err(|error| error.at(at)));
                let json = items.collect::<Result<Value, _>>()?;
                return Ok(Some(one(json.to_string().into_bytes().into())));
            }
            if *self.resolve(&argument.ty) == Type::Bool {
                for value in values.iter_mut().filter(|value| value.is_empty()) {
                    *value = b"true".into();
                }
            }
        }
        match (values.len(), source) {
            (0, Source::Header(name)) => {
                Err(Invalid::new(format!("is missing; send the header {name}")))
            }
            (0, _) => Err(Invalid::new("is missing in the query")),
            _ if argument.kind == Kind::Repeated => Ok(Some(Given {
                items: values.into_iter().map(one).collect(),
                ..Given::default()
            })),
            (1, _) => Ok(values.pop().map(one)),
            _ => Err(Invalid::new("is given twice")),
        }
    }
}

impl Matched<'_> {
    /// The name of a parameter in the query of a `GET` that its route lacks, and that is likely a mistake.
    pub fn stray_parameter(&self, request: &Request<'_>) -> Option<String> {
        let (route, arguments) = (self.route, &self.command.arguments);
        if request.query.is_empty() || route.method != "GET" || route.has(Style::IgnoreUnknown) {
            return None;
        }
        let mut names = request.query.split('&').map(|pair| {
            let name = pair.split_once('=').map_or(pair, |it| it.0);
            String::from_utf8_lossy(&decoded(name)).into_owned()
        });
        let is_known = |name: &str| {
            let mut named = arguments.iter().filter(|it| is_same_name(&it.name, name));
            named.any(|it| route.source(it) == Source::Query)
        };
        let stray = names.find(|name| !is_known(name) && !is_added_to_links(name))?;
        let has = |name, value: &[u8]| header(request, name).is_some_and(|it| it == value);
        // Another site may add anything to a link.
        let is_link = has("sec-fetch-site", b"cross-site") && has("sec-fetch-dest", b"document");
        let is_raw = |it: &Argument| route.source(it) == Source::RawQuery;
        (!is_link && !arguments.iter().any(is_raw)).then_some(stray)
    }
}

/// Whether trackers add a parameter with this name, or scripts that get around caches.
fn is_added_to_links(name: &str) -> bool {
    const STARTS: &str = "utm_ mtm_ pk_ mc_ hsa_ gad_ _ga _gl _hs __hs";
    const ENDS: &str = "clid clkid braid";
    const WHOLE: &str = "_ v t ts cb nocache cachebuster ref igshid mkt_tok srsltid";
    STARTS.split(' ').any(|it| name.starts_with(it))
        || ENDS.split(' ').any(|it| name.ends_with(it))
        || WHOLE.split(' ').any(|it| name == it)
        || name.bytes().all(|it| it.is_ascii_digit() || it == b'.')
}

/// A name or a value of a query or a form.
pub(super) fn decoded(text: &str) -> Vec<u8> {
    percent_decode_str(&text.replace('+', " ")).collect()
}

/// The JSON that GitHub has sent as a form. No JSON begins like that, so `Content-Type`, which is not signed, need not decide.
fn form_payload(command: &Command, body: &[u8]) -> Option<Vec<u8>> {
    let value = body
        .strip_prefix(b"payload=")
        .filter(|_| command.is_for_github())?;
    str::from_utf8(value).ok().map(decoded)
}

/// The lines of a header as one (RFC 9110, section 5.3).
pub(super) fn header(request: &Request<'_>, name: &str) -> Option<Vec<u8>> {
    let lines = request
        .headers
        .iter()
        .filter(|it| it.0.eq_ignore_ascii_case(name));
    let lines: Vec<_> = lines.map(|it| it.1).collect();
    (!lines.is_empty()).then(|| lines.join(&b", "[..]))
}

/// The values in a query by the normal names of their arguments. They are bytes, so that none is decoded with a loss.
fn parameters(
    matched: &Matched<'_>,
    query: &str,
    is_taken_raw: bool,
) -> Result<BTreeMap<String, Values<'static>>, Invalid> {
    let arguments = matched.command.arguments.iter();
    let mut found: BTreeMap<_, _> = arguments
        .filter(|argument| matched.route.source(argument) == Source::Query)
        .map(|argument| (normal(&argument.name), Values::new()))
        .collect();
    // Other sites add parameters to links, and so do senders of webhooks.
    let route = matched.route;
    let is_lenient =
        route.method == "GET" || route.signature.is_some() || route.has(Style::IgnoreUnknown);
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let name = String::from_utf8_lossy(&decoded(name)).into_owned();
        let unknown = || Invalid::unknown(&name, "parameter of this route's query");
        match found.get_mut(&normal(&name)) {
            Some(values) => values.push(decoded(value).into()),
            None if !is_taken_raw && !is_lenient => return Err(unknown()),
            None if is_taken_raw && matched.command.writes && is_credential(&name) => {
                let problem = "looks like a credential, and the query would be logged; log in with the header Authorization";
                return Err(Invalid {
                    problem: problem.into(),
                    ..unknown()
                });
            }
            None => {}
        }
    }
    Ok(found)
}

/// The typed JSON of an item of a list.
pub(super) fn item_json(ty: &Type, bytes: &[u8]) -> Result<Value, Invalid> {
    scalar::check_digits(ty, bytes)?;
    Ok(match scalar::parse(ty, bytes, Dates::default())? {
        Scalar::Bool(value) => value.into(),
        Scalar::Float(number) => float_json(ty, number),
        Scalar::Bytes(_) if *ty != Type::Text => STANDARD.encode(bytes).into(),
        _ => str::from_utf8(bytes)
            .map_err(|_| scalar::mismatch(ty))?
            .into(),
    })
}
