//! MULTI, EXEC, DISCARD, WATCH and UNWATCH (<https://redis.io/docs/latest/develop/using-commands/transactions/>).

use std::sync::atomic::Ordering;

use hostd_protocol::{Access, Reply};

use super::{Builtin, Invocation, Rest, Step, not_logged_in, redirect_error, unexpected};
use crate::resp::call::{count_subscribers, may_have_written};
use crate::resp::session::Session;
use crate::resp::session::transaction::{Contents, Own};
use crate::resp::wire::encode::Value;
use crate::resp::wire::errors::line;
use crate::resp::wire::shape;
use crate::{Mode, Service, Submission};

/// Answers a command that has a wrong number of arguments. The transaction that it belongs to will not run.
pub(super) fn refuse(session: &mut Session, words: &[Vec<u8>], message: String) -> Value {
    if Builtin::named(&words[0]) == Some(Builtin::Exec) {
        session.transaction = None;
        return Value::Error(format!(
            "EXECABORT Transaction discarded because of: {message}"
        ));
    }
    session.refuse(words);
    Value::error(message)
}

pub(super) fn multi<S: Service>(invocation: &mut Invocation<'_, '_, S>) -> Value {
    if invocation.session.transaction.is_some() {
        return Value::error("MULTI calls can not be nested");
    }
    invocation.session.begin_transaction();
    Value::OK
}

pub(super) fn discard<S: Service>(invocation: &mut Invocation<'_, '_, S>) -> Value {
    match invocation.session.transaction.take() {
        Some(_) => Value::OK,
        None => Value::error("DISCARD without MULTI"),
    }
}

pub(super) fn unwatch<S: Service>(invocation: &mut Invocation<'_, '_, S>) -> Value {
    invocation.session.watched.take();
    Value::OK
}

/// If WATCH is refused, the next EXEC fails: it would run without the condition that the client relies on.
pub(super) fn watch<'a, S: Service>(
    invocation: &mut Invocation<'_, 'a, S>,
    keys: &[Vec<u8>],
) -> Step<'a> {
    if invocation.session.transaction.is_some() {
        return Step::Now(Value::error("WATCH inside MULTI is not allowed"));
    }
    let watched = invocation.session.watched.clone();
    if let Err(refusal) = watched.check_room(keys) {
        watched.refuse();
        return Step::Now(Value::error(refusal));
    }
    let service = &invocation.shared.service;
    if let Some(redirection) = redirect_error(service, invocation.session, Access::Write) {
        watched.refuse();
        return Step::Now(redirection);
    }
    let Some(caller) = invocation.session.caller.clone() else {
        return not_logged_in();
    };
    let (database, keys) = (invocation.session.database, keys.to_vec());
    Step::Later(Box::pin(async move {
        match service.key_versions(&caller, database, keys).await {
            Ok(seen) => {
                watched.add(database, seen);
                Value::OK
            }
            Err(error) => {
                watched.refuse();
                Value::Error(line(&error, false))
            }
        }
    }))
}

pub(super) fn exec<'a, S: Service>(invocation: &mut Invocation<'_, 'a, S>) -> Step<'a> {
    let Some(transaction) = invocation.session.transaction.take() else {
        return Step::Now(Value::error("EXEC without MULTI"));
    };
    let Contents {
        seen,
        mut calls,
        own,
    } = match transaction.end() {
        Ok(whole) => whole,
        Err(reason) => return Step::Now(Value::Error(reason.into())),
    };
    let Some(caller) = invocation.session.caller.clone() else {
        return not_logged_in();
    };
    let (shared, subscribers) = (invocation.shared, &invocation.frontend.subscribers);
    if let Some(redirection) = redirect_error(&shared.service, invocation.session, Access::Write) {
        return Step::Now(redirection);
    }
    let written = invocation.session.written.clone();
    let version = invocation.session.version;
    if let Some(tracking) = &mut invocation.session.tracking {
        tracking.begin(&shared.service, &calls, calls.len());
    }
    Step::First(Box::pin(async move {
        let submission = Submission {
            mode: Mode::Transaction(seen),
            ..Submission::new(&caller)
        };
        let mut answers = shared.submit(&mut calls, submission).await.results;
        match (!answers.is_empty()).then(|| answers.remove(0)) {
            Some(Ok(Reply::Ok)) => {}
            Some(Ok(_)) | None => return Err(Value::NoArray),
            Some(Err(error)) => {
                let told = Value::Error(line(&error, true));
                if may_have_written(&Err(error)) {
                    written.store(true, Ordering::Relaxed);
                }
                return Err(told);
            }
        }
        written.store(true, Ordering::Relaxed);
        count_subscribers(&calls, &mut answers, subscribers).await;
        let mut own = own.into_iter().peekable();
        let mut all = Vec::with_capacity(answers.len() + own.len());
        for (calls_before, answer) in answers.into_iter().enumerate() {
            while let Some((_, earlier)) = own.next_if(|(place, _)| *place <= calls_before) {
                all.push(earlier);
            }
            let shape = calls[calls_before].reply_shape();
            all.push(Own::Answered(match answer {
                Ok(reply) => shape::value(shape, reply, version),
                Err(error) => Value::Error(shape::error(shape, &error, true)),
            }));
        }
        all.extend(own.map(|(_, last)| last));
        Ok(Rest::Transaction(all))
    }))
}

/// Runs the built-in commands of a transaction whose calls have run, and answers EXEC.
pub(super) fn finish<'a, S: Service>(
    invocation: &mut Invocation<'_, 'a, S>,
    all: Vec<Own>,
) -> Step<'a> {
    let steps = all.into_iter().map(|own| match own {
        Own::Answered(answer) => Step::Now(answer),
        Own::Later(builtin, words) => super::answer(builtin, invocation, words),
    });
    let steps: Vec<Step<'a>> = steps.collect();
    Step::Later(Box::pin(async move {
        let mut answers = Vec::with_capacity(steps.len());
        for step in steps {
            answers.push(match step {
                Step::Now(answer) | Step::NotSet(answer) => answer,
                Step::Later(answer) => answer.await,
                Step::First(_) => unexpected(),
            });
        }
        Value::Array(answers)
    }))
}
