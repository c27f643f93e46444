//! The type checker. It derives the type of each expression from the schema, and writes the query that SQLite runs.
//!
//! SQLite converts any value to whatever an operator needs, and has no hook for operators. So the checker has a rule for each operator,
//! function and cast, and refuses all that has none. A rule gets typed operands, and returns typed SQL.
//!
//! | file | its job |
//! |---|---|
//! | `value` | an expression with its type, and its use as a number, as text or as a condition |
//! | `unify` | the common type of values that are compared, or of which one is chosen |
//! | `operators`, `signatures`, `cast` | the rules for operators, functions and `CAST` |
//! | `shape`, `fields` | the types of fields, also inside JSON |
//! | `select` | walks the query, resolves its names, and applies the rules |

mod cast;
mod fields;
mod operators;
mod select;
mod shape;
mod signatures;
mod unify;
mod value;

use fallible_iterator::FallibleIterator as _;
use hostd_protocol::text::shortened;
use hostd_schema::Cell;
use rusqlite::types::ValueRef;
use sqlite3_parser::Bump;
use sqlite3_parser::ast::{Cmd, Stmt};
use sqlite3_parser::lexer::Scanner;
use sqlite3_parser::lexer::sql::{Parser, TokenType, Tokenizer};

use self::select::Checker;
use self::value::Ty;
use super::Checked;
use super::table::Shared;
use super::values::{self, Kind};
use crate::DataError;

/// Stack for the deepest expression that SQLite accepts, also in a build that is not optimised.
const STACK_BYTES: usize = 64 << 20;

pub(super) struct Analysis {
    /// The query to run.
    pub(super) sql: String,
    pub(super) columns: Vec<Output>,
}

/// How a column of the result is printed.
pub(super) struct Output {
    ty: Ty,
    /// The type of the field, if the column is one.
    declared: Option<Kind>,
}

impl Output {
    pub(super) fn cell<'a>(&self, value: ValueRef<'a>) -> Cell<'a> {
        let kind = match self.ty {
            Ty::Decimal(_) | Ty::Ranked => {
                return values::decode(value, self.ty.scale())
                    .unwrap_or_else(|| values::from_sql(value, None));
            }
            Ty::Timestamp => Some(Kind::Timestamp),
            Ty::Blob => Some(Kind::Blob),
            Ty::Boolean | Ty::Json => self.declared,
            _ => None,
        };
        values::from_sql(value, kind)
    }
}

/// SQLite must have accepted the query, which limits the depth of its expressions. `declared` has an item for each of its columns.
pub(super) fn run(shared: &Shared, declared: &[Option<Kind>]) -> Result<Analysis, DataError> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
        let ended = thread
            .spawn_scoped(scope, || analyse(shared, declared))?
            .join();
        ended
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            .map_err(|message| DataError::invalid(shortened(&message, 1000)))
    })
}

fn analyse(shared: &Shared, declared: &[Option<Kind>]) -> Checked<Analysis> {
    let mut text = shared.query.text();
    while let Some(changed) = with_offset(&text) {
        text = changed;
    }
    let arena = Bump::new();
    let (prefix, select) = match Parser::new(&arena, text.as_bytes()).next() {
        Ok(Some(Cmd::Stmt(Stmt::Select(select)))) => ("", select),
        Ok(Some(Cmd::Explain(Stmt::Select(select)))) => ("EXPLAIN ", select),
        Ok(Some(Cmd::ExplainQueryPlan(Stmt::Select(select)))) => ("EXPLAIN QUERY PLAN ", select),
        _ => {
            return Err(
                "hostctl cannot check the types in this syntax; write the query more simply".into(),
            );
        }
    };
    let rows = Checker::new(shared).select(select, None, &[])?;
    let mut types: Vec<_> = rows.columns.iter().map(|it| it.value.ty).collect();
    if !prefix.is_empty() {
        types = vec![Ty::Any; declared.len()];
    }
    if types.len() != declared.len() {
        return Err("hostctl cannot tell the columns of `*` here; name them".into());
    }
    Ok(Analysis {
        sql: format!("{prefix}{}", rows.sql),
        columns: types
            .into_iter()
            .zip(declared)
            .map(|(ty, &declared)| Output { ty, declared })
            .collect(),
    })
}

/// The query with one `LIMIT skipped, count` written with `OFFSET`, if it has any. The parser exchanges these two numbers.
fn with_offset(query: &str) -> Option<String> {
    use TokenType::{TK_COMMA, TK_LIMIT, TK_LP, TK_RP, TK_SEMI};
    // Within each pair of parentheses: where `LIMIT` ends, and where its comma is.
    let (mut open, mut last) = (vec![(None, None)], 0);
    let mut scanner = Scanner::new(Tokenizer::new());
    loop {
        let (start, token, end) = scanner.scan(query.as_bytes()).ok()?;
        match token.map(|it| it.1) {
            Some(TK_LP) => open.push((None, None)),
            Some(TK_LIMIT) => *open.last_mut()? = (Some(end), None),
            Some(TK_COMMA) => open.last_mut()?.1 = Some(start),
            // A query may begin with a semicolon.
            Some(TK_SEMI) if open == [(None, None)] => {}
            Some(TK_RP | TK_SEMI) | None => {
                if let (Some(limit), Some(comma)) = open.pop()? {
                    let (skipped, count) = (&query[limit..comma], &query[comma + 1..last]);
                    return Some(format!(
                        "{} {count} OFFSET {skipped}{}",
                        &query[..limit],
                        &query[last..]
                    ));
                }
            }
            Some(_) => {}
        }
        last = end;
    }
}
