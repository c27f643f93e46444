//! Finds the changes that break callers: of commands, topics and watchable tables.

use super::difference::{Difference, Encoding, differences};
use super::{Report, Severity};
use crate::route::Source;
use crate::{Argument, Command, Kind, Language, Route, Schema, Style, Type};

pub(super) const CHANGE_CALLERS: &str = "change the callers first";
pub(super) const WRITES_NOW: &str = "writes now, so it needs other access rules";

/// The running version and the next one.
pub(super) struct Callers<'a> {
    pub(super) old: &'a Schema,
    pub(super) new: &'a Schema,
    pub(super) report: &'a mut Report,
    pub(super) language: Language,
}

impl Callers<'_> {
    pub(super) fn compare(&mut self) {
        let (old, new) = (self.old, self.new);
        for command in &old.commands {
            match new.command(&command.name) {
                Some(next) => self.command(command, next),
                None => self.breaks(format!("command {}", command.name), "is removed"),
            }
        }
        for command in &new.commands {
            if old.command(&command.name).is_none() {
                let place = format!("command {}", command.name);
                self.report.add(Severity::Safe, place, "is new", "");
            }
        }
        for (command, route) in old.routes() {
            self.route(command, route);
        }
        for (_, route) in new.routes() {
            if old.routes().all(|(_, one)| one.shape() != route.shape()) {
                self.report
                    .add(Severity::Safe, format!("route {route}"), "is new", "");
            }
        }
        for topic in &old.topics {
            let place = format!("topic {}", topic.name);
            match new.topics.iter().find(|one| one.name == topic.name) {
                Some(next) => self.output(&place, &topic.payload, &next.payload),
                None => self.breaks(place, "is removed"),
            }
        }
        for table in old.tables.iter().filter(|table| table.watchable) {
            let place = format!("table {}", table.name);
            match new.table(&table.name) {
                Some(next) if next.watchable => self.output(&place, &table.row, &next.row),
                Some(_) => self.breaks(place, "is not watchable any more"),
                None => self.breaks(place, "is removed"),
            }
        }
    }

    fn breaks(&mut self, place: String, change: &str) {
        self.report
            .add(Severity::Breaks, place, change, CHANGE_CALLERS);
    }

    fn command(&mut self, old: &Command, new: &Command) {
        let place = format!("command {}", old.name);
        if new.writes && !old.writes {
            self.breaks(place.clone(), WRITES_NOW);
        }
        if old.is_for_callers() && !new.is_for_callers() {
            self.breaks(
                place.clone(),
                "is only for its signed route or its schedule now",
            );
        }
        for (position, argument) in old.arguments.iter().enumerate() {
            let place = format!("{place}, argument {}", argument.name);
            let mut arguments = new.arguments.iter().enumerate();
            match arguments.find(|(_, one)| one.name == argument.name) {
                Some((now, _)) if now != position && is_positional(argument) => {
                    self.breaks(place, "has another position");
                }
                Some((_, next)) => self.argument(place, argument, next),
                None => self.breaks(place, "is removed"),
            }
        }
        for argument in &new.arguments {
            if old.arguments.iter().all(|one| one.name != argument.name) {
                let place = format!("{place}, argument {}", argument.name);
                if matches!(argument.kind, Kind::Required | Kind::Repeated) && !argument.optional {
                    self.breaks(place, &Difference::RequiredFieldAdded.describe());
                } else {
                    let change = Difference::OptionalFieldAdded.describe();
                    self.report.add(Severity::Safe, place, &change, "");
                }
            }
        }
        self.output(&format!("{place}, reply"), &old.reply, &new.reply);
    }

    fn route(&mut self, command: &Command, old: &Route) {
        let place = format!("route {old}");
        let Some((next, new)) = self
            .new
            .routes()
            .find(|(_, one)| one.shape() == old.shape())
        else {
            return self.breaks(place, "is removed");
        };
        if new.signature != old.signature {
            self.breaks(place.clone(), "is signed in another way");
        }
        if next.name != command.name {
            return self.breaks(place, "has another command, so it needs other access rules");
        }
        self.answers(&place, old, new);
        for argument in &command.arguments {
            let has_moved = match (old.source(argument), new.source(argument)) {
                (Source::Path(was), Source::Path(is)) => {
                    old.parameters().position(|it| it == was)
                        != new.parameters().position(|it| it == is)
                }
                (was, is) => was != is,
            };
            if has_moved && next.arguments.iter().any(|one| one.name == argument.name) {
                self.breaks(
                    format!("{place}, argument {}", argument.name),
                    "is in another part of the request",
                );
            }
        }
    }

    fn answers(&mut self, place: &str, old: &Route, new: &Route) {
        if new.statuses != old.statuses {
            self.breaks(place.into(), "has another status");
        }
        let is_gone = |style| old.has(style) && !new.has(style);
        let has_changed = |style| old.has(style) != new.has(style);
        if [
            Style::IgnoreUnknown,
            Style::IgnoreEmpty,
            Style::IgnoreNull,
            Style::Milliseconds,
        ]
        .into_iter()
        .any(is_gone)
            || has_changed(Style::Int64Numbers)
            || (new.has(Style::RefuseNull) && !old.has(Style::RefuseNull))
        {
            self.breaks(place.into(), "has another style");
        }
        for was in &old.rejections {
            let place = format!("{place}, rejection {}", was.code);
            let Some(is) = new.rejections.iter().find(|it| it.code == was.code) else {
                continue;
            };
            match (&was.body, &is.body) {
                _ if is.status != was.status => self.breaks(place, "has another status"),
                (Some(was), Some(is)) => self.output(&place, was, is),
                (None, None) => {}
                _ => self.breaks(place, "has another body"),
            }
        }
    }

    fn argument(&mut self, place: String, old: &Argument, new: &Argument) {
        if old.kind != new.kind && (&old.kind, &new.kind) != (&Kind::Required, &Kind::Optional) {
            return self.breaks(place, "is given in another way");
        }
        if old.optional && !new.optional {
            return self.breaks(place, &Difference::NowRequired.describe());
        }
        let found = differences((self.old, &old.ty), (self.new, &new.ty), Encoding::Tagged);
        for (path, difference) in found {
            let severity = match difference {
                Difference::OptionalFieldAdded
                | Difference::NowOptional
                | Difference::DefaultedFieldAdded
                | Difference::DefaultChanged
                | Difference::DefaultNowAbsent
                | Difference::VariantAdded(_)
                | Difference::Widened { .. } => Severity::Safe,
                Difference::Unknown => continue,
                _ => Severity::Breaks,
            };
            self.note(severity, (&place, &path), &difference);
        }
    }

    /// Compares what callers get.
    fn output(&mut self, place: &str, old: &Type, new: &Type) {
        let (old, was_optional) = self.old.without_option(old);
        let (new, is_optional) = self.new.without_option(new);
        if is_optional && !was_optional && *old != Type::Any {
            self.note(Severity::Breaks, (place, ""), &Difference::NowOptional);
        }
        for (path, difference) in differences((self.old, old), (self.new, new), Encoding::Tagged) {
            let severity = match &difference {
                Difference::OptionalFieldAdded
                | Difference::RequiredFieldAdded
                | Difference::NowRequired
                | Difference::DefaultedFieldAdded
                | Difference::NowDefaulted
                | Difference::VariantAdded(_)
                | Difference::VariantRemoved(_) => Severity::Safe,
                // Events and rows are JSON, in which both look alike. An untyped reply has a time as an integer.
                _ if difference.is_time_to_timestamp() && !place.starts_with("command") => {
                    Severity::Safe
                }
                Difference::Unknown => continue,
                _ if difference.is_of_default() => continue,
                // Also a wider number: callers may not have room for it, and 64 bits are a string in JSON.
                _ => Severity::Breaks,
            };
            self.note(severity, (place, &path), &difference);
        }
    }

    fn note(&mut self, severity: Severity, at: (&str, &str), difference: &Difference) {
        let advice = match difference {
            Difference::NoLongerSecret => &format!(
                "watches and logs would show it; keep {}",
                self.language.secret()
            ),
            _ if severity == Severity::Breaks => CHANGE_CALLERS,
            _ => "",
        };
        self.report.add_difference(severity, at, difference, advice);
    }
}

fn is_positional(argument: &Argument) -> bool {
    !matches!(argument.kind, Kind::Keyword(_) | Kind::Flag(_))
}
