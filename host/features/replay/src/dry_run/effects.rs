//! Compares what two runs of a command did beyond their own plugin: their nested calls and their events.

use std::fmt::Write as _;
use std::ops::Deref;

use hostd_machine::{CallRecord, Catalogue, NestedCall};
use hostd_protocol::json::of_reply;
use hostd_protocol::{Compared, Logged, WriteDifference, Written, show_bytes};

use super::disclosure::Disclosure;
use super::writes::{WHOLE_BYTES, around_difference};
use crate::log::inner;
use crate::log::secrets::HIDDEN;

/// The most nested calls, the most requests and the most events that are reported for one command.
const REPORTED_MAX: usize = 10;

/// A run of a command with the plugins at that time; `None` if the version did not run it.
pub(crate) type Side<'a> = Option<(&'a CallRecord, &'a Catalogue)>;

/// The first nested calls with other arguments or another outcome.
pub(crate) fn calls(sides: [Side<'_>; 2]) -> Vec<WriteDifference> {
    let lists = sides.map(|side| side.map_or(&[][..], |(record, _)| &record.nested));
    let differing = differing(lists, |one: &NestedCall, other| {
        (one.depth, &one.plugin, &one.command) == (other.depth, &other.plugin, &other.command)
            && (&one.arguments, &one.outcome) == (&other.arguments, &other.outcome)
    });
    let differences = differing.into_iter().map(|(position, present)| {
        let texts = [0, 1].map(|side| {
            let (record, plugins) = sides[side].filter(|_| present[side])?;
            let (logged, outcome, _) = inner::nested(plugins, record).nth(position)?;
            let outcome = match outcome {
                Ok(reply) => of_reply(&reply).to_string(),
                Err(rejection) => rejection.to_string(),
            };
            Some(format!("{}  =>  {outcome}", call_text(&logged)))
        });
        difference(Compared::Call(position + 1), &texts)
    });
    differences.collect()
}

fn call_text(logged: &Logged) -> String {
    let Logged::Call {
        plugin,
        command,
        arguments,
        ..
    } = logged
    else {
        return String::new();
    };
    let mut text = format!("{}.{command}", plugin.as_deref().unwrap_or_default());
    for argument in arguments {
        let shown = argument.as_ref().map(|bytes| show_bytes(bytes));
        let _ = write!(text, " {}", shown.as_deref().unwrap_or("(secret)"));
    }
    text
}

/// The first events with another topic or payload.
pub(crate) fn events(
    sides: [Side<'_>; 2],
    disclosure: &impl Deref<Target = Disclosure>,
) -> Vec<WriteDifference> {
    let lists = sides.map(|side| side.map_or(&[][..], |(record, _)| &record.effects.events));
    let differences = differing(lists, PartialEq::eq)
        .into_iter()
        .map(|(position, present)| {
            let texts = [0, 1].map(|side| {
                let (_, plugins) = sides[side].filter(|_| present[side])?;
                let (plugin, topic, payload) = &lists[side][position];
                let schema = plugins.schema(plugin);
                let declared = schema.and_then(|it| it.topic_of(topic));
                let text = String::from_utf8_lossy(payload);
                // A typed payload is JSON without its secret fields.
                let payload = if declared.is_some() && !disclosure.has_secret {
                    text.into()
                } else if disclosure.allows(&text.into()) {
                    show_bytes(payload)
                } else {
                    HIDDEN.into()
                };
                let (name, rest) = topic.split_at(declared.map_or(0, |it| it.name.len()));
                let topic = format!("{name}{}", disclosure.parts(rest, "/"));
                Some(format!("{topic} of {plugin}: {payload}"))
            });
            difference(Compared::Event(position + 1), &texts)
        });
    differences.collect()
}

/// The first positions at which two lists differ, each with whether the lists have an item of their own there. Their
/// common end is left out, so that one item more is one difference.
pub(crate) fn differing<T>(
    lists: [&[T]; 2],
    is_like: impl Fn(&T, &T) -> bool,
) -> Vec<(usize, [bool; 2])> {
    let ends = lists[0].iter().rev().zip(lists[1].iter().rev());
    let common = ends.take_while(|(one, other)| is_like(one, other)).count();
    let [one, other] = lists.map(|list| &list[..list.len() - common]);
    let positions = (0..one.len().max(other.len())).filter_map(|position| {
        match [one.get(position), other.get(position)] {
            [Some(one), Some(other)] if is_like(one, other) => None,
            items => Some((position, items.map(|item| item.is_some()))),
        }
    });
    positions.take(REPORTED_MAX).collect()
}

pub(crate) fn difference(compared: Compared, texts: &[Option<String>; 2]) -> WriteDifference {
    let whole = [0, 1].map(|side| texts[side].as_deref().unwrap_or_default().as_bytes());
    let parts = if whole.iter().all(|it| it.len() <= WHOLE_BYTES) {
        whole.map(<[u8]>::to_vec)
    } else {
        around_difference(whole)
    };
    let [present, candidate] = [0, 1].map(|side| match &texts[side] {
        Some(text) => Written::Value {
            start: parts[side].clone().into(),
            bytes: text.len() as u64,
        },
        None => Written::Nothing,
    });
    WriteDifference {
        compared,
        key: Vec::new().into(),
        timer: false,
        is_unchanged: [false; 2],
        present,
        candidate,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_item_more_is_one_difference() {
        let found = |one: &[u8], other: &[u8]| differing([one, other], u8::eq);
        assert_eq!(found(b"abc", b"abc"), []);
        assert_eq!(found(b"abc", b"axbc"), [(1, [false, true])]);
        assert_eq!(found(b"abc", b"bc"), [(0, [true, false])]);
        assert_eq!(found(b"abc", b"xby"), [(0, [true; 2]), (2, [true; 2])]);
    }
}
