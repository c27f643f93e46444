//! The functions that the gateway calls.

use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use hostd_gateway::{Answers, Caller, Check, Elsewhere};
use hostd_protocol::database::EVERY_DATABASE;
use hostd_protocol::{
    Access, Call, CallError, CommandDescription, EnrollRequest, Enrolled, Failure, FailureCode,
    Reply, Request, Response, Revision, SeenKey, Start, Subject, Watch, WatchItem,
};
use hostd_schema::{Dates, Schema};
use tokio::time::Instant;

use super::{Service, failure, patience};
use crate::access::permit_monitor;
use crate::audit::{self, Called};
use crate::config::Redirect;
use crate::health;
use crate::watch::Watching;

impl hostd_gateway::Service for Service {
    type Watching = Watching;

    async fn handle(&self, caller: &Caller, request: Request) -> Result<Response, CallError> {
        self.admit(&request).await?;
        let subject = audit::subject(&request);
        let called = Called::of_request(&request);
        let other = audit::other(&request);
        let answer = match (self.permitted(caller, &request).await, request) {
            (Ok(()), Request::Call(call)) => self.call(caller, call).await.map(Response::Reply),
            // Boxed because it is large, and thousands of calls are under way at once.
            (Ok(()), request) => Box::pin(self.answer(caller, request)).await,
            (Err(refused), _) => Err(refused.into()),
        };
        match (&subject, &answer) {
            // The request comes again, and its outcome is noted then.
            (_, Err(error)) if error.is_still_compiling() => {}
            (Some(what), _) => self.audit.note(caller, what, answer.as_ref().map(drop)),
            (None, Err(error)) if audit::is_refusal(error) => {
                let name = called.map(|called| called.name(&self.views.latest()));
                let what = name.as_deref().unwrap_or(other);
                self.audit.note(caller, what, Err(error));
            }
            _ => {}
        }
        answer
    }

    async fn enroll(&self, from: SocketAddr, request: EnrollRequest) -> Result<Enrolled, Failure> {
        let what = format!("certificate for node {}", request.node);
        let caller = Caller::new("join token".into(), from);
        let answer = self.desk.answer(request).await;
        let refused = answer.as_ref().err().cloned().map(CallError::from);
        self.audit
            .note(&caller, &what, refused.as_ref().map_or(Ok(()), Err));
        answer
    }

    fn closed(&self) -> Option<String> {
        self.doorkeeper.closed(self.views.latest().policy())
    }

    fn host_name(&self) -> Option<&str> {
        self.host_name.as_deref()
    }

    fn checks(&self) -> Vec<Check> {
        let mut checks = health::checks(&self.replica, &self.credentials);
        if let Err(closed) = self.refuse_while_unguarded() {
            checks.push(Check {
                name: "policy",
                problem: Some(closed.message().to_owned()),
            });
        }
        checks
    }

    async fn call_in_order(
        &self,
        caller: &Caller,
        calls: Vec<Call>,
        has_written: bool,
    ) -> Vec<Result<Reply, CallError>> {
        self.call_all(caller, calls, has_written).await
    }

    async fn transact(
        &self,
        caller: &Caller,
        seen: Vec<(u32, SeenKey)>,
        calls: Vec<Call>,
    ) -> Result<Option<Answers>, CallError> {
        self.run_together(caller, seen, calls).await
    }

    async fn see(
        &self,
        caller: &Caller,
        database: u32,
        keys: Vec<Vec<u8>>,
    ) -> Result<Vec<SeenKey>, CallError> {
        self.see_keys(caller, database, keys).await
    }

    async fn read_together(
        &self,
        caller: &Caller,
        calls: &[Call],
        bytes_max: usize,
        has_written: bool,
    ) -> Vec<Result<Reply, CallError>> {
        self.read_all(caller, calls, bytes_max, has_written).await
    }

    async fn read_in_steps(
        &self,
        caller: &Caller,
        first: Call,
        next: impl FnMut(Result<Reply, CallError>) -> Result<Option<Call>, CallError> + Send,
    ) -> Result<(), CallError> {
        self.read_steps(caller, first, next).await
    }

    fn may_monitor(&self, caller: &Caller) -> Result<(), CallError> {
        self.refuse_while_closed()?;
        let permitted = permit_monitor(self.views.latest().policy(), &caller.identity);
        let permitted = permitted.map_err(CallError::from);
        self.audit
            .note(caller, "monitor", permitted.as_ref().map(drop));
        permitted
    }

    fn may_still_monitor(&self, caller: &Caller) -> bool {
        permit_monitor(self.views.latest().policy(), &caller.identity).is_ok()
    }

    fn redis_plugin(&self) -> Option<&str> {
        self.redis_plugin.as_deref()
    }

    fn describe<T>(
        &self,
        command: &str,
        look: impl FnOnce(Option<(&str, &CommandDescription)>) -> T,
    ) -> T {
        let latest = self.views.latest();
        let described = |plugin| latest.catalogue().described(plugin, command);
        let chosen = self.redis_plugin.as_deref();
        let chosen = chosen.and_then(|plugin| described(Some(plugin)));
        look(chosen.or_else(|| described(None)))
    }

    fn schema(&self, plugin: &str) -> Option<Arc<Schema>> {
        self.views.latest().catalogue().schema(plugin).cloned()
    }

    async fn catch_up(&self, timeout_ms: u32) -> Result<(), CallError> {
        let deadline = Instant::now() + patience(timeout_ms);
        self.replica.read_barrier(deadline).await?;
        Ok(())
    }

    fn schema_dates(&self) -> Dates {
        self.views.latest().schema_dates()
    }

    fn can_wait(&self, plugin: &str, command: &str) -> bool {
        self.views
            .latest()
            .catalogue()
            .can_wait(Some(plugin), command)
    }

    fn database_count(&self) -> u32 {
        self.views.latest().catalogue().database_count()
    }

    fn elsewhere(&self, access: Access) -> Option<Elsewhere> {
        let redirect = self.redirect?;
        if access == Access::Read && self.open_reads {
            return None;
        }
        if self.replica.leadership().borrow().here {
            return None;
        }
        Some(match (self.replica.heard_leader(), redirect) {
            (None, _) => Elsewhere::Nowhere,
            (Some((_, address)), Redirect::Moved) => Elsewhere::Moved(address),
            (Some((_, address)), Redirect::Try) => Elsewhere::Try(address),
        })
    }

    async fn watch(&self, caller: &Caller, watch: Watch) -> Result<Watching, CallError> {
        self.until_open().await?;
        let watching = Watching::begin(&self.replica, caller, watch).await;
        if let Err(error) = &watching
            && audit::is_refusal(error)
        {
            self.audit.note(caller, "watch", Err(error));
        }
        watching
    }

    fn next_revision(&self) -> Revision {
        Revision::start_of(self.replica.applied_index() + 1)
    }

    fn changes(
        &self,
        subject: Subject,
        from: Revision,
    ) -> Result<BoxStream<'static, Result<WatchItem, CallError>>, CallError> {
        let watch = Watch {
            plugin: Some(EVERY_DATABASE.into()),
            subject,
            start: Start::From(from),
            progress_ms: 0,
        };
        Ok(self.replica.watch(watch)?.map_err(CallError::from).boxed())
    }

    fn unproved(&self) -> Option<Arc<str>> {
        self.doorkeeper.unproved(self.views.latest().policy())
    }

    fn has_users(&self) -> bool {
        !self.views.latest().policy().users.is_empty()
    }

    fn prove(&self, from: SocketAddr, name: Option<&str>, secret: &str) -> Option<Caller> {
        let policy = self.views.latest();
        let proved = self.doorkeeper.prove(policy.policy(), from, name, secret);
        if proved.is_none() {
            let reason = "no user has this name and password or token";
            self.note_refused(from, name.unwrap_or_default(), "authenticate", reason);
        }
        proved
    }

    fn note_stranger(&self, from: SocketAddr, what: &str) {
        let reason = "the request has neither a certificate nor a password or token";
        self.note_refused(from, "", what, reason);
    }

    fn note_refused(&self, from: SocketAddr, name: &str, what: &str, reason: &str) {
        let caller = Caller::new(name.into(), from);
        let refused = failure(FailureCode::Unauthenticated, reason);
        self.audit.note(&caller, what, Err(&refused));
    }

    fn revoked(&self, caller: &Caller) -> Option<String> {
        let refused = self.check_proof(caller).err()?;
        let reason = refused.message.clone();
        self.audit.note(caller, "connect", Err(&refused.into()));
        Some(reason)
    }

    fn is_still_proved(&self, caller: &Caller) -> bool {
        self.check_proof(caller).is_ok()
    }
}
