//! Runs the lines of a script.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use goldenscript::{ArgumentConsumer, Block, Command, Context, Runner};
use hostd_machine::Engine;
use hostd_protocol::cause::RejectionCause;
use hostd_protocol::{Limits, Outcome, Rejection, RejectionCode, Reply, show, show_bytes};

use super::breaches::Unshown;
use super::invariants::Guard;
use super::{Line, http, migrate, outbox, settings, words};
use crate::host::{Project, compile};
use crate::{Call, Host, lookup};

const LINES: &str = "advance, outage, schedules, http, caller, end-user, login, live, settings, restart, events, failed, retry, install, from, upgrade, migrate, invariants, breaches, calls, endpoint, requests, respond, fail, timeout, or `> call`";

pub(crate) struct Story {
    pub(crate) host: Host,
    engine: Arc<Engine>,
    /// The plugin under test, and its directory.
    component: Arc<[u8]>,
    base: PathBuf,
    project: Option<Arc<Project>>,
    /// The lines of `failed` for all timers, jobs and schedules that have failed so far.
    failures: BTreeSet<String>,
    pub(crate) guard: Guard,
    breaches: Unshown,
    has_begun: bool,
}

impl Runner for Story {
    type Command = Command;

    fn start_block(&mut self, block: &Block) -> Line {
        let has =
            |line: &str| (block.commands.iter()).any(|it| it.name == line && self.is_for_host(it));
        (self.guard.waits, self.breaches.waits) = (has("invariants"), has("breaches"));
        Ok(String::new())
    }

    fn run(&mut self, command: &Command, _: &Context) -> Line {
        let mut output = if self.is_for_host(command) {
            let output = self.host_line(command)?;
            self.failures.extend(failed_timers(&self.host));
            output
        } else {
            self.call(&words::split(&command.name)?)?
        };
        self.has_begun = true;
        if let Some(line) = self.missing_line(&output) {
            output = match line.split_once(' ').filter(|_| self.project.is_some()) {
                Some(("install", name)) => {
                    format!("{output}\n(hint) add [plugins.{name}] to app.toml")
                }
                Some((_, name)) => format!(
                    "{output}\n(hint) declare [endpoints.{name}] for this plugin in app.toml"
                ),
                None => format!("{output}\n(hint) add the line `{line}` to the script"),
            };
        }
        let breaches = self.host.breaches();
        // goldenscript names only the first word of a line.
        let request = (command.consume_args().next_pos()).filter(|_| command.name == "http");
        let request = request.and_then(|it| http::parse(it).ok());
        let located = |error| match &request {
            Some(it) => format!("{} {}: {error}", it.method, it.target).into(),
            None => error,
        };
        if !self.guard.is_old {
            self.breaches.check(&breaches).map_err(located)?;
        }
        self.guard.check(&self.host).map_err(located)?;
        Ok(self.host.with_numbered_tokens(output))
    }

    fn end_block(&mut self, _: &Block) -> Line {
        self.breaches.verdict()?;
        self.guard.verdict().map(|()| String::new())
    }
}

/// The directory of the plugin that a script tests.
pub(crate) fn base_of(script: &Path) -> PathBuf {
    let directory = script.parent().unwrap_or(script);
    let above = if directory.ends_with("tests/scripts") {
        2
    } else {
        0
    };
    Path::new(".").join(directory.ancestors().nth(above).unwrap_or(directory))
}

/// The endpoint whose absence has caused this rejection.
pub(crate) fn missing_endpoint(rejection: &Rejection) -> Option<&str> {
    match RejectionCause::of(rejection)? {
        RejectionCause::NoEndpoint { endpoint, .. } => Some(endpoint),
        _ => None,
    }
}

impl Story {
    pub(crate) fn new(
        engine: Engine,
        component: &[u8],
        base: PathBuf,
        project: Option<Arc<Project>>,
    ) -> Result<Self, String> {
        let engine = Arc::new(engine);
        let mut host = Host::on(Arc::clone(&engine), component, Limits::default())?;
        host.set_up(project.clone())?;
        Ok(Self {
            host,
            engine,
            component: component.into(),
            base,
            project,
            failures: BTreeSet::new(),
            guard: Guard::default(),
            breaches: Unshown::default(),
            has_begun: false,
        })
    }

    pub(crate) fn is_for_host(&self, command: &Command) -> bool {
        // goldenscript returns the whole line after `>` as a name without arguments.
        match &*command.name {
            _ if !command.args.is_empty() => true,
            "restart" | "events" => true,
            // So it does not tell `retry` from `> retry`, and plugins may have commands of these names.
            name @ ("failed" | "retry" | "requests" | "calls" | "schedules" | "settings"
            | "invariants" | "breaches") => !self.host.has_command(name),
            _ => false,
        }
    }

    /// Runs a line that is no call.
    pub(crate) fn host_line(&mut self, command: &Command) -> Line {
        let mut arguments = command.consume_args();
        let output = self.for_host(&command.name, &mut arguments)?;
        arguments.reject_next()?;
        Ok(output)
    }

    /// Upgrades to the version under test.
    pub(crate) fn upgrade(&mut self) -> Result<(), String> {
        self.upgrade_to(&Arc::clone(&self.component))?;
        self.host.set_declared_settings();
        Ok(())
    }

    fn upgrade_to(&mut self, component: &[u8]) -> Result<(), String> {
        self.host.upgrade(component)?;
        self.guard.is_old = false;
        Ok(())
    }

    /// A failed timer, job or schedule that the script's text does not show: `advance` counts it like any other.
    pub(super) fn hidden_failure(&self, script: &str) -> Option<&String> {
        // A command of this name takes the place of the line.
        if self.host.has_command("failed") {
            return None;
        }
        let is_shown = |failure: &str| failure.lines().all(|line| script.contains(line.trim()));
        self.failures.iter().find(|failure| !is_shown(failure))
    }

    fn call(&mut self, words: &[Vec<u8>]) -> Line {
        let (name, arguments) = words.split_first().ok_or("no command behind `>`")?;
        let (outcome, _) = self.host.measure(str::from_utf8(name)?, arguments);
        Ok(show(&outcome))
    }

    fn for_host(&mut self, name: &str, arguments: &mut ArgumentConsumer<'_>) -> Line {
        let host = &mut self.host;
        Ok(match name {
            "advance" => pass_time(host, arguments, Host::advance)?,
            "outage" => pass_time(host, arguments, Host::outage)?,
            "schedules" => {
                let schedules = host.schedules().into_iter();
                let lines = schedules.map(|(command, due)| format!("{command} {due}"));
                joined(&lines.collect::<Vec<_>>(), "no schedules")
            }
            "http" => http::request(host, arguments.next_pos().unwrap_or_default())?,
            "upgrade" => {
                match arguments.next_pos().ok_or("to what? `upgrade ../next`")? {
                    "." => self.upgrade()?,
                    named => self.upgrade_to(&lookup::find(named, &self.base)?)?,
                }
                String::new()
            }
            "from" if self.has_begun => return Err("`from` must be the first line".into()),
            "from" => {
                let named = arguments.next_pos().ok_or("which version? `from ../old`")?;
                let old = lookup::find(named, &self.base)?;
                let (name, own) = (compile(&old)?.description().name.clone(), host.schema());
                if name != own.name {
                    return Err(format!(
                        "{named} is the plugin '{name}', not a version of '{}'",
                        own.name
                    )
                    .into());
                }
                *host = Host::on(Arc::clone(&self.engine), &old, Limits::default())?;
                host.set_up(self.project.clone())?;
                self.guard.is_old = true;
                String::new()
            }
            "migrate" => migrate::run(host, arguments)?,
            "invariants" => joined(&self.guard.show(host), "no invariants"),
            "breaches" => joined(&self.breaches.show(), "no breaches"),
            "caller" => {
                host.call_as(arguments.next_pos().ok_or("who? `caller ada`")?);
                String::new()
            }
            "end-user" => {
                let subject = arguments.next_pos();
                let subject = subject.ok_or("who? `end-user ada email=ada@example.com`")?;
                let claims: Vec<_> = std::iter::from_fn(|| arguments.next_key()).collect();
                host.call_as_end_user(subject, &claims);
                String::new()
            }
            "login" => use_login(host, arguments)?,
            "live" => {
                let command = arguments.next_pos().ok_or("which read? `live seats 1`")?;
                let words: Vec<_> = std::iter::from_fn(|| arguments.next_pos()).collect();
                match host.reruns(command, &words) {
                    Ok(reruns) => reruns.to_string(),
                    Err(rejection) => show(&Err(rejection)),
                }
            }
            "settings" => settings::run(host, arguments)?,
            "restart" => {
                host.restart();
                String::new()
            }
            "events" => {
                let events = host.events().into_iter();
                let lines = events
                    .map(|event| format!("{} \"{}\"", event.topic, event.payload.escape_ascii()));
                joined(&lines.collect::<Vec<_>>(), "")
            }
            "failed" => failed(host, arguments.next_pos())?,
            "retry" => retry(host, arguments.next_pos())?,
            "install" => {
                let named = arguments.next_pos().ok_or("what? `install ticket`")?;
                host.install(&lookup::find(named, &self.base)?)?;
                String::new()
            }
            "calls" => {
                let callee = arguments.next_pos();
                let mut calls = host.calls();
                calls.retain(|call| callee.is_none_or(|callee| call.callee() == callee));
                joined(&calls.iter().map(show_call).collect::<Vec<_>>(), "no calls")
            }
            "endpoint" => {
                host.add_endpoint(
                    arguments
                        .next_pos()
                        .ok_or("its name? `endpoint payments`")?,
                )?;
                String::new()
            }
            "requests" => {
                let endpoints = outbox::chosen(host, arguments.next_pos())?;
                joined(&outbox::requests(host, &endpoints), "no requests")
            }
            "respond" => outbox::respond(host, arguments)?,
            "fail" => outbox::undelivered(host, arguments, Host::fail)?,
            "timeout" => outbox::undelivered(host, arguments, Host::timeout)?,
            other => return Err(format!("no `{other}`: {LINES}").into()),
        })
    }

    /// The line that adds the plugin or the endpoint whose absence has caused this output. hostd's own messages advise
    /// `hostctl`, which does not help in a script.
    fn missing_line(&mut self, output: &str) -> Option<String> {
        let callee = self.host.missing_callee();
        if !output.contains("(error) ") {
            return None;
        }
        if let Some(callee) = callee {
            return Some(format!("install {callee}"));
        }
        output.lines().find_map(|line| {
            let (_, message) = line.split_once("(error) not_found ")?;
            let rejection = Rejection::new(RejectionCode::NotFound, message);
            Some(format!("endpoint {}", missing_endpoint(&rejection)?))
        })
    }
}

fn joined(lines: &[String], if_none: &str) -> String {
    if lines.is_empty() {
        if_none.to_owned()
    } else {
        lines.join("\n")
    }
}

/// `advance DURATION`, `advance to DATE`, and the same with `outage`.
fn pass_time(
    host: &mut Host,
    arguments: &mut ArgumentConsumer<'_>,
    pass: fn(&mut Host, Duration) -> u64,
) -> Line {
    let duration = duration(host, arguments)?;
    Ok(match pass(host, duration) {
        0 => "no timers".into(),
        1 => "1 timer".into(),
        fired => format!("{fired} timers"),
    })
}

/// How far such a line goes.
pub(crate) fn duration(host: &Host, arguments: &mut ArgumentConsumer<'_>) -> Line<Duration> {
    Ok(
        match arguments.next_pos().ok_or("how far? `advance 10s`")? {
            "to" => host.until(arguments.next_pos().unwrap_or_default())?,
            duration => humantime::parse_duration(duration)?,
        },
    )
}

/// `login NUMBER`
fn use_login(host: &mut Host, arguments: &mut ArgumentConsumer<'_>) -> Line {
    let number = arguments.next_pos().and_then(|it| it.parse().ok());
    if number.is_some_and(|number| host.call_with_login(number)) {
        return Ok(String::new());
    }
    Err("which login? After a reply has shown `<login 1>`, write `login 1`".into())
}

/// `failed [ENDPOINT]`
fn failed(host: &Host, endpoint: Option<&str>) -> Line {
    let endpoints = outbox::chosen(host, endpoint)?;
    let timers = failed_timers(host).filter(|_| endpoint.is_none());
    let lines: Vec<_> = timers.chain(outbox::failed(host, &endpoints)).collect();
    Ok(joined(
        &lines,
        if endpoints.is_empty() {
            "no failed timers"
        } else {
            "nothing has failed"
        },
    ))
}

fn failed_timers(host: &Host) -> impl Iterator<Item = String> {
    host.failed_timers().into_iter().map(|timer| {
        let name = host.timer_name(&timer);
        format!("{name} {}: {}", timer.code, timer.message)
    })
}

/// `retry [ENDPOINT]`
pub(crate) fn retry(host: &mut Host, endpoint: Option<&str>) -> Line {
    let endpoints = outbox::chosen(host, endpoint)?;
    let timers = if endpoint.is_none() {
        host.retry_timers()
    } else {
        0
    };
    let mut lines = outbox::retry(host, &endpoints);
    if timers > 0 || lines.is_empty() {
        lines.insert(0, format!("{timers} due again"));
    }
    Ok(lines.join("\n"))
}

/// `log.append audit hello -> (integer) 0`, indented by its depth.
fn show_call(call: &Call) -> String {
    let mut words = vec![format!("{}.{}", call.plugin, call.command)];
    let shown = |argument: &Option<Vec<u8>>| {
        argument
            .as_deref()
            .map_or_else(|| "(secret)".to_owned(), show_bytes)
    };
    words.extend(call.arguments.iter().map(shown));
    let has_secret = call.arguments.contains(&None);
    words.extend([
        "->".to_owned(),
        if has_secret {
            without_text(&call.outcome)
        } else {
            show(&call.outcome)
        },
    ]);
    if call.outcome.is_ok() && !call.took_effect {
        words.push("(rolled back)".to_owned());
    }
    let margin = "  ".repeat(call.depth - 1);
    let text = words.join(" ").replace('\n', &format!("\n{margin}    "));
    format!("{margin}{text}")
}

/// An outcome without the parts that may repeat a secret argument.
fn without_text(outcome: &Outcome) -> String {
    const HIDDEN: &str = "(not shown)";
    match outcome {
        Ok(Reply::Text(_) | Reply::Bytes(_) | Reply::Array(_) | Reply::Map(_)) => HIDDEN.to_owned(),
        Ok(_) => show(outcome),
        Err(rejection) => {
            let mut rejection = rejection.clone();
            HIDDEN.clone_into(&mut rejection.message);
            show(&Err(rejection))
        }
    }
}
