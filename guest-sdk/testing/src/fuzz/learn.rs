//! Runs the author's scripts, to see how commands are called, what endpoints answer, and where the values come from.

use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;

use goldenscript::{Command, Context, Runner};
use hostd_machine::Breach;
use hostd_schema::Type;
use hostd_schema::route::Request;

use super::input::{Input, Name};
use super::model::{Model, SURE};
use super::run::{Known, Run, failure, without_digits};
use super::step::{Act, Call, Caller, Ending, Response, Step, Word};
use crate::Transcript;
use crate::script::{Line, http, outbox, story, words};

/// The lines of a script, without running them.
#[derive(Default)]
struct Lines(Vec<Command>);

impl Runner for Lines {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Line {
        self.0.push(command.clone());
        Ok(String::new())
    }
}

/// The lines of a script, and its text.
pub(super) fn parse(script: &[u8]) -> std::io::Result<(Vec<Command>, String)> {
    let mut lines = Lines::default();
    // Nothing runs, so nothing fails, as a line with `!` must.
    let text = hostd_protocol::text::decode(script).map_err(std::io::Error::other)?;
    let kept: Vec<_> = text
        .lines()
        .map(|it| if it.starts_with('!') { "events" } else { it })
        .collect();
    let transcript = Transcript::of_bytes(&mut lines, kept.join("\n").as_bytes())?;
    Ok((lines.0, transcript.written))
}

/// Whether a script shows such a breach after its line `breaches`. The row's key may be another.
fn is_shown(script: &str, breach: &Breach) -> bool {
    let name = breach.name();
    let start = name.strip_suffix(&breach.table).unwrap_or(&name);
    let mut lines = script.lines();
    lines.any(|it| it.starts_with(start) && it.contains(&breach.table))
}

pub(super) struct Learner<'a> {
    pub(super) run: Run,
    pub(super) model: Model,
    pub(super) known: &'a mut Known,
    /// The last id of a step.
    pub(super) steps: &'a mut u64,
}

impl Learner<'_> {
    pub(super) fn script(&mut self, file: &Path) -> Result<(), String> {
        let parsed = std::fs::read(file).and_then(|bytes| parse(&bytes));
        let (lines, text) = parsed.map_err(|error| format!("{}: {error}", file.display()))?;
        let is_expected = |message: &str| {
            let first = message.lines().next().unwrap_or_default().trim();
            text.lines()
                .any(|it| !it.starts_with("# ") && it.contains(first))
        };
        self.run.rewind();
        let (mut steps, mut caller) = (Vec::new(), Caller::default());
        // What follows these lines is for another version.
        for line in lines
            .iter()
            .take_while(|it| it.args.is_empty() || !matches!(&*it.name, "upgrade" | "from"))
        {
            // `hostctl plugin test` reports a line that cannot be run.
            let Ok(Some(mut act)) = self.act(line, &mut caller) else {
                continue;
            };
            let owner = self.link(&mut act);
            *self.steps += 1;
            let Some(done) = self.run.take(Step {
                id: *self.steps,
                act: act.clone(),
            }) else {
                continue;
            };
            let expected = done
                .rejections
                .iter()
                .filter(|it| is_expected(&it.1.message));
            self.known
                .accepted
                .extend(expected.map(|it| without_digits(&failure(&it.0, &it.1))));
            let accepted = done.breaches.iter().filter(|it| is_shown(&text, it));
            self.known.accepted.extend(accepted.map(Breach::name));
            self.known.has_users |= caller.claims.is_some();
            self.keep(&mut act, owner, done.rejections.is_empty());
            steps.push(Step {
                id: *self.steps,
                act,
            });
        }
        self.model.scripts.push(steps);
        let dictionary = Rc::make_mut(&mut self.known.dictionary);
        for entity in &self.run.world.entities {
            for (field, value) in &entity.fields {
                if value.starts_with(char::is_alphabetic) && !dictionary.has(value) {
                    let column = (entity.kind().clone(), field.clone());
                    dictionary.free_texts.insert(column);
                }
            }
        }
        Ok(())
    }

    /// Adds the examples in the help of commands, and more users.
    pub(super) fn finish(mut self) -> Model {
        let schema = self.run.schema.clone();
        let view = self.run.story.host.view();
        let plugin = view.catalogue().plugin(&schema.name);
        self.known.has_users |=
            plugin.is_some_and(|it| !hostd_machine::ownership_of(it).is_empty());
        for command in schema.commands.iter().filter(|it| it.is_for_callers()) {
            for example in &command.examples {
                if !self.model.calls.contains_key(&*command.name)
                    && let Ok(words) = words::split(example)
                    && let Some((_, arguments)) = words.split_first()
                {
                    let call = self.call(&command.name, arguments, &Caller::default());
                    self.model
                        .calls
                        .insert(call.command.clone(), vec![Act::Call(call)]);
                }
            }
        }
        let callers = &mut self.model.callers;
        callers.push(Caller::default());
        for name in ["ada", "bob"] {
            if callers.iter().filter(|it| it.claims.is_some()).count() < 3
                && callers.iter().all(|it| it.name != name)
            {
                let like = callers.iter().rfind(|it| it.claims.is_some());
                let claims = like.into_iter().flat_map(|like| {
                    let claims = like.claims.iter().flatten();
                    claims.map(|(claim, value)| (claim.clone(), value.replace(&like.name, name)))
                });
                let claims = Some(claims.collect());
                callers.push(Caller {
                    name: name.into(),
                    claims,
                    login: None,
                });
            }
        }
        super::callers::add_declared(&self.run, callers);
        self.model
    }

    /// The step that a line stands for, if any.
    fn act(&mut self, line: &Command, caller: &mut Caller) -> Line<Option<Act>> {
        if !self.run.story.is_for_host(line) {
            let words = words::split(&line.name)?;
            let (name, arguments) = words.split_first().ok_or("no command")?;
            return Ok(Some(Act::Call(self.call(
                str::from_utf8(name)?,
                arguments,
                caller,
            ))));
        }
        let (host, arguments) = (&self.run.story.host, &mut line.consume_args());
        Ok(Some(match &*line.name {
            "http" => Act::Call(self.request(arguments.next_pos().unwrap_or_default(), caller)?),
            "advance" => Act::Advance(story::duration(host, arguments)?),
            "outage" => Act::Outage(story::duration(host, arguments)?),
            "retry" => Act::Line(line.clone()),
            "settings" if !line.args.is_empty() => Act::Line(line.clone()),
            name @ ("respond" | "fail" | "timeout") => {
                let (world, id) = (&self.run.world, outbox::request(host, arguments)?.id);
                let request =
                    &world.entities[*world.requests.get(&id).ok_or("too many requests")?];
                let ending = match name {
                    "fail" => Ending::Unreachable,
                    "timeout" => Ending::Timeout,
                    _ => {
                        let response = outbox::response(arguments)?;
                        Ending::Response(Response {
                            status: response.status,
                            headers: response.headers,
                            body: Input::of_word(
                                &self.run.schema,
                                "response",
                                &Type::Any,
                                &response.body,
                            ),
                            is_guess: false,
                        })
                    }
                };
                Act::End(request.origin.clone(), ending)
            }
            name @ ("caller" | "end-user") => {
                caller.name = arguments.next_pos().unwrap_or_default().into();
                let claims = std::iter::from_fn(|| arguments.next_key())
                    .map(|it| (it.0.into(), it.1.into()));
                caller.claims = (name == "end-user").then(|| claims.collect());
                caller.login = None;
                if !self.model.callers.contains(caller) {
                    self.model.callers.push(caller.clone());
                }
                return Ok(None);
            }
            "login" => {
                let number = arguments.next_pos().unwrap_or_default().parse()?;
                *caller = super::callers::of_login(&self.run, number).ok_or("no such login")?;
                return Ok(None);
            }
            // These take entries of the log, and so decide which random ids the script meets.
            name @ ("install" | "endpoint" | "live") => {
                if name != "live" && !self.model.setup.contains(&line.to_string()) {
                    self.model.setup.push(line.to_string());
                }
                self.run.story.host_line(line)?;
                return Ok(None);
            }
            _ => return Ok(None),
        }))
    }

    fn request(&self, line: &str, caller: &Caller) -> Line<Call> {
        let (line, schema) = (http::parse(line)?, &self.run.schema);
        let (path, query) = line.target.split_once('?').unwrap_or((&line.target, ""));
        let matched = schema.find_route(&line.method, path).or(Err("no route"))?;
        let mut headers: Vec<_> = line
            .headers
            .iter()
            .map(|it| (&*it.0, it.1.as_bytes()))
            .collect();
        // A route can take these as arguments, and a script need not give them.
        let id = format!("msg_{}", self.steps);
        for (name, value) in [("webhook-id", &*id), ("webhook-timestamp", "1735689600")] {
            if !headers.iter().any(|it| it.0.eq_ignore_ascii_case(name)) {
                headers.push((name, value.as_bytes()));
            }
        }
        let request = Request {
            query,
            headers: &headers,
            body: &line.body,
            login_token: None,
        };
        let arguments = schema
            .bind_route(&matched, &request)
            .or(Err("other arguments"))?;
        let mut call = self.call(&matched.command.name, &arguments, caller);
        call.is_http = true;
        call.caller
            .take_if(|_| matched.command.signature().is_some());
        Ok(call)
    }

    fn call(&self, command: &str, arguments: &[impl AsRef<[u8]>], caller: &Caller) -> Call {
        let (view, schema) = (self.run.story.host.view(), &self.run.schema);
        let command = command.to_lowercase();
        let command = command
            .strip_prefix(&format!("{}.", schema.name))
            .unwrap_or(&command);
        let described = view.catalogue().described(Some(&schema.name), command);
        let indexes: Vec<_> = described
            .iter()
            .flat_map(|it| it.1.indexes(arguments))
            .collect();
        let word = |(position, word): (usize, &[u8])| {
            let index = indexes.get(position).copied().flatten();
            match index.and_then(|index| schema.command(command)?.arguments.get(index)) {
                Some(it) if str::from_utf8(word).is_ok() => Word::Value(
                    it.name.as_str().into(),
                    Input::of_word(schema, &it.name, &it.ty, word),
                ),
                _ => Word::Fixed(word.to_vec()),
            }
        };
        Call {
            command: command.into(),
            caller: Some(caller.clone()),
            is_http: false,
            words: arguments
                .iter()
                .map(AsRef::as_ref)
                .enumerate()
                .map(word)
                .collect(),
        }
    }

    /// Notes which fields have the values of a step, and links each value to the likeliest. Returns whose slots they are.
    fn link(&mut self, act: &mut Act) -> Option<Name> {
        let (owner, request) = match act {
            Act::Call(call) => (call.command.clone(), None),
            Act::End(request, _) => (request.1.clone(), Some(request.clone())),
            _ => return None,
        };
        for leaf in act.leaves() {
            let (slot, value) = (self.model.slot(&owner, leaf), leaf.text());
            slot.examples.push(value.clone());
            // That an event and a row are both `paid` does not make one the source of the other.
            if self.known.dictionary.has(&value) {
                continue;
            }
            let (mut counted, mut best) = (BTreeSet::new(), 0.0);
            // An endpoint knows only the request.
            let entities = self.run.world.entities.iter();
            for entity in entities.filter(|it| request.as_ref().is_none_or(|own| *own == it.origin))
            {
                for (field, _) in entity.fields.iter().filter(|it| it.1 == value) {
                    let column = (entity.kind().clone(), field.clone());
                    let (matches, is_special) = slot.evidence.entry(column.clone()).or_default();
                    *matches += usize::from(counted.insert(column.clone()));
                    *is_special |= !value.parse::<u8>().is_ok_and(|number| number < 10);
                    let fit = slot.fit(&self.run.schema, &leaf.slot, &column);
                    if fit >= SURE && fit > best {
                        (best, leaf.link) = (fit, Some((entity.origin.clone(), field.clone())));
                    }
                }
            }
            if request.is_some() && leaf.link.is_none() && leaf.is_id() {
                self.known
                    .ids
                    .entry(owner.clone())
                    .or_default()
                    .insert(leaf.slot.clone(), value);
            }
        }
        Some(owner)
    }

    /// Keeps a step as an example.
    fn keep(&mut self, act: &mut Act, owner: Option<Name>, has_succeeded: bool) {
        let model = &mut self.model;
        match (&mut *act, owner) {
            (Act::Call(_), Some(command)) if has_succeeded => {
                model.calls.entry(command).or_default().push(act.clone());
            }
            (Act::End(_, Ending::Response(response)), Some(kind)) => {
                response.is_guess = !has_succeeded;
                model
                    .responses
                    .entry(kind)
                    .or_default()
                    .push(response.clone());
            }
            (Act::Advance(duration) | Act::Outage(duration), _) => model.durations.push(*duration),
            (Act::Line(line), _) if line.name == "settings" => model.settings.push(act.clone()),
            _ => {}
        }
    }
}
