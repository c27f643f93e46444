//! Finds out what each value of a query means, because SQLite has few types and no hook for operators.
//!
//! `walk` follows values through aliases, subqueries and common table expressions, whose names `scope` resolves. At each use of a
//! value, `times` refuses to take a time for a number, and `rewrite` keeps decimals, ordered enums and UUIDs exact.

mod meaning;
mod rewrite;
mod scope;
mod times;
mod walk;

use fallible_iterator::FallibleIterator as _;
use hostd_schema::{Schema, Type};
use sqlite3_parser::ast::{Cmd, Stmt};
use sqlite3_parser::lexer::Scanner;
use sqlite3_parser::lexer::sql::{Parser, TokenType, Tokenizer};

use self::meaning::Checked;
use self::rewrite::Rewriter;
use self::walk::Walk;
use super::exact::{Enums, Exact};
use super::table::Shared;
use crate::DataError;

/// Stack for the deepest expression that SQLite accepts, also in a build that is not optimised.
const STACK_BYTES: usize = 64 << 20;

#[derive(Default)]
pub(super) struct Analysis {
    /// The query to run instead.
    pub(super) rewritten: Option<String>,
    /// The exact types of the result's columns.
    pub(super) types: Vec<Option<Exact>>,
}

/// SQLite must have accepted the query, which limits the depth of its expressions. `width` is its number of columns.
pub(super) fn run(shared: &Shared, width: usize) -> Result<Analysis, DataError> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
        let ended = thread
            .spawn_scoped(scope, || analyse(shared, width))?
            .join();
        ended
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            .map_err(DataError::invalid)
    })
}

fn analyse(shared: &Shared, width: usize) -> Checked<Analysis> {
    let rewriter = Rewriter {
        shared,
        enums: Enums::of(&shared.source),
    };
    let (mut walk, mut analysis) = (Walk::new(&rewriter), Analysis::default());
    let mut text = shared.query.text();
    while let Some(changed) = with_offset(&text) {
        text = changed;
    }
    if let Ok(Some(original)) = Parser::new(text.as_bytes()).next() {
        let mut command = original.clone();
        match &mut command {
            Cmd::Stmt(Stmt::Select(select)) => {
                let columns = walk.select(select, None, Vec::new())?;
                analysis.types = columns.iter().map(|it| it.meaning.exact()).collect();
                if columns.len() != width {
                    walk.lose("`*`; name the columns".into());
                }
            }
            Cmd::Explain(Stmt::Select(select)) | Cmd::ExplainQueryPlan(Stmt::Select(select)) => {
                walk.select(select, None, Vec::new())?;
            }
            _ => {}
        }
        analysis.rewritten = (command != original).then(|| command.to_string());
    } else {
        rewriter.warn("this query cannot be checked for times that are used as numbers");
        walk.lose("this syntax; write the query more simply".into());
    }
    match (survey(&rewriter), walk.lost) {
        (true, Some(lost)) => Err(format!(
            "hostctl cannot follow decimals, ordered enums and UUIDs through {lost}"
        )),
        _ => Ok(analysis),
    }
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

/// Returns whether the query may have values of exact types, and warns of those that it takes out of JSON.
fn survey(rewriter: &Rewriter<'_>) -> bool {
    let Shared { query, source, .. } = rewriter.shared;
    let (text, converts) = (query.text().to_ascii_lowercase(), query.calls("decimal"));
    let opens_json = ["->", "_extract", "_each", "_tree"]
        .iter()
        .any(|it| text.contains(it));
    let makes_json = ["_array(", "_object("].iter().any(|it| text.contains(it));
    let (reads_all, mut is_exact) = (query.has_star() || query.has(&["natural"]), converts);
    for table in source
        .all_tables()
        .iter()
        .filter(|it| text.contains(&it.name))
    {
        for column in &table.columns {
            let is_named = query.has(&[&column.name]);
            is_exact |= (is_named || reads_all) && rewriter.enums.exact(&column.ty).is_some();
            if is_named
                && opens_json
                && !converts
                && (column.is_json() || makes_json)
                && contains(&table.schema, &column.ty, |it| {
                    matches!(it, Type::Decimal(_))
                })
            {
                rewriter.warn(&format!(
                    "the decimals of {} are text inside JSON; write decimal(x ->> 'name') to compare or compute exactly",
                    column.name
                ));
            }
            if is_named
                && opens_json
                && column.is_json()
                && contains(&table.schema, &column.ty, Type::is_ordered_enum)
            {
                rewriter.warn(&format!(
                    "the ordered enums of {} are text inside JSON, so they compare and sort by name",
                    column.name
                ));
            }
        }
    }
    is_exact
}

fn contains(schema: &Schema, ty: &Type, is_wanted: fn(&Type) -> bool) -> bool {
    let (mut open, mut seen) = (vec![ty], Vec::new());
    while let Some(ty) = open.pop().map(|it| schema.resolve(it)) {
        if !seen.contains(&ty) {
            seen.push(ty);
            open.extend(ty.children());
        }
    }
    seen.into_iter().any(is_wanted)
}
