//! Runs a query: `join` and `fetch` read rows, `group` and `sort` collect them, `eval` computes values, and `output` encodes the result.
//! `sources` serves ownership checks.
//!
//! Its fuel follows from the rows alone, never from where a node has them.

mod eval;
mod fetch;
mod group;
mod join;
mod output;
mod row;
mod sort;
mod sources;

use std::cell::{Cell, OnceCell, RefCell};
use std::ops::Range;

use hostd_protocol::{Rejection, RejectionCode};
use hostd_store::{Fault, Layers, Writes};

use self::fetch::Fetcher;
use self::join::{Join, Window};
use self::row::{Env, find_field};
use self::sort::Sorter;
pub use self::sources::MadeCursor;
use crate::program::{Expr, Program};
use crate::queries::Query;
use crate::value::Value;

/// Fuel of reading one key, of beginning a range, of each key of a range, and of stepping over a removed one: as for a plugin's own
/// reads, and on top of the bytes.
const KEY_FUEL: usize = 300;
const SEEK_FUEL: usize = 600;
const STEP_FUEL: usize = 64;
const REMOVED_FUEL: usize = 16;
/// Fuel of an operator, of a comparison while sorting, and of a value of the result.
const VALUE_FUEL: usize = 12;

/// The memory that a query has without asking for it.
const UNRESERVED_BYTES: usize = 256 << 10;

/// What a query reads, and how much it may use.
pub struct State<'a> {
    /// The committed rows.
    pub layers: &'a Layers,
    /// What the running command has written.
    pub writes: &'a Writes,
    /// What the stored keys of the table with this prefix begin with.
    pub space_of: &'a dyn Fn(&[u8]) -> [u8; 5],
    /// Is told of each range that is read.
    pub on_read: Option<OnRead<'a>>,
    /// Is told what the cursor of a page shows, which takes fuel. It needs `reads_rows`.
    pub on_cursor: Option<&'a dyn Fn(MadeCursor)>,
    /// Whether each reference leads to a row. A command may break that until it ends.
    pub references_hold: bool,
    /// Whether values must come from rows, also where an index has them. Ownership checks see only rows.
    pub reads_rows: bool,
    /// Limit for the result together with the rows that are sorted or grouped.
    pub memory_bytes_max: usize,
    /// Is asked for so many more bytes within that limit, which the query keeps until it ends.
    pub reserve: &'a dyn Fn(usize) -> Result<(), Rejection>,
    /// The size after which a page ends early.
    pub page_bytes_max: usize,
}

type OnRead<'a> = &'a dyn Fn(Range<&[u8]>);

/// What a query changes.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    /// What is left.
    pub fuel: u64,
    /// Rows and index entries that were read.
    pub rows_read: u64,
}

/// Why a query has failed.
#[derive(Debug)]
pub enum Stop {
    /// Every node refuses it alike.
    Refused(Rejection),
    /// Its fuel is used up.
    OutOfFuel,
    /// This node could not read its state.
    Fault(Fault),
}

impl From<Fault> for Box<Stop> {
    fn from(fault: Fault) -> Self {
        Self::new(Stop::Fault(fault))
    }
}

/// The error is boxed, because each value of each row is returned in one of these.
type Ran<T> = Result<T, Box<Stop>>;

/// What the user of a row tells the loops that have found it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flow {
    Next,
    /// The presorted step has only later rows, which are not needed.
    Beyond,
    Stop,
}

type Visit<'v, 'q> = &'v mut dyn FnMut(&Env<'_, 'q>) -> Ran<Flow>;

/// One run of a query.
struct Run<'q> {
    query: &'q Query,
    program: &'q Program,
    state: &'q State<'q>,
    arguments: Vec<Value<'q>>,
    /// By slot.
    spaces: Vec<[u8; 5]>,
    /// By select: the sorted values of a subquery that is the same for all rows.
    known: Vec<OnceCell<Vec<Value<'static>>>>,
    /// By slot, once it has needed the row of an index entry.
    fetchers: Vec<OnceCell<RefCell<Fetcher<'q>>>>,
    fuel: Cell<u64>,
    rows_read: Cell<u64>,
    held_bytes: Cell<usize>,
    reserved_bytes: Cell<usize>,
}

impl Query {
    /// Returns its result. That and the record of its arguments are in the value encoding.
    pub fn run(
        &self,
        arguments: &[u8],
        state: &State<'_>,
        usage: &mut Usage,
    ) -> Result<Vec<u8>, Stop> {
        let program = &self.program;
        let mut run = Run {
            query: self,
            program,
            state,
            arguments: Vec::with_capacity(program.arguments.len()),
            spaces: program
                .slots
                .iter()
                .map(|slot| (state.space_of)(&slot.table.orders[0].prefix))
                .collect(),
            known: vec![OnceCell::new(); program.selects.len()],
            fetchers: program.slots.iter().map(|_| OnceCell::new()).collect(),
            fuel: usage.fuel.into(),
            rows_read: usage.rows_read.into(),
            held_bytes: 0.into(),
            reserved_bytes: UNRESERVED_BYTES.min(state.memory_bytes_max).into(),
        };
        let result = run.take_arguments(arguments).and_then(|()| run.result());
        *usage = Usage {
            fuel: run.fuel.get(),
            rows_read: run.rows_read.get(),
        };
        result.map_err(|stop| *stop)
    }
}

impl<'q> Run<'q> {
    fn take_arguments(&mut self, record: &'q [u8]) -> Ran<()> {
        self.spend(KEY_FUEL + VALUE_FUEL * (self.spaces.len() + self.known.len()))?;
        let hint = Cell::new(0);
        for field in &self.program.arguments {
            let (stored, steps) = find_field(record, field.tag, &hint);
            self.spend(VALUE_FUEL + steps)?;
            let malformed = || {
                self.fail(format!(
                    "has got an argument `{}` that is not of its type",
                    field.name
                ))
            };
            self.arguments
                .push(field.decode(stored).ok_or_else(malformed)?);
        }
        Ok(())
    }

    #[inline]
    fn spend(&self, fuel: usize) -> Ran<()> {
        let left = self.fuel.get().checked_sub(fuel as u64);
        self.fuel.set(left.unwrap_or(0));
        left.map(drop).ok_or_else(|| Box::new(Stop::OutOfFuel))
    }

    #[cold]
    fn refuse(&self, code: RejectionCode, problem: impl std::fmt::Display) -> Box<Stop> {
        Box::new(Stop::Refused(Rejection::new(
            code,
            format!("the query '{}' {problem}", self.query.name()),
        )))
    }

    /// For what would be a panic in the plugin's own code.
    #[cold]
    fn fail(&self, problem: impl std::fmt::Display) -> Box<Stop> {
        self.refuse(RejectionCode::Trapped, problem)
    }

    /// Checks that so many more bytes fit. Sizes are estimates that are the same on every node.
    #[inline]
    fn fits(&self, bytes: usize) -> Ran<()> {
        let needed = self.held_bytes.get() + bytes;
        if needed > self.reserved_bytes.get() {
            return self.reserve(needed);
        }
        Ok(())
    }

    #[cold]
    fn reserve(&self, needed: usize) -> Ran<()> {
        if needed > self.state.memory_bytes_max {
            let problem =
                "needs more memory than a plugin may have; ask for fewer rows, or sort by an index";
            return Err(self.refuse(RejectionCode::MemoryExceeded, problem));
        }
        let next = (needed + UNRESERVED_BYTES).min(self.state.memory_bytes_max);
        (self.state.reserve)(next - self.reserved_bytes.replace(next))
            .map_err(|rejection| Box::new(Stop::Refused(rejection)))
    }

    /// Counts memory until its owner calls [`Self::release`].
    fn hold(&self, bytes: usize) -> Ran<()> {
        self.fits(bytes)?;
        self.held_bytes.set(self.held_bytes.get() + bytes);
        Ok(())
    }

    fn release(&self, bytes: usize) {
        self.held_bytes.set(self.held_bytes.get() - bytes);
    }

    /// The value of `LIMIT` or `OFFSET`, if it has one.
    fn count(&self, expr: Option<&Expr>) -> Ran<Option<u64>> {
        let Some(expr) = expr else { return Ok(None) };
        match self.eval(expr, &Env::EMPTY)? {
            Value::Int(..0) => Err(self.refuse(
                RejectionCode::InvalidArgument,
                "has got a negative limit or offset",
            )),
            Value::Int(count) => Ok(Some(count.try_into().unwrap_or(u64::MAX))),
            _ => Ok(None),
        }
    }

    /// Visits the rows of a select in their order, but at most `wanted` of them.
    fn rows(&self, number: usize, env: &Env<'_, 'q>, wanted: u64, visit: Visit<'_, 'q>) -> Ran<()> {
        let select = &self.program.selects[number];
        let limit = self
            .count(select.limit.as_ref())?
            .unwrap_or(u64::MAX)
            .min(wanted);
        let offset = self.count(select.offset.as_ref())?.unwrap_or(0);
        if limit == 0 {
            return Ok(());
        }
        let (early, late) = self.joins(number);
        let mut finish = |env: &Env<'_, 'q>| late.run(env, visit);
        if early.plan.is_sorted && select.grouping.is_none() {
            let mut left = limit;
            early.skip.set(offset);
            return (early.run_gated(env, &mut |env| {
                if let Some(rest) = early.skip.get().checked_sub(1) {
                    early.skip.set(rest);
                    return Ok(Flow::Next);
                }
                left -= 1;
                let flow = finish(env)?;
                Ok(if left == 0 { Flow::Stop } else { flow })
            }))
            .map(drop);
        }
        if let Some(grouping) = &select.grouping
            && grouping.keys.is_empty()
            && offset == 0
        {
            // One group needs no sorting.
            return self.groups(grouping, &early, env, &mut finish);
        }
        let sorter = self.sorted(&early, env, offset.saturating_add(limit))?;
        sorter.visit(offset, env, &mut |env, _| finish(env))
    }

    /// The loops before the limit, and those after it.
    fn joins(&self, number: usize) -> (Join<'_, 'q>, Join<'_, 'q>) {
        let select = &self.program.selects[number];
        let given = select
            .optional
            .iter()
            .enumerate()
            .map(|(bit, it)| usize::from(!self.arguments[*it].is_null()) << bit);
        let plan = &self.query.plans[number][given.sum::<usize>()];
        let (early, late) = plan.steps.split_at(if self.state.references_hold {
            plan.late
        } else {
            plan.steps.len()
        });
        let join = |steps| Join {
            run: self,
            select,
            plan,
            steps,
            window: Window::default(),
            skip: 0.into(),
            may_read_totals: true,
        };
        (join(early), join(late))
    }

    /// Keeps the first `count` rows or groups.
    fn sorted<'j>(
        &'j self,
        join: &'j Join<'j, 'q>,
        env: &Env<'_, 'q>,
        count: u64,
    ) -> Ran<Sorter<'j, 'q>> {
        let mut sorter = Sorter::new(join, count);
        match &join.select.grouping {
            Some(grouping) => self.groups(grouping, join, env, &mut |env| sorter.add(env))?,
            None => drop(join.run_gated(env, &mut |env| sorter.add(env))?),
        }
        Ok(sorter)
    }
}
