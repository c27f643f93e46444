//! Translates errors into error lines of RESP, which begin with a code that Redis clients know.

use hostd_protocol::cause::RejectionCause;
use hostd_protocol::{CallError, Failure, FailureCode, Rejection, RejectionCode};

/// The error line: a code and a message. `writes` says whether the failed command may have taken effect.
pub(crate) fn line(error: &CallError, writes: bool) -> String {
    match error {
        CallError::Rejected(rejection) => rejected(rejection),
        CallError::Failed(failure) => failed(failure, writes),
    }
}

/// Puts `ERR` in front, unless the message begins with a code, which is a word in capitals.
pub(crate) fn with_code(message: &str) -> String {
    let first = message.split(' ').next().unwrap_or_default();
    let is_code = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_';
    let capital = first
        .bytes()
        .next()
        .is_some_and(|byte| byte.is_ascii_uppercase());
    if capital && first.bytes().all(is_code) {
        message.to_owned()
    } else {
        format!("ERR {message}")
    }
}

fn rejected(rejection: &Rejection) -> String {
    let Rejection { code, message } = rejection;
    match code {
        RejectionCode::UnknownCommand => format!("ERR {message}"),
        RejectionCode::WrongArity => wrong_arity(message),
        RejectionCode::InvalidArgument => beginning("invalid", message),
        RejectionCode::Rejected(own) => with_code(&format!("{own} {message}")),
        RejectionCode::PermissionDenied => format!("NOPERM {message}"),
        RejectionCode::SessionFull | RejectionCode::Migrating | RejectionCode::Busy => {
            format!("BUSY {message}")
        }
        code => format!("ERR {} {message}", code.as_str()),
    }
}

fn failed(failure: &Failure, writes: bool) -> String {
    let Failure { code, message, .. } = failure;
    match code {
        FailureCode::Unauthenticated => NO_AUTH.into(),
        FailureCode::PermissionDenied => format!("NOPERM {message}"),
        FailureCode::InvalidArgument => beginning("invalid", message),
        FailureCode::NoLeader | FailureCode::NoQuorum | FailureCode::Unreachable => {
            format!("CLUSTERDOWN {message}")
        }
        // Clients repeat a command after CLUSTERDOWN. They must not repeat a write that may have taken effect.
        FailureCode::Timeout if !writes => format!("CLUSTERDOWN {message}"),
        FailureCode::Overloaded => format!("BUSY {message}"),
        code => format!("ERR {} {message}", code.as_str()),
    }
}

/// The command was sent with a wrong number of arguments. In Redis's words, because clients and their tests compare them.
pub(crate) fn wrong_arity(reason: &str) -> String {
    match RejectionCause::of(&Rejection::new(RejectionCode::WrongArity, reason)) {
        Some(RejectionCause::WrongArity { usage }) => {
            let name = usage.split(' ').next().unwrap_or_default();
            format!("ERR wrong number of arguments for '{name}' command")
        }
        _ => beginning("wrong number of arguments", reason),
    }
}

/// Answer to a client that must log in first.
pub(crate) const NO_AUTH: &str = "NOAUTH Authentication required.";

fn beginning(with: &str, message: &str) -> String {
    if message.starts_with(with) {
        format!("ERR {message}")
    } else {
        format!("ERR {with}: {message}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_a_code_that_clients_know() {
        let told = |error: CallError, writes| line(&error, writes);
        let rejected = |code, message: &str| told(Rejection::new(code, message).into(), true);
        use RejectionCode as R;
        assert_eq!(rejected(R::UnknownCommand, "several do"), "ERR several do");
        assert_eq!(
            rejected(R::Rejected("ERR".into()), "syntax error"),
            "ERR syntax error"
        );
        assert_eq!(
            rejected(R::Rejected("WRONGTYPE".into()), "no"),
            "WRONGTYPE no"
        );
        assert_eq!(
            rejected(R::Rejected("sold-out".into()), "no"),
            "ERR sold-out no"
        );
        assert_eq!(
            rejected(R::FuelExhausted, "too long"),
            "ERR fuel_exhausted too long"
        );
        assert_eq!(rejected(R::TooLarge, "no"), "ERR too_large no");
        assert_eq!(rejected(R::PermissionDenied, "no"), "NOPERM no");
        assert_eq!(
            rejected(R::InvalidArgument, "x is no number"),
            "ERR invalid: x is no number"
        );
        let failed = |code, writes| told(Failure::new(code, "why").into(), writes);
        for code in [FailureCode::NoLeader, FailureCode::Unreachable] {
            assert_eq!(failed(code, true), "CLUSTERDOWN why");
        }
        assert_eq!(failed(FailureCode::Timeout, false), "CLUSTERDOWN why");
        assert_eq!(failed(FailureCode::Timeout, true), "ERR timeout why");
        assert_eq!(failed(FailureCode::Overloaded, true), "BUSY why");
        assert_eq!(failed(FailureCode::NoSpace, true), "ERR no_space why");
        assert_eq!(failed(FailureCode::PermissionDenied, true), "NOPERM why");
    }
}
