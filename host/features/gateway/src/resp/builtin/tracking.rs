//! CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO.

use std::sync::Arc;

use super::{Invocation, Rest, Step, integer};
use crate::Service;
use crate::resp::clients::Client;
use crate::resp::session::Session;
use crate::resp::tracking::{Mode, Options, Prefixes, Subject, Tracking};
use crate::resp::wire::encode::Value;
use crate::resp::wire::errors::line;
use crate::shown::word;

/// Prefixes of one connection, and bytes of each.
const PREFIXES_MAX: usize = 64;
const PREFIX_BYTES_MAX: usize = 1_024;

/// `CLIENT TRACKING ON [REDIRECT id] [BCAST] [PREFIX prefix]… [OPTIN] [OPTOUT] [NOLOOP]`
pub(super) fn turn_on<'a, S: Service>(
    invocation: &mut Invocation<'_, 'a, S>,
    words: &[Vec<u8>],
) -> Step<'a> {
    let checked = parse(invocation, words).and_then(|(options, names)| {
        let names = check(invocation.session.tracking.as_ref(), options.mode, names)?;
        Ok((options, names))
    });
    let (options, names) = match checked {
        Ok(checked) => checked,
        Err(refusal) => return Step::Now(refusal),
    };
    if options.mode != Mode::Broadcast {
        return Step::Now(begin(invocation, options, Prefixes::default()));
    }
    let Some(caller) = invocation.session.caller.clone() else {
        return super::not_logged_in();
    };
    let service = &invocation.shared.service;
    let permit = Arc::clone(&invocation.session.peer.permit);
    Step::First(Box::pin(async move {
        match Prefixes::begin(service, &caller, &permit, names).await {
            Ok(prefixes) => Ok(Rest::Tracking(options, prefixes)),
            Err(error) => Err(Value::Error(line(&error, false))),
        }
    }))
}

/// Turns tracking on, or gives it other options and more prefixes.
pub(super) fn begin<S: Service>(
    invocation: &mut Invocation<'_, '_, S>,
    options: Options,
    prefixes: Prefixes,
) -> Value {
    let session = &mut *invocation.session;
    let subject = match session.tracking.take().map(|tracking| tracking.subject) {
        Some(Subject::Prefixes(mut earlier)) => {
            earlier.extend(prefixes);
            Subject::Prefixes(earlier)
        }
        Some(reads) => reads,
        None if options.mode == Mode::Broadcast => Subject::Prefixes(prefixes),
        None => {
            let (service, table) = (&invocation.shared.service, &invocation.frontend.tracked);
            Subject::Reads(table.join(service, &session.client, &session.peer.permit))
        }
    };
    session.tracking = Some(Tracking::new(options, subject));
    Value::OK
}

fn parse<S: Service>(
    invocation: &Invocation<'_, '_, S>,
    words: &[Vec<u8>],
) -> Result<(Options, Vec<Vec<u8>>), Value> {
    let (mut options, mut names) = (Options::default(), Vec::new());
    let mut words = words.iter();
    while let Some(option) = words.next() {
        let mut value = || words.next().ok_or_else(|| Value::error("syntax error"));
        match option.to_ascii_lowercase().as_slice() {
            b"bcast" => options.mode = both(options.mode, Mode::Broadcast)?,
            b"optin" => options.mode = both(options.mode, Mode::OptIn)?,
            b"optout" => options.mode = both(options.mode, Mode::OptOut)?,
            b"noloop" => options.no_loop = true,
            b"prefix" => names.push(value()?.clone()),
            b"redirect" if options.redirect.is_some() => {
                return Err(Value::error(
                    "A client can only redirect to a single other client",
                ));
            }
            b"redirect" => {
                let id = integer(value()?)?.cast_unsigned();
                let user = invocation.session.user();
                let target = invocation.frontend.clients.get(id);
                let Some(target) = target.filter(|target| target.facts.lock().user == user) else {
                    return Err(Value::error(
                        "The client ID you want redirect to does not exist; it must be a connection of the same user to \
                         the same node",
                    ));
                };
                options.redirect = Some((id, Arc::downgrade(&target)));
            }
            _ => return Err(Value::error("syntax error")),
        }
    }
    Ok((options, names))
}

/// The mode after another option.
fn both(earlier: Mode, next: Mode) -> Result<Mode, Value> {
    match (earlier, next) {
        _ if earlier == Mode::All || earlier == next => Ok(next),
        (Mode::Broadcast, _) | (_, Mode::Broadcast) => Err(Value::error(
            "OPTIN and OPTOUT are not compatible with BCAST",
        )),
        _ => Err(Value::error("You can't use both OPTIN and OPTOUT")),
    }
}

/// Compares a request with what the connection tracks already. Returns the new prefixes.
fn check(
    earlier: Option<&Tracking>,
    mode: Mode,
    mut names: Vec<Vec<u8>>,
) -> Result<Vec<Vec<u8>>, Value> {
    // OPTIN and OPTOUT can be turned on and off, but one cannot replace the other.
    if let Some(before) = earlier.map(|earlier| earlier.options.mode)
        && before != mode
        && ([before, mode].contains(&Mode::Broadcast) || ![before, mode].contains(&Mode::All))
    {
        let what = if [before, mode].contains(&Mode::Broadcast) {
            "BCAST mode on/off"
        } else {
            "OPTIN/OPTOUT mode"
        };
        return Err(Value::error(format!(
            "You can't switch {what} before disabling tracking for this client, and then re-enabling it with a different \
             mode."
        )));
    }
    match (mode, names.is_empty()) {
        (Mode::Broadcast, true) => names.push(Vec::new()),
        (Mode::Broadcast, false) | (_, true) => {}
        (_, false) => {
            return Err(Value::error(
                "PREFIX option requires BCAST mode to be enabled",
            ));
        }
    }
    let earlier = earlier.map_or(&[][..], Tracking::prefixes);
    names.retain(|name| !earlier.contains(name));
    let is_long = |name: &Vec<u8>| name.len() > PREFIX_BYTES_MAX;
    if earlier.len() + names.len() > PREFIXES_MAX || names.iter().any(is_long) {
        return Err(Value::error(format!(
            "too_large the limit of a connection is {PREFIXES_MAX} prefixes of {PREFIX_BYTES_MAX} bytes; use fewer and \
             shorter ones"
        )));
    }
    for (place, name) in names.iter().enumerate() {
        let overlaps = |other: &&Vec<u8>| name.starts_with(other) || other.starts_with(name);
        if let Some(other) = earlier.iter().chain(&names[place + 1..]).find(overlaps) {
            return Err(Value::error(format!(
                "Prefix '{}' overlaps with another prefix '{}'. Prefixes for a single client must not overlap.",
                word(name),
                word(other)
            )));
        }
    }
    Ok(names)
}

/// `CLIENT CACHING YES|NO`
pub(super) fn caching(session: &mut Session, choice: &[u8]) -> Value {
    let Some(tracking) = &mut session.tracking else {
        return Value::error(
            "CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
        );
    };
    let (needed, choice, name) = match choice.to_ascii_lowercase().as_slice() {
        b"yes" => (Mode::OptIn, "YES", "OPTIN"),
        b"no" => (Mode::OptOut, "NO", "OPTOUT"),
        _ => return Value::error("syntax error"),
    };
    if tracking.options.mode != needed {
        return Value::error(format!(
            "CLIENT CACHING {choice} is only valid when tracking is enabled in {name} mode."
        ));
    }
    tracking.is_exception = true;
    Value::OK
}

/// `CLIENT GETREDIR`
pub(super) fn redirect(session: &Session) -> Value {
    let tracking = session.tracking.as_ref();
    Value::Integer(tracking.map_or(-1, |tracking| tracking.redirect() as i64))
}

/// `CLIENT TRACKINGINFO`
pub(super) fn info(session: &Session) -> Value {
    let tracking = session.tracking.as_ref();
    let flags = tracking.map_or_else(|| vec!["off".into()], flags);
    let prefixes = tracking.map_or(&[][..], Tracking::prefixes).iter();
    let prefixes = prefixes.cloned().map(Value::Bulk);
    Value::map([
        ("flags", Value::Set(flags)),
        ("redirect", redirect(session)),
        ("prefixes", Value::Array(prefixes.collect())),
    ])
}

fn flags(tracking: &Tracking) -> Vec<Value> {
    let Options {
        mode,
        no_loop,
        redirect,
    } = &tracking.options;
    let is_gone = redirect
        .as_ref()
        .is_some_and(|(_, target)| Client::reachable(target).is_none());
    let all = [
        ("on", true),
        ("bcast", *mode == Mode::Broadcast),
        ("optin", *mode == Mode::OptIn),
        ("caching-yes", *mode == Mode::OptIn && tracking.is_exception),
        ("optout", *mode == Mode::OptOut),
        ("caching-no", *mode == Mode::OptOut && tracking.is_exception),
        ("noloop", *no_loop),
        ("broken_redirect", is_gone),
    ];
    let set = all.into_iter().filter(|(_, is_set)| *is_set);
    set.map(|(flag, _)| flag.into()).collect()
}
