//! Commands about the connection itself: PING, SELECT, MONITOR, RESET.

use super::{Invocation, Rest, Step};
use crate::Service;
use crate::resp::clients::mailbox::Mailbox;
use crate::resp::session::Session;
use crate::resp::wire::encode::Value;
use crate::resp::wire::errors::{NO_AUTH, line};

pub(super) fn ping<S: Service>(invocation: &Invocation<'_, '_, S>, arguments: &[Vec<u8>]) -> Value {
    match arguments {
        // In the form of a message, because the client expects nothing else.
        [] | [_] if invocation.session.is_confined() => {
            let message = arguments.first().cloned().unwrap_or_default();
            Value::Array(vec!["pong".into(), Value::Bulk(message)])
        }
        [] => Value::Simple("PONG"),
        [message] => Value::Bulk(message.clone()),
        _ => Value::error("wrong number of arguments for 'ping' command"),
    }
}

pub(super) fn select<'a, S: Service>(
    invocation: &mut Invocation<'_, 'a, S>,
    words: Vec<Vec<u8>>,
) -> Step<'a> {
    let service = &invocation.shared.service;
    let may_be_behind = words[1] != b"0" && service.cluster_info().database_count == 1;
    let Some(caller) = invocation.session.caller.clone().filter(|_| may_be_behind) else {
        return Step::Now(end_select(invocation, &words, None));
    };
    // A node that has just started may not know the plugin yet. Looking at no keys makes it catch up.
    Step::First(Box::pin(async move {
        let error = service.key_versions(&caller, 0, Vec::new()).await.err();
        let error = error.filter(|error| error.code() != "unsupported");
        Ok(Rest::Select(
            words,
            error.map(|error| Value::Error(line(&error, false))),
        ))
    }))
}

/// After a refusal the connection accepts hardly anything but another SELECT, see [`Session::may_run`].
pub(super) fn end_select<S: Service>(
    invocation: &mut Invocation<'_, '_, S>,
    words: &[Vec<u8>],
    error: Option<Value>,
) -> Value {
    let session: &mut Session = invocation.session;
    match error.map_or_else(|| database(&invocation.shared.service, &words[1]), Err) {
        Ok(database) => {
            (session.database, session.select_refused) = (database, false);
            Value::OK
        }
        Err(refusal) => {
            session.refuse(words);
            refusal
        }
    }
}

/// The database that the argument of SELECT names, or the refusal.
pub(in crate::resp) fn database<S: Service>(service: &S, number: &[u8]) -> Result<u32, Value> {
    let number = super::number::<i64>(number);
    let refusal = match (
        number.map(u32::try_from),
        service.cluster_info().database_count,
    ) {
        (Some(Ok(number)), count) if number < count => return Ok(number),
        (Some(_), 1) => {
            "DB index is out of range: the installed plugins have only database 0".into()
        }
        (Some(_), count) => format!("DB index is out of range: the last one is {}", count - 1),
        (None, _) => "value is not an integer or out of range".into(),
    };
    Err(Value::error(format!(
        "{refusal}; this connection accepts no other commands before a valid SELECT"
    )))
}

pub(super) fn monitor<S: Service>(invocation: &mut Invocation<'_, '_, S>) -> Value {
    let Some(caller) = &invocation.session.caller else {
        return Value::Error(NO_AUTH.into());
    };
    let service = &invocation.shared.service;
    let permitted = service.may_monitor(caller);
    service.audit(caller, "monitor", permitted.as_ref().map(drop));
    if let Err(error) = permitted {
        return Value::Error(line(&error, false));
    }
    if invocation.session.mailbox.is_none() {
        let mailbox = Mailbox::default();
        invocation.frontend.monitors.add(mailbox.sender());
        invocation.session.mailbox = Some(mailbox);
    }
    Value::OK
}

pub(super) fn reset<S: Service>(invocation: &mut Invocation<'_, '_, S>) -> Value {
    invocation
        .session
        .reset(invocation.shared.service.anonymous());
    Value::Simple("RESET")
}
