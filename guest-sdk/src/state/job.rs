//! Work in steps. A job is a row with its state, and a timer for its next step.
//!
//! The host removes a timer before its handler runs, and drops all writes of a handler that fails. A failed timer has
//! no time. So a row whose timer is not due at any time is a job that has failed.
//!
//! The timer's id is the row's key and a random token, which is also in the row. So no id is reserved: a timer of the
//! plugin is never taken for a step, also if a client chooses its id.

use core::borrow::Borrow;
use core::fmt;
use core::marker::PhantomData;
use core::time::Duration;

use super::borrowed::stored;
use super::{
    EncodeKey, EncodeValue, KeyRange, State, StateKey, StateValue, Tag, collection_key, unreadable,
};
use crate::{Access, Context, Random, ReadOnly, ReadWrite, Rejection, Result, Time, Timer, View};

/// Length of the token. A job's row has the token, then the state.
const TOKEN_BYTES: usize = 16;

/// The time of a job's timer while its step runs, so that the step sees its job as running. If the timer has changed
/// afterwards, the step has started or cancelled its own job. It is not the last time, at which long delays end.
const STEPPING: Time = Time::from_nanos(u64::MAX - 1);

/// The jobs of one method with [`#[step]`](macro@crate::step), with keys of type `K` and states of type `S`. The macro
/// makes a constant of it: `Self::PURGE` for `fn purge`.
pub struct JobKind<K, S> {
    name: &'static str,
    types: PhantomData<fn() -> (K, S)>,
}

impl<K, S> Clone for JobKind<K, S> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<K, S> Copy for JobKind<K, S> {}

impl<K, S> fmt::Debug for JobKind<K, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JobKind({})", self.name)
    }
}

impl<K: StateKey, S: StateValue> JobKind<K, S> {
    #[doc(hidden)]
    pub const fn new(name: &'static str) -> Self {
        Self {
            name,
            types: PhantomData,
        }
    }

    fn prefix(self) -> Vec<u8> {
        collection_key(Tag::Job, self.name.as_bytes())
    }

    fn job<'ctx, A: Access>(self, key: &(impl EncodeKey + ?Sized)) -> Job<'ctx, S, A> {
        let mut row = self.prefix();
        key.encode_key(&mut row);
        Job::at(row)
    }

    /// The key of the job in this row.
    fn key(self, row: &[u8]) -> K {
        let mut input = &row[self.prefix().len()..];
        let key = K::decode_key(&mut input).filter(|_| input.is_empty());
        key.unwrap_or_else(|| unreadable("job with such a key", row))
    }
}

/// Whether a job runs, and how far it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobStatus<S> {
    /// It was never started, is done, or was cancelled.
    Idle,
    /// Its next step gets this state.
    Running(S),
    /// The step that got this state had no effect: it returned an error, panicked or exceeded a limit such as fuel. The
    /// reason is in `hostctl timer list`. The job stays so until it is started again, cancelled or retried. An upgrade or a
    /// rollback retries it.
    Failed(S),
}

/// Work that is done in steps, from [`Context::job`] or [`View::job`]. See [`#[step]`](macro@crate::step).
pub struct Job<'ctx, S, A = ReadWrite> {
    row: Vec<u8>,
    state: State<'ctx, A>,
    types: PhantomData<fn() -> S>,
}

impl<S, A> fmt::Debug for Job<'_, S, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Job({})", self.row.escape_ascii())
    }
}

impl<'ctx, S: StateValue, A: Access> Job<'ctx, S, A> {
    fn at(row: Vec<u8>) -> Self {
        Self {
            row,
            state: State::new(),
            types: PhantomData,
        }
    }

    /// The token and the encoded state, unless the job is idle.
    fn stored(&self) -> Option<(Vec<u8>, Vec<u8>)> {
        let mut token = self.state.get(&self.row)?;
        if token.len() < TOKEN_BYTES {
            unreadable("job", &self.row);
        }
        let state = token.split_off(TOKEN_BYTES);
        Some((token, state))
    }

    fn timer(&self, token: &[u8]) -> Timer<'ctx, Vec<u8>, A> {
        Timer::new([&self.row, token].concat())
    }

    fn decode(&self, state: Vec<u8>) -> S {
        S::from_stored(state).unwrap_or_else(|| unreadable("job with such a state", &self.row))
    }

    /// Whether it will run another step.
    pub fn is_running(&self) -> bool {
        let stored = self.stored();
        stored.is_some_and(|(token, _)| self.timer(&token).due().is_some())
    }

    /// Whether it is idle, runs or has failed, with its state.
    pub fn status(&self) -> JobStatus<S> {
        let Some((token, state)) = self.stored() else {
            return JobStatus::Idle;
        };
        match self.timer(&token).due() {
            Some(_) => JobStatus::Running(self.decode(state)),
            None => JobStatus::Failed(self.decode(state)),
        }
    }
}

impl<S: StateValue> Job<'_, S, ReadWrite> {
    /// Starts the job. Its first step gets `state`, and runs after this command. A job that has failed continues with
    /// this state. To replace the state of a running job, cancel it first: otherwise the command fails.
    ///
    /// A step can start or cancel its own job. That replaces what it returns.
    pub fn start<Q: EncodeValue + ?Sized>(&self, state: &Q)
    where
        S: Borrow<Q>,
    {
        self.start_at(Time::EPOCH, state);
    }

    /// As [`Job::start`], but the first step runs when this much time has passed since this command.
    pub fn start_after<Q: EncodeValue + ?Sized>(&self, delay: Duration, state: &Q)
    where
        S: Borrow<Q>,
    {
        self.start_at(Time::now() + delay, state);
    }

    /// As [`Job::start`], but the first step runs at this time, or after this command if the time has passed. Until then
    /// the job counts as running, and starting it again replaces the time. Further steps follow without delay.
    pub fn start_at<Q: EncodeValue + ?Sized>(&self, time: Time, state: &Q)
    where
        S: Borrow<Q>,
    {
        let token = match self.stored() {
            Some((token, _)) => token,
            None => Random::new().bytes(TOKEN_BYTES),
        };
        self.state
            .put(&self.row, [&*token, &*stored::<S, Q>(state)].concat());
        self.timer(&token).set(time);
    }

    /// Makes the job idle, and returns whether it was running or had failed. What its steps have done stays.
    pub fn cancel(&self) -> bool {
        let Some((token, _)) = self.stored() else {
            return false;
        };
        self.timer(&token).cancel();
        self.state.delete(&self.row);
        true
    }
}

impl View {
    /// The job of this kind with this key, to read its status. The key is `&()` if the step takes none.
    pub fn job<K, S, Q>(&self, kind: JobKind<K, S>, key: &Q) -> Job<'_, S, ReadOnly>
    where
        K: StateKey + Borrow<Q>,
        S: StateValue,
        Q: EncodeKey + ?Sized,
    {
        kind.job(key)
    }

    /// The keys of all jobs of this kind that run or have failed, in order.
    pub fn jobs<K: StateKey, S: StateValue>(&self, kind: JobKind<K, S>) -> impl Iterator<Item = K> {
        let range = KeyRange::prefix(kind.prefix()).keys_only();
        let mut scan = self.state().scan(range);
        core::iter::from_fn(move || Some(kind.key(scan.next_pair()?.0)))
    }
}

impl Context {
    /// The job of this kind with this key, to start or cancel it. The key is `&()` if the step takes none.
    pub fn job<K, S, Q>(&self, kind: JobKind<K, S>, key: &Q) -> Job<'_, S>
    where
        K: StateKey + Borrow<Q>,
        S: StateValue,
        Q: EncodeKey + ?Sized,
    {
        kind.job(key)
    }
}

/// The return types of a method with `#[step]`.
#[diagnostic::on_unimplemented(
    message = "a method with #[step] cannot return `{Self}`",
    note = "return `Option<{S}>`, or a `Result` of it: the state for the next step, or `None` when the job is done"
)]
pub trait Stepped<S> {
    /// Its outcome.
    fn into_outcome(self) -> Result<Option<S>>;
}

impl<S> Stepped<S> for Option<S> {
    fn into_outcome(self) -> Result<Option<S>> {
        Ok(self)
    }
}

impl<S, E: Into<Rejection>> Stepped<S> for Result<Option<S>, E> {
    fn into_outcome(self) -> Result<Option<S>> {
        self.map_err(Into::into)
    }
}

/// A job whose timer is due.
#[derive(Debug)]
pub struct DueJob<'id> {
    row: &'id [u8],
    token: &'id [u8],
    state: Vec<u8>,
}

impl<'id> DueJob<'id> {
    /// The job that a timer belongs to; `None` for the plugin's own timers.
    pub fn find(id: &'id [u8]) -> Option<Self> {
        let (row, token) = id.split_at(id.len().checked_sub(TOKEN_BYTES)?);
        if row.first() != Some(&(Tag::Job as u8)) {
            return None;
        }
        let stored = State::<ReadOnly>::new().get(row)?;
        let state = stored.strip_prefix(token)?.to_vec();
        Some(Self { row, token, state })
    }

    /// Whether it is of this kind.
    pub fn is<K: StateKey, S: StateValue>(&self, kind: JobKind<K, S>) -> bool {
        self.row.starts_with(&kind.prefix())
    }

    /// Runs its step, and plans the next one.
    pub fn run<K: StateKey, S: StateValue, R: Stepped<S>>(
        self,
        kind: JobKind<K, S>,
        step: impl FnOnce(K, S) -> R,
    ) -> Result<()> {
        let job = Job::<S>::at(self.row.to_vec());
        let timer = job.timer(self.token);
        timer.set(STEPPING);
        let next = step(kind.key(self.row), job.decode(self.state)).into_outcome()?;
        if timer.due() != Some(STEPPING) {
            return Ok(());
        }
        match next {
            Some(next) => job.start::<S>(&next),
            None => _ = job.cancel(),
        }
        Ok(())
    }

    /// The rejection for a job whose method this version of the plugin does not have.
    #[cold]
    pub fn unknown(&self) -> Rejection {
        let name = String::decode_key(&mut &self.row[1..]).unwrap_or_default();
        let message = format!("a job '{name}' is due, and no method with #[step] has this name");
        Rejection::new("unknown_job", message)
    }
}
