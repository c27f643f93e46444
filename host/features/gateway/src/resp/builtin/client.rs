//! CLIENT: the number, the name and the options of a connection, and whether its commands are answered. `client_list` has
//! the subcommands about all connections, and `tracking` those for caches.

use std::convert::identity;

use hostd_protocol::{Rejection, RejectionCode};

use super::{
    Invocation, Step, client_list, help, integer, subcommand, tracking, unknown_subcommand,
};
use crate::Service;
use crate::resp::session::{Replies, Session};
use crate::resp::wire::encode::Value;
use crate::wait_queues::WaitQueues;

/// Bytes of a connection's name, and of a library's name and version.
const NAME_BYTES_MAX: usize = 256;

const HELP: &[&str] = &[
    "CLIENT CACHING YES|NO: whether the keys of the next command are tracked, with OPTIN or OPTOUT",
    "CLIENT GETNAME: the name of this connection",
    "CLIENT GETREDIR: the connection that gets the invalidations of this one; 0 for itself, -1 without tracking",
    "CLIENT HELP: this text",
    "CLIENT ID: the number of this connection",
    "CLIENT INFO: the address, user and options of this connection",
    "CLIENT KILL [ID id] [ADDR address] [USER name] [TYPE type] [MAXAGE seconds] [SKIPME YES|NO]: closes connections of the list",
    "CLIENT LIST [TYPE type | ID id ...]: the connections of the same user to this node; all of them for administrators",
    "CLIENT NO-EVICT|NO-TOUCH ON|OFF: does nothing, because nothing is evicted",
    "CLIENT REPLY ON|OFF|SKIP: whether commands are answered; SKIP leaves out the next answer",
    "CLIENT SETINFO LIB-NAME|LIB-VER value: sets the name or version of the client's library",
    "CLIENT SETNAME name: names this connection",
    "CLIENT TRACKING ON|OFF [REDIRECT id] [BCAST] [PREFIX prefix ...] [OPTIN|OPTOUT] [NOLOOP]: tells when cached keys change",
    "CLIENT TRACKINGINFO: the options of tracking",
    "CLIENT UNBLOCK id [TIMEOUT|ERROR]: ends the wait of another connection of the same user",
];

pub(super) fn client<'a, S: Service>(
    invocation: &mut Invocation<'_, 'a, S>,
    arguments: &[Vec<u8>],
) -> Step<'a> {
    let session = &mut *invocation.session;
    let (wanted, arguments) = subcommand(arguments);
    Step::Now(match (wanted.as_str(), arguments) {
        ("id", []) => Value::Integer(session.id as i64),
        ("getname", []) if session.name.is_empty() => Value::Nil,
        ("getname", []) => Value::Bulk(session.name.clone()),
        ("setname", [name]) => match plain(name) {
            Ok(name) => {
                session.name = name;
                Value::OK
            }
            Err(refusal) => refusal,
        },
        ("setinfo", [what, value]) => set_info(session, what, value),
        ("info", []) => client_list::own(invocation),
        ("list", filter) => client_list::list(invocation, filter).unwrap_or_else(identity),
        ("kill", [_, ..]) => client_list::kill(invocation, arguments).unwrap_or_else(identity),
        ("reply", [choice]) => reply(session, choice),
        ("no-evict" | "no-touch", [choice]) if on(choice).is_some() => Value::OK,
        ("no-evict" | "no-touch", [_]) => Value::error("syntax error"),
        ("tracking", [choice, options @ ..]) => match on(choice) {
            Some(true) => return tracking::turn_on(invocation, options),
            Some(false) => {
                session.tracking = None;
                Value::OK
            }
            None => Value::error("syntax error"),
        },
        ("caching", [choice]) => tracking::caching(session, choice),
        ("trackinginfo", []) => tracking::info(session),
        ("getredir", []) => tracking::redirect(session),
        ("unblock", [_] | [_, _]) => unblock(&invocation.shared.wait_queues, session, arguments),
        ("pause" | "unpause", _) => Value::error(
            "hostd cannot pause clients: other nodes would go on serving theirs. Take rights away with `hostctl policy \
             revoke`, or stop the clients",
        ),
        ("help", []) => help(HELP),
        (wanted, _) => unknown_subcommand("client", wanted),
    })
}

/// CLIENT UNBLOCK: unblocks another connection of the same user. Answers 1 if there was one.
fn unblock(queues: &WaitQueues, session: &Session, arguments: &[Vec<u8>]) -> Value {
    let reason = match arguments.get(1) {
        None => Ok(()),
        Some(how) if how.eq_ignore_ascii_case(b"timeout") => Ok(()),
        Some(how) if how.eq_ignore_ascii_case(b"error") => {
            let code = RejectionCode::Rejected("UNBLOCKED".into());
            Err(Rejection::new(code, "client unblocked via CLIENT UNBLOCK").into())
        }
        Some(_) => return Value::error("CLIENT UNBLOCK reason should be TIMEOUT or ERROR"),
    };
    integer(&arguments[0]).map_or_else(identity, |id| {
        let caller = session.caller.as_ref();
        let was_blocked = caller
            .is_some_and(|caller| queues.unblock(id.cast_unsigned(), &caller.identity, reason));
        Value::Integer(was_blocked.into())
    })
}

/// Checks a name that CLIENT INFO shows among others.
pub(super) fn plain(name: &[u8]) -> Result<Vec<u8>, Value> {
    if name.len() > NAME_BYTES_MAX {
        return Err(Value::error(format!(
            "too_large the limit of a name is {NAME_BYTES_MAX} bytes, and this one has {}",
            name.len()
        )));
    }
    if name.iter().all(|byte| (b'!'..=b'~').contains(byte)) {
        return Ok(name.to_vec());
    }
    let message = "Client names cannot contain spaces, newlines or special characters.";
    Err(Value::error(message))
}

/// Reads `ON` or `OFF`.
fn on(choice: &[u8]) -> Option<bool> {
    match choice.to_ascii_lowercase().as_slice() {
        b"on" => Some(true),
        b"off" => Some(false),
        _ => None,
    }
}

fn set_info(session: &mut Session, what: &[u8], value: &[u8]) -> Value {
    let place = match what.to_ascii_lowercase().as_slice() {
        b"lib-name" => 0,
        b"lib-ver" => 1,
        _ => return Value::error("Unrecognized option; use LIB-NAME or LIB-VER"),
    };
    match plain(value) {
        Ok(value) => {
            session.library[place] = value;
            Value::OK
        }
        Err(refusal) => refusal,
    }
}

/// Only ON is answered.
fn reply(session: &mut Session, choice: &[u8]) -> Value {
    let nothing = Value::Several(Vec::new());
    let (replies, answer) = match choice.to_ascii_lowercase().as_slice() {
        b"on" => (Replies::On, Value::OK),
        b"off" => (Replies::Off, nothing),
        b"skip" if session.replies == Replies::Off => (Replies::Off, nothing),
        b"skip" => (Replies::SkipNext, nothing),
        _ => return Value::error("syntax error"),
    };
    session.replies = replies;
    answer
}
