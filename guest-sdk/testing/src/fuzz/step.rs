//! One thing that happens to a plugin, and its line in a script.

use std::time::Duration;

use hostd_protocol::outbox::{Header, RequestId};
use hostd_protocol::principal::{JWT_PREFIX, split_subject};
use hostd_schema::route::Source;
use hostd_schema::{Command, Route, Schema};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::input::{Input, Leaf, Name, Origin};
use crate::script::http::HttpLine;
use crate::script::words::quote;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Step {
    /// Unique in a campaign.
    pub(super) id: u64,
    pub(super) act: Act,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Act {
    Call(Call),
    /// Ends a request of the outbox.
    End(Origin, Ending),
    Advance(Duration),
    Outage(Duration),
    /// An operator retries what has failed at this endpoint.
    Retry(String),
    Restart,
    /// To the version under test.
    Upgrade,
    /// Any other line of the author's, such as `settings`.
    Line(goldenscript::Command),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Call {
    pub(super) command: Name,
    /// `None` for a webhook.
    pub(super) caller: Option<Caller>,
    /// Whether it goes to the command's route.
    pub(super) is_http: bool,
    pub(super) words: Vec<Word>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Word {
    /// A value of the argument with this name.
    Value(Name, Input),
    /// A keyword, a flag, or what has no description.
    Fixed(Vec<u8>),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Caller {
    pub(super) name: String,
    /// Only an end user has them.
    pub(super) claims: Option<Vec<(String, String)>>,
    /// The number of its login among those that the run has made.
    pub(super) login: Option<usize>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Ending {
    Response(Response),
    Unreachable,
    Timeout,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Response {
    pub(super) status: u16,
    pub(super) headers: Vec<Header>,
    pub(super) body: Input,
    /// Whether no script shows that the handler takes such a response.
    pub(super) is_guess: bool,
}

impl Act {
    pub(super) fn inputs(&mut self) -> Vec<&mut Input> {
        match self {
            Self::Call(call) => {
                let values = call.words.iter_mut().filter_map(|word| match word {
                    Word::Value(_, input) => Some(input),
                    Word::Fixed(_) => None,
                });
                values.collect()
            }
            Self::End(_, Ending::Response(response)) => vec![&mut response.body],
            _ => Vec::new(),
        }
    }

    pub(super) fn leaves(&mut self) -> Vec<&mut Leaf> {
        let mut leaves = Vec::new();
        for input in self.inputs() {
            input.add_leaves(&mut leaves);
        }
        leaves
    }

    /// The entities that it refers to.
    pub(super) fn origins(&mut self) -> Vec<&mut Origin> {
        let (mut origins, mut leaves) = (Vec::new(), Vec::new());
        match self {
            Self::End(request, ending) => {
                origins.push(request);
                if let Ending::Response(response) = ending {
                    response.body.add_leaves(&mut leaves);
                }
            }
            other => leaves = other.leaves(),
        }
        origins.extend(
            leaves
                .into_iter()
                .filter_map(|it| Some(&mut it.link.as_mut()?.0)),
        );
        origins
    }

    pub(super) fn lists(&mut self) -> Vec<&mut Vec<Input>> {
        let mut lists = Vec::new();
        for input in self.inputs() {
            input.add_lists(&mut lists);
        }
        lists
    }

    /// `request` is the endpoint of the request that it ends, with its id unless it is the oldest there.
    pub(super) fn line(&self, schema: &Schema, request: (&str, Option<RequestId>)) -> String {
        let (endpoint, id) = request;
        let id = id.map(|id| format!(" id={id}")).unwrap_or_default();
        match self {
            Self::Call(call) => call.line(schema),
            Self::End(_, Ending::Unreachable) => format!("fail {endpoint}{id}"),
            Self::End(_, Ending::Timeout) => format!("timeout {endpoint}{id}"),
            Self::End(_, Ending::Response(response)) => {
                let mut words = vec![format!("respond {endpoint} {}", response.status)];
                words.extend(
                    Some(response.body.word())
                        .filter(|it| !it.is_empty())
                        .as_deref()
                        .map(argument),
                );
                let headers = response.headers.iter();
                words.extend(headers.map(|(name, value)| {
                    format!("header={}", argument(&format!("{name}: {value}")))
                }));
                words.join(" ") + &id
            }
            Self::Advance(duration) => format!("advance {}", shown(*duration)),
            Self::Outage(duration) => format!("outage {}", shown(*duration)),
            Self::Retry(endpoint) => format!("retry {endpoint}"),
            Self::Restart => "restart".into(),
            Self::Upgrade => "upgrade .".into(),
            Self::Line(command) => command.to_string(),
        }
    }
}

/// Without months, which humantime gives 30.44 days.
fn shown(duration: Duration) -> String {
    let days = duration.as_secs() / 86_400;
    let rest = duration.saturating_sub(Duration::from_hours(24 * days));
    let shown = humantime::format_duration(rest)
        .to_string()
        .replace(' ', "");
    match (days, rest.is_zero()) {
        (0, _) => shown,
        (_, true) => format!("{days}d"),
        (_, false) => format!("{days}d{shown}"),
    }
}

/// As goldenscript reads it.
pub(super) fn argument(text: &str) -> String {
    Some(quote(text.as_bytes()))
        .filter(|it| !it.starts_with('"'))
        .unwrap_or_else(|| format!("{text:?}"))
}

impl Call {
    pub(super) fn leaves(&mut self) -> Vec<&mut Leaf> {
        let mut leaves = Vec::new();
        for word in &mut self.words {
            if let Word::Value(_, input) = word {
                input.add_leaves(&mut leaves);
            }
        }
        leaves
    }

    pub(super) fn arguments(&self) -> Vec<Vec<u8>> {
        let bytes = |word: &Word| match word {
            Word::Value(_, input) => input.word().into_bytes(),
            Word::Fixed(bytes) => bytes.clone(),
        };
        self.words.iter().map(bytes).collect()
    }

    /// Its request, if it goes to a route.
    pub(super) fn http(&self, schema: &Schema) -> Option<HttpLine> {
        let command = schema.command(&self.command).filter(|_| self.is_http)?;
        Some(self.request(command, command.route.as_ref()?))
    }

    fn request(&self, command: &Command, route: &Route) -> HttpLine {
        let escape = |text: &str| utf8_percent_encode(text, ESCAPED).to_string();
        let mut line = HttpLine {
            method: route.method.clone(),
            target: route.path.clone(),
            ..HttpLine::default()
        };
        let mut query = Vec::new();
        for argument in &command.arguments {
            for word in &self.words {
                let input = match (word, &argument.kind) {
                    (Word::Value(name, input), _) if **name == argument.name => input,
                    (Word::Fixed(word), hostd_schema::Kind::Flag(flag))
                        if word == flag.as_bytes() =>
                    {
                        query.push(format!("{}=true", argument.name));
                        continue;
                    }
                    _ => continue,
                };
                let pair = |input: &Input| format!("{}={}", argument.name, escape(&input.word()));
                match (route.source(argument), input) {
                    (Source::Path(name), _) => {
                        let value = escape(&input.word());
                        line.target = (line.target.replace(&format!("{{{name}}}"), &value))
                            .replace(&format!("{{*{name}}}"), &value.replace("%2F", "/"));
                    }
                    (Source::Header(name), _) => line.headers.push((name.into(), input.word())),
                    (Source::Body, _) => line.body = input.word().into(),
                    (Source::LoginToken, _) => {}
                    (Source::RawQuery, _) => query.push(input.word().replace(' ', "+")),
                    (Source::Query, Input::List(items)) => query.extend(items.iter().map(pair)),
                    (Source::Query, _) => query.push(pair(input)),
                }
            }
        }
        if !query.is_empty() {
            line.target = format!("{}?{}", line.target, query.join("&"));
        }
        line
    }

    fn line(&self, schema: &Schema) -> String {
        if let Some(request) = self.http(schema) {
            return request.to_string();
        }
        let mut words = vec![">".to_owned(), self.command.to_string()];
        words.extend(self.arguments().iter().map(|word| quote(word)));
        words.join(" ")
    }
}

impl Default for Caller {
    fn default() -> Self {
        Self {
            name: "test".into(),
            claims: None,
            login: None,
        }
    }
}

impl Caller {
    /// One who has not logged in.
    pub(super) fn visitor() -> Self {
        Self {
            name: "default".into(),
            ..Self::default()
        }
    }

    /// Its name in access rules.
    pub(super) fn identity(&self) -> String {
        let prefix = self.claims.as_ref().map_or("", |_| JWT_PREFIX);
        format!("{prefix}{}", self.name)
    }

    /// Its name without that of its issuer, as a plugin's rows have it.
    pub(super) fn user(&self) -> &str {
        split_subject(&self.name).1
    }

    pub(super) fn line(&self) -> String {
        if let Some(number) = self.login {
            return format!("login {number}");
        }
        let start = if self.claims.is_some() {
            "end-user"
        } else {
            "caller"
        };
        let mut words = vec![start.to_owned(), argument(&self.name)];
        let claims = self.claims.iter().flatten();
        words.extend(claims.map(|(name, value)| format!("{}={}", argument(name), argument(value))));
        words.join(" ")
    }
}
