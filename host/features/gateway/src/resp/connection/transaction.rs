//! Queues the commands between MULTI and EXEC, and refuses commands for which there is no memory.

use hostd_protocol::Access;

use super::in_flight::InFlight;
use super::unknown::unknown_command;
use super::{Connection, Kind, busy};
use crate::Service;
use crate::admission::RequestPermit;
use crate::resp::builtin::{self, Step, connection, redirect_error};
use crate::resp::call::Lookup;
use crate::resp::names::Builtin;
use crate::resp::session::transaction::Own;
use crate::resp::wire::encode::Value;
use crate::resp::wire::errors;
use crate::shown::word;
use crate::tcp_client::Io;

impl<S: Service, T: Io> Connection<'_, S, T> {
    /// Refuses a command because there is no memory for it. The transaction that it belongs to will not run. If it is
    /// EXEC or DISCARD, the transaction ends, as the client expects.
    pub(super) fn refuse_for_now(&mut self, words: &[Vec<u8>]) {
        match Builtin::named(&words[0]) {
            // MULTI needs no memory, and the commands that a library sends after it must not run outside a transaction.
            Some(Builtin::Multi) if self.may_begin_transaction() => {
                self.session.begin_transaction();
                return self.answer(&Value::OK);
            }
            Some(Builtin::Exec | Builtin::Discard) => drop(self.session.transaction.take()),
            _ => self.session.refuse(words),
        }
        self.answer(&busy());
    }

    /// Queues a command for EXEC, or answers why it cannot be part of a transaction.
    pub(super) fn take_into_transaction(
        &mut self,
        kind: Kind,
        words: Vec<Vec<u8>>,
        bytes: usize,
        request_permit: RequestPermit,
    ) {
        match kind {
            Kind::Builtin(Builtin::Select) => self.queue_select(words, bytes),
            Kind::Builtin(builtin) if builtin.is_only_answered() => {
                self.queue_answer(builtin, words, bytes);
            }
            Kind::Builtin(builtin) if builtin.may_run_after_calls(&words) => {
                if let Err(message) = builtin.check_arity(&words) {
                    return self.refuse_within_transaction(&Value::error(message));
                }
                self.queue_own(Own::Later(builtin, words), bytes);
            }
            Kind::Plugin(lookup) if lookup.is_known() => self.queue_call(lookup, words, bytes),
            Kind::Plugin(_) if is_for_no_transaction(&words[0]) => {
                let refusal = Value::error("Command not allowed inside a transaction");
                self.refuse_within_transaction(&refusal);
            }
            Kind::Builtin(_) => {
                let name = word(&words[0]).to_ascii_lowercase();
                self.refuse_within_transaction(&Value::error(format!(
                    "'{name}' cannot be part of a transaction; send it before MULTI or after EXEC"
                )));
            }
            Kind::Plugin(_) => {
                let Some(caller) = self.session.caller.clone() else {
                    return self.refuse_anonymous(&words);
                };
                self.session.refuse(&words);
                let shared = self.shared;
                let name = String::from_utf8_lossy(&words[0]).into_owned();
                let answer =
                    Box::pin(
                        async move { Value::Error(unknown_command(shared, &caller, &name).await) },
                    );
                self.in_flight = InFlight::Builtin {
                    answer,
                    request_permit,
                };
            }
        }
    }

    /// Answers a built-in command that has no effect, and queues the answer.
    fn queue_answer(&mut self, builtin: Builtin, words: Vec<Vec<u8>>, bytes: usize) {
        match builtin::answer(builtin, &mut self.invocation(), words) {
            Step::Now(error @ Value::Error(_)) => self.refuse_within_transaction(&error),
            Step::Now(answer) | Step::NotSet(answer) => {
                self.queue_own(Own::Answered(answer), bytes);
            }
            Step::Later(_) | Step::First(_) => {}
        }
    }

    /// The calls after it are for its database. It runs itself when they have run.
    fn queue_select(&mut self, words: Vec<Vec<u8>>, bytes: usize) {
        let checked = Builtin::Select.check_arity(&words).map_err(Value::error);
        match checked.and_then(|()| connection::database(&self.shared.service, &words[1])) {
            Ok(database) => {
                self.session.transaction.get_or_insert_default().database = database;
                self.queue_own(Own::Later(Builtin::Select, words), bytes);
            }
            Err(refusal) => {
                self.session.refuse(&words);
                self.answer(&refusal);
            }
        }
    }

    fn queue_own(&mut self, own: Own, bytes: usize) {
        let transaction = self.session.transaction.get_or_insert_default();
        let answer = transaction.add_own(own, bytes);
        self.answer(&answer);
    }

    fn queue_call(&mut self, lookup: Lookup, words: Vec<Vec<u8>>, bytes: usize) {
        let service = &self.shared.service;
        if let Some(redirection) = redirect_error(service, &self.session, Access::Write) {
            return self.refuse_within_transaction(&redirection);
        }
        if let Ok(command) = &lookup.command
            && let Err(reason) = command.spec.check_arity(words.len() - 1)
        {
            let refusal = Value::Error(errors::wrong_arity(&reason));
            return self.refuse_within_transaction(&refusal);
        }
        self.show(&lookup, &words);
        let transaction = self.session.transaction.get_or_insert_default();
        let answer = transaction.add(lookup.into_call(words), bytes);
        self.answer(&answer);
    }

    /// Answers a command with an error. None of the transaction will run.
    fn refuse_within_transaction(&mut self, refusal: &Value) {
        self.session.transaction.get_or_insert_default().fail();
        self.answer(refusal);
    }

    fn may_begin_transaction(&self) -> bool {
        let session = &self.session;
        session.transaction.is_none()
            && session.caller.is_some()
            && !session.is_confined()
            && session.may_run(Some(Builtin::Multi))
    }
}

/// Whether Redis too refuses a command in a transaction, although it has that command.
fn is_for_no_transaction(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"save") || name.eq_ignore_ascii_case(b"shutdown")
}
