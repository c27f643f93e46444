//! MULTI, EXEC, DISCARD, WATCH and UNWATCH (<https://redis.io/docs/latest/develop/using-commands/transactions/>).

use std::sync::atomic::Ordering;

use hostd_protocol::Access;

use super::{Asking, Builtin, Rest, Step, sent, unexpected};
use crate::Service;
use crate::resp::call::{Published, may_have_written};
use crate::resp::encode::Value;
use crate::resp::failure::{line, no_authentication};
use crate::resp::session::Session;
use crate::resp::shape::Shapes;
use crate::resp::transaction::{Own, Whole};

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

pub(super) fn multi<S: Service>(asking: &mut Asking<'_, '_, S>) -> Value {
    if asking.session.transaction.is_some() {
        return Value::error("MULTI calls can not be nested");
    }
    asking.session.begin_transaction();
    Value::OK
}

pub(super) fn discard<S: Service>(asking: &mut Asking<'_, '_, S>) -> Value {
    match asking.session.transaction.take() {
        Some(_) => Value::OK,
        None => Value::error("DISCARD without MULTI"),
    }
}

pub(super) fn unwatch<S: Service>(asking: &mut Asking<'_, '_, S>) -> Value {
    asking.session.watched.take();
    Value::OK
}

/// If WATCH is refused, the next EXEC fails: it would run without the condition that the client relies on.
pub(super) fn watch<'a, S: Service>(asking: &mut Asking<'_, 'a, S>, keys: &[Vec<u8>]) -> Step<'a> {
    if asking.session.transaction.is_some() {
        return Step::Now(Value::error("WATCH inside MULTI is not allowed"));
    }
    let watched = asking.session.watched.clone();
    if let Err(refusal) = watched.check_room(keys) {
        watched.refuse();
        return Step::Now(Value::error(refusal));
    }
    let service = &asking.shared.service;
    if let Some(elsewhere) = service.elsewhere(Access::Write) {
        watched.refuse();
        return Step::Now(sent(&elsewhere));
    }
    let Some(caller) = asking.session.caller.clone() else {
        return Step::Now(Value::Error(no_authentication().into()));
    };
    let (database, keys) = (asking.session.database, keys.to_vec());
    Step::Later(Box::pin(async move {
        match service.see(&caller, database, keys).await {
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

pub(super) fn exec<'a, S: Service>(asking: &mut Asking<'_, 'a, S>) -> Step<'a> {
    let Some(transaction) = asking.session.transaction.take() else {
        return Step::Now(Value::error("EXEC without MULTI"));
    };
    let Whole { seen, calls, own } = match transaction.end() {
        Ok(whole) => whole,
        Err(reason) => return Step::Now(Value::Error(reason.into())),
    };
    let Some(caller) = asking.session.caller.clone() else {
        return Step::Now(Value::Error(no_authentication().into()));
    };
    let (shared, subscribers) = (asking.shared, &asking.door.subscribers);
    if let Some(elsewhere) = shared.service.elsewhere(Access::Write) {
        return Step::Now(sent(&elsewhere));
    }
    let written = asking.session.written.clone();
    let published = Published::among(&calls);
    let (mut shapes, version) = (Shapes::of(&calls), asking.session.version);
    if let Some(tracking) = &mut asking.session.tracking {
        tracking.begin(&shared.service, &calls, calls.len());
    }
    Step::First(Box::pin(async move {
        let mut answers = match shared.service.transact(&caller, seen, calls).await {
            Ok(Some(answers)) => answers,
            Ok(None) => return Err(Value::NoArray),
            Err(error) => {
                let told = Value::Error(line(&error, true));
                if may_have_written(&Err(error)) {
                    written.store(true, Ordering::Relaxed);
                }
                return Err(told);
            }
        };
        written.store(true, Ordering::Relaxed);
        published.answer(&mut answers, subscribers).await;
        let mut own = own.into_iter().peekable();
        let mut all = Vec::with_capacity(answers.len() + own.len());
        for (calls_before, answer) in answers.into_iter().enumerate() {
            while let Some((_, earlier)) = own.next_if(|(place, _)| *place <= calls_before) {
                all.push(earlier);
            }
            let shape = shapes.take();
            all.push(Own::Answered(match answer {
                Ok(reply) => shape.answer(reply, version),
                Err(error) => Value::Error(shape.error(&error, true)),
            }));
        }
        all.extend(own.map(|(_, last)| last));
        Ok(Rest::Transaction(all))
    }))
}

/// Runs the built-in commands of a transaction whose calls have run, and answers EXEC.
pub(super) fn finish<'a, S: Service>(asking: &mut Asking<'_, 'a, S>, all: Vec<Own>) -> Step<'a> {
    let steps = all.into_iter().map(|own| match own {
        Own::Answered(answer) => Step::Now(answer),
        Own::Later(builtin, words) => super::answer(builtin, asking, words),
    });
    let steps: Vec<Step<'a>> = steps.collect();
    Step::Later(Box::pin(async move {
        let mut answers = Vec::with_capacity(steps.len());
        for step in steps {
            answers.push(match step {
                Step::Now(answer) => answer,
                Step::Later(answer) => answer.await,
                Step::First(_) => unexpected(),
            });
        }
        Value::Array(answers)
    }))
}
