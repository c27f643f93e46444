//! DEBUG: the subcommands that tests of applications and libraries use, and that no other client can notice.

use std::time::Duration;

use tokio::time::timeout;

use super::{Invocation, Step, help, number, subcommand, unknown_subcommand};
use crate::Service;
use crate::resp::wire::encode::{Value, Version};

/// The longest DEBUG SLEEP.
const SLEEP_MAX: Duration = Duration::from_mins(1);

/// These tune parts of Redis that hostd does not have.
const WITHOUT_EFFECT: &[&str] = &[
    "dict-resizing",
    "jmap",
    "log",
    "pause-cron",
    "quicklist-packed-threshold",
    "replybuffer",
    "set-active-expire",
    "set-disable-deny-scripts",
];

const HELP: &[&str] = &[
    "DEBUG HELP: this text",
    "DEBUG PROTOCOL type: an example of a type of the protocol",
    "DEBUG SLEEP seconds: answers after this time; other connections are served meanwhile",
    "DEBUG DICT-RESIZING|JMAP|LOG|PAUSE-CRON|QUICKLIST-PACKED-THRESHOLD|REPLYBUFFER|SET-ACTIVE-EXPIRE|\
     SET-DISABLE-DENY-SCRIPTS ...: does nothing",
];

pub(super) fn debug<'a, S: Service>(
    invocation: &Invocation<'_, 'a, S>,
    arguments: &[Vec<u8>],
) -> Step<'a> {
    let (wanted, arguments) = subcommand(arguments);
    Step::Now(match (wanted.as_str(), arguments) {
        ("sleep", [seconds]) => return sleep(invocation, seconds),
        ("protocol", [kind]) => example(kind, invocation.session.version),
        ("help", []) => help(HELP),
        (wanted, _) if WITHOUT_EFFECT.contains(&wanted) => Value::OK,
        (wanted, _) => unknown_subcommand("debug", wanted),
    })
}

fn sleep<'a, S: Service>(invocation: &Invocation<'_, 'a, S>, seconds: &[u8]) -> Step<'a> {
    let time = number(seconds).and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let Some(time) = time.filter(|time| *time <= SLEEP_MAX) else {
        let most = SLEEP_MAX.as_secs();
        return Step::Now(Value::error(format!(
            "invalid time; DEBUG SLEEP takes 0 to {most} seconds"
        )));
    };
    let mut stop = invocation.shared.stop.clone();
    Step::Later(Box::pin(async move {
        // A node that stops does not wait for it.
        let _ = timeout(time, stop.wait_for(|stop| *stop)).await;
        Value::OK
    }))
}

/// The same examples as in Redis, because the tests of libraries compare them.
fn example(kind: &[u8], version: Version) -> Value {
    let numbers = || (0..3).map(Value::Integer);
    match kind.to_ascii_lowercase().as_slice() {
        b"string" => "Hello World".into(),
        b"integer" => Value::Integer(12_345),
        b"double" => Value::Double("3.141".into()),
        b"bignum" => Value::BigNumber("1234567999999999999999999999999999999".into()),
        b"null" => Value::Nil,
        b"array" => Value::Array(numbers().collect()),
        b"set" => Value::Set(numbers().collect()),
        b"map" => Value::Map(
            numbers()
                .zip([false, true, false].map(Value::Boolean))
                .collect(),
        ),
        b"attrib" => {
            let popularity = Value::Array(vec!["key:123".into(), Value::Integer(90)]);
            Value::Several(vec![
                Value::Attribute(vec![("key-popularity".into(), popularity)]),
                "Some real reply following the attribute".into(),
            ])
        }
        b"push" if version == Version::Two => {
            Value::error("RESP2 is not supported by this command")
        }
        b"push" => Value::Several(vec![
            "Some real reply following the push reply".into(),
            Value::Push(vec!["server-cpu-usage".into(), Value::Integer(42)]),
        ]),
        b"verbatim" => Value::Verbatim(b"txt:This is a verbatim\nstring".to_vec()),
        b"true" => Value::Boolean(true),
        b"false" => Value::Boolean(false),
        _ => Value::error(
            "Wrong protocol type name. Please use one of the following: \
             string|integer|double|bignum|null|array|set|map|attrib|push|verbatim|true|false",
        ),
    }
}
