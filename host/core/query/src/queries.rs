//! Reads the queries in a plugin's schema, and takes each through parser, checker and planner.

use std::collections::BTreeSet;

use hostd_protocol::text::shortened;
use hostd_schema::Schema;

use crate::check::{Tables, check};
use crate::declaration::{Declaration, Document, Returns};
use crate::plan::{Plan, plans};
use crate::problem::{Budget, Place, Problem, QueryProblem, alternatives};
use crate::program::Program;
use crate::syntax::parse;

/// The version of the language, the plans and the fuel. A schema names it, so that a later hostd keeps the plugin's plans.
pub const PLANNER: u32 = 1;

const QUERIES_MAX: usize = 1024;
const PROBLEMS_MAX: usize = 20;

/// The queries of a plugin.
#[derive(Debug, Default)]
pub struct Queries(Vec<Query>);

/// A query that is checked and planned.
#[derive(Debug)]
pub struct Query {
    name: String,
    /// The hash of its name, by which the plugin runs it.
    id: u32,
    pub(crate) sql: String,
    pub(crate) returns: Returns,
    pub(crate) program: Program,
    /// For each select, the plan for each combination of its optional filters: bit n is set if filter n is given.
    pub(crate) plans: Vec<Vec<Plan>>,
}

impl Queries {
    /// Those in a plugin's export `schema`, from which this valid schema is made.
    pub fn new(exported: &str, schema: &Schema) -> Result<Self, Box<QueryProblem>> {
        let general = |message| {
            Box::new(QueryProblem {
                query: String::new(),
                sql: String::new(),
                place: 0..0,
                message,
                further: Vec::new(),
            })
        };
        let Document { planner, queries } = serde_json::from_str(exported)
            .map_err(|error| general(format!("the queries are malformed: {error}")))?;
        if !queries.is_empty() && planner != PLANNER {
            return Err(general(format!(
                "the queries are for the planner {planner}, and this hostd has {PLANNER}; build the plugin with its SDK"
            )));
        }
        if queries.len() > QUERIES_MAX {
            return Err(general(format!("a plugin can have {QUERIES_MAX} queries")));
        }
        let types: Vec<_> = queries
            .iter()
            .map(|it| (&*it.name, &it.arguments, &it.row))
            .collect();
        schema.validate_queries(&types).map_err(general)?;
        let (mut tables, mut budget, mut ids) =
            (Tables::new(schema), Budget::new(), BTreeSet::new());
        let (mut all, mut problems) = (Vec::new(), Vec::new());
        let mut left = queries.into_iter();
        while let Some(declaration) = left.next() {
            let id = hostd_schema::encoding::hash(&declaration.name);
            let prepared = if ids.insert(id) {
                prepare(&declaration, &mut tables, &mut budget)
            } else {
                Place::default()
                    .fail("another query has this name, or one with the same hash; rename one")
            };
            let Declaration {
                name, sql, returns, ..
            } = declaration;
            match prepared {
                Ok((program, plans)) => all.push(Query {
                    name,
                    id,
                    sql,
                    returns,
                    program,
                    plans,
                }),
                Err(Problem { at, message }) => {
                    let mut message = shortened(&message, 1000).into_owned();
                    let is_last = budget.is_spent() || problems.len() + 1 == PROBLEMS_MAX;
                    if is_last && left.len() > 0 {
                        message.push_str(". The queries after this one are not checked yet");
                    }
                    problems.push(QueryProblem {
                        query: name,
                        sql,
                        place: at.start..at.end,
                        message,
                        further: Vec::new(),
                    });
                    if is_last {
                        break;
                    }
                }
            }
        }
        let mut problems = problems.into_iter();
        match problems.next() {
            None => Ok(Self(all)),
            Some(first) => Err(Box::new(QueryProblem {
                further: problems.collect(),
                ..first
            })),
        }
    }

    /// All, in their declared order.
    pub fn all(&self) -> &[Query] {
        &self.0
    }

    /// The one whose name has this hash.
    pub fn by_id(&self, id: u32) -> Option<&Query> {
        self.0.iter().find(|query| query.id == id)
    }
}

impl Query {
    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }
}

fn prepare(
    declaration: &Declaration,
    tables: &mut Tables<'_>,
    budget: &mut Budget,
) -> Result<(Program, Vec<Vec<Plan>>), Problem> {
    let tree = parse(&declaration.sql)?;
    let program = check(declaration, &tree, tables, budget)?;
    let read = || program.slots.iter().map(|slot| &*slot.table.name);
    if let Some(name) = declaration
        .scans
        .iter()
        .find(|name| read().all(|it| it != *name))
    {
        return tree.at.fail(format!(
            "`scans` has the table `{name}`, which it does not read; {}",
            alternatives(name, read())
        ));
    }
    let plans = plans(&program, &declaration.scans, budget)?;
    Ok((program, plans))
}
