//! Resolves the names of a query, and checks its types. This file has the clauses of a `SELECT`.

mod expression;
mod functions;
mod output;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hostd_schema::{Schema, Type};

use self::expression::Typed;
use self::output::Target;
use crate::declaration::{CURSOR_ARGUMENT, Declaration, Returns};
use crate::problem::{Budget, NODE_STEPS, Place, Problem, alternatives};
use crate::program::{
    Aggregate, Column, Comparison, Condition, Expr, Function, Grouping, Output, Program, Select,
    Slot, Slots, Term,
};
use crate::syntax::{self, Form, Item, Name};
use crate::table::{Field, Table};
use crate::value::{Kind, Value};

/// The most tables of one `FROM`.
const JOINED_MAX: usize = 8;

/// Each optional filter doubles the plans of its select. Further ones are ordinary conditions.
const OPTIONAL_MAX: usize = 8;

type Checked<T> = Result<T, Problem>;

/// The tables of a schema, each prepared when the first query names it.
pub(crate) struct Tables<'a> {
    schema: &'a Schema,
    prepared: BTreeMap<usize, Arc<Table>>,
}

impl<'a> Tables<'a> {
    pub(crate) fn new(schema: &'a Schema) -> Self {
        Self {
            schema,
            prepared: BTreeMap::new(),
        }
    }

    fn named(&mut self, name: &Name) -> Checked<Arc<Table>> {
        let (schema, names) = (
            self.schema,
            self.schema.tables.iter().map(|table| &*table.name),
        );
        let Some(number) = name.find(names.clone()) else {
            return name.at.fail(format!(
                "the plugin has no table `{}`; {}",
                name.text,
                alternatives(&name.text, names)
            ));
        };
        let table = self
            .prepared
            .entry(number)
            .or_insert_with(|| Arc::new(Table::new(schema, &schema.tables[number])));
        Ok(Arc::clone(table))
    }
}

struct Checker<'a, 's> {
    schema: &'s Schema,
    sql: &'a str,
    tables: &'a mut Tables<'s>,
    budget: &'a mut Budget,
    program: Program,
    used_arguments: BTreeSet<usize>,
    /// The selects around the current expression, the innermost last.
    scopes: Vec<Scope>,
    depth: usize,
}

#[derive(Default)]
struct Scope {
    from: Vec<usize>,
    /// The columns that its conditions require to have a value.
    present: BTreeSet<Column>,
    has_group_by: bool,
    /// The slots that have a required field in `GROUP BY`, so that a group's rows all have their row, or none has.
    grouped: BTreeSet<usize>,
    /// `None` in the clauses that can have no aggregates.
    aggregates: Option<Vec<Aggregate>>,
    outer: BTreeSet<Column>,
    /// The names that `AS` gives to its items.
    aliases: Vec<String>,
}

/// What the rows of a select are for.
#[derive(Clone, Copy)]
enum Purpose<'t> {
    Exists,
    /// One column of all rows, for `IN`.
    Set,
    /// One column of the only row.
    Operand,
    Result(Target<'t>, Returns),
}

/// A select that was added to the program.
struct Added {
    number: usize,
    /// Its only column, unless it is a result.
    column: Option<Typed>,
    /// Whether it has exactly one row, whatever the data are.
    has_one_row: bool,
}

pub(crate) fn check(
    declaration: &Declaration,
    tree: &syntax::Select,
    tables: &mut Tables<'_>,
    budget: &mut Budget,
) -> Checked<Program> {
    let schema = tables.schema;
    let mut arguments = Vec::new();
    match schema.resolve(&declaration.arguments) {
        Type::Record(fields) => {
            for field in fields {
                budget.spend(output::size(schema, &field.ty), tree.at)?;
                arguments.push(Field::new(schema, field));
            }
        }
        Type::Unit => {}
        _ => return tree.at.fail("its arguments must be a record"),
    }
    let mut used_arguments = BTreeSet::new();
    if declaration.returns == Returns::Page {
        let is_cursor =
            |it: &Field| it.name == CURSOR_ARGUMENT && it.kind == Kind::Text && it.is_optional;
        let Some(cursor) = arguments.iter().position(is_cursor) else {
            return tree.at.fail(format!(
                "a paged query needs the argument `{CURSOR_ARGUMENT}`, an optional cursor"
            ));
        };
        used_arguments.insert(cursor);
        match (&tree.limit, &tree.offset) {
            (None, _) => {
                return tree
                    .at
                    .fail("a paged query needs LIMIT, which is the size of a page");
            }
            (_, Some(offset)) => {
                return offset
                    .at
                    .fail("a paged query goes on from its cursor; remove OFFSET");
            }
            _ => {}
        }
    }
    let mut checker = Checker {
        schema,
        sql: &declaration.sql,
        tables,
        budget,
        program: Program {
            arguments,
            ..Program::default()
        },
        used_arguments,
        scopes: Vec::new(),
        depth: 0,
    };
    checker.select(
        tree,
        Purpose::Result(Target::row(&declaration.row), declaration.returns),
    )?;
    // A filter that was forgotten would return the rows of everybody.
    let mut arguments = checker.program.arguments.iter().enumerate();
    if let Some((_, Field { name, .. })) =
        arguments.find(|(number, _)| !checker.used_arguments.contains(number))
    {
        return tree.at.fail(format!(
            "it does not use its argument `{name}`; write `:{name}`, or remove the argument"
        ));
    }
    Ok(checker.program)
}

impl Checker<'_, '_> {
    fn scope(&mut self) -> &mut Scope {
        self.scopes
            .last_mut()
            .expect("each expression is inside a select")
    }

    fn select(&mut self, tree: &syntax::Select, purpose: Purpose<'_>) -> Checked<Added> {
        let mut select = Select {
            at: tree.at,
            ..Select::default()
        };
        if let Some(limit) = &tree.limit {
            let typed = self.count(limit)?;
            // In SQL, an absent limit is none.
            if typed.is_nullable {
                return limit.at.fail(
                    "this limit can be absent; give it a default, as in coalesce(:size, 20)",
                );
            }
            select.limit = Some(typed.expr);
        }
        if let Some(offset) = &tree.offset {
            select.offset = Some(self.count(offset)?.expr);
        }
        select.stops_early = tree.limit.is_some() || matches!(purpose, Purpose::Exists);
        self.scopes.push(Scope {
            has_group_by: !tree.group_by.is_empty(),
            aliases: (tree.items.iter())
                .filter_map(|item| match item {
                    Item::One(_, Some(alias)) => Some(alias.text.clone()),
                    _ => None,
                })
                .collect(),
            ..Scope::default()
        });
        for source in &tree.from {
            let slot = self.source(source)?;
            select.from.push(slot);
            if let Some(on) = &source.on {
                self.conditions(on, source.is_left.then_some(slot), None, &mut select)?;
            }
        }
        if let Some(filter) = &tree.filter {
            self.conditions(filter, None, None, &mut select)?;
        }
        let mut keys = Vec::new();
        for key in &tree.group_by {
            let is_column = matches!(&key.form, Form::Column(None, name) if !self.candidates(&select.from, &name.text).is_empty());
            let named = if is_column {
                key
            } else {
                self.selected(tree, key)?
            };
            let typed = self.varying(named, tree, purpose)?;
            if let Expr::Column(column) = typed.expr
                && !self.program.field(column).is_optional
            {
                self.scope().grouped.insert(column.slot);
            }
            keys.push((typed, named.at));
        }

        self.scope().aggregates = Some(Vec::new());
        let mut column = None;
        select.output = match purpose {
            Purpose::Result(target, _) => self.output(tree, target)?,
            Purpose::Exists => {
                // An aggregate among them makes a row of no rows.
                for item in &tree.items {
                    if let Item::One(expr, _) = item {
                        self.expression(expr, None)?;
                    }
                }
                Output::Nothing
            }
            Purpose::Set | Purpose::Operand => {
                let [Item::One(expr, _)] = &tree.items[..] else {
                    return tree.items[0]
                        .at()
                        .fail("this subquery must select exactly one column");
                };
                Output::Operand(column.insert(self.expression(expr, None)?).expr.clone())
            }
        };
        let having = tree
            .having
            .as_ref()
            .map(|it| self.condition(it))
            .transpose()?;
        let is_paged = matches!(purpose, Purpose::Result(_, Returns::Page));
        for term in &tree.order_by {
            let named = self.selected(tree, &term.expr)?;
            let typed = self.varying(named, tree, purpose)?;
            let has_greatest_nulls =
                typed.is_nullable && term.nulls_first == Some(term.is_descending);
            select.order.push(Term {
                has_greatest_nulls,
                ..self.term((typed, named.at), term.is_descending, is_paged)?
            });
        }

        let aggregates = self.scope().aggregates.take().unwrap_or_default();
        let is_grouped = !keys.is_empty() || !aggregates.is_empty() || having.is_some();
        let yields_a_row = if is_grouped {
            keys.is_empty() && having.is_none()
        } else {
            tree.from.is_empty() && tree.filter.is_none()
        };
        if is_grouped {
            let expressions = keys.iter().map(|(key, _)| key.expr.clone()).collect();
            select.grouping = Some(Grouping {
                extreme: self
                    .extreme(&aggregates)
                    .filter(|_| keys.is_empty() && select.from.len() == 1),
                keys: expressions,
                aggregates,
                having,
            });
            self.check_grouped(&select)?;
        }
        if is_grouped || is_paged || !select.order.is_empty() {
            self.break_ties(&mut select, keys, is_paged)?;
        }
        select.outer = std::mem::take(&mut self.scope().outer);
        self.scopes.pop();
        self.program.selects.push(select);
        let has_one_row = yields_a_row && tree.limit.is_none() && tree.offset.is_none();
        Ok(Added {
            number: self.program.selects.len() - 1,
            column,
            has_one_row,
        })
    }

    /// A term of `ORDER BY` or `GROUP BY`. It refuses a text or an argument, which SQL does not take as a field's name.
    fn varying(
        &mut self,
        tree: &syntax::Expr,
        select: &syntax::Select,
        purpose: Purpose<'_>,
    ) -> Checked<Typed> {
        if matches!(tree.form, Form::Argument(_) | Form::Text(_)) {
            return tree.at.fail("this is the same for all rows, and names no field; declare a query for each order, or write `case when :sort = 'name' then name end`");
        }
        // The literals of a selected item have the kind of its field, such as an ordered enum.
        let is_term = |item: &&Item| matches!(item, Item::One(expr, _) if std::ptr::eq(expr, tree));
        let hint = match (purpose, select.items.iter().find(is_term)) {
            (Purpose::Result(target, _), Some(item)) => self.kind_filled_by(item, target)?,
            _ => None,
        };
        self.scalar(tree, hint.as_ref())
    }

    fn extreme(&self, aggregates: &[Aggregate]) -> Option<Term> {
        let [
            Aggregate {
                function: function @ (Function::Min | Function::Max),
                argument: Some(Expr::Column(column)),
                ..
            },
        ] = aggregates
        else {
            return None;
        };
        let field = self.program.field(*column);
        Some(Term {
            expr: Expr::Column(*column),
            kind: field.kind.clone(),
            is_descending: *function == Function::Max,
            has_greatest_nulls: false,
            text: field.name.clone(),
        })
    }

    /// The value of `LIMIT` or `OFFSET`, which sees no column.
    fn count(&mut self, tree: &syntax::Expr) -> Checked<Typed> {
        let scopes = std::mem::replace(&mut self.scopes, vec![Scope::default()]);
        let typed = self.expression(tree, None)?;
        self.scopes = scopes;
        match typed {
            Typed {
                expr: Expr::Constant(Value::Int(..0)),
                ..
            } => tree.at.fail("LIMIT and OFFSET cannot be negative"),
            Typed {
                kind: Kind::Integer,
                ..
            } => Ok(typed),
            Typed { kind, .. } => tree.at.fail(format!(
                "LIMIT and OFFSET need an integer, and this is {kind}"
            )),
        }
    }

    fn source(&mut self, tree: &syntax::Source) -> Checked<usize> {
        let (name, slot) = (
            tree.alias.as_ref().unwrap_or(&tree.table),
            self.program.slots.len(),
        );
        if slot == Slots::BITS as usize || self.scope().from.len() == JOINED_MAX {
            return name.at.fail(format!(
                "a query can join {JOINED_MAX} tables, and read {} with its subqueries",
                Slots::BITS
            ));
        }
        let from = self.scope().from.clone();
        if from.iter().any(|slot| {
            self.program.slots[*slot]
                .alias
                .eq_ignore_ascii_case(&name.text)
        }) {
            return name.at.fail(format!(
                "two tables are named `{}`; give one another name with AS",
                name.text
            ));
        }
        self.program.slots.push(Slot {
            table: self.tables.named(&tree.table)?,
            alias: name.text.clone(),
            is_left: tree.is_left,
            used: BTreeSet::new(),
            at: tree.table.at,
        });
        self.scope().from.push(slot);
        Ok(slot)
    }

    /// Adds the parts of `WHERE` or `ON` that `AND` joins. `(:name IS NULL OR …)` is an optional filter.
    fn conditions(
        &mut self,
        tree: &syntax::Expr,
        join: Option<usize>,
        optional: Option<usize>,
        select: &mut Select,
    ) -> Checked<()> {
        match &tree.form {
            Form::And(parts) => {
                return parts
                    .iter()
                    .try_for_each(|part| self.conditions(part, join, optional, select));
            }
            Form::Or(parts) if optional.is_none() && parts.len() == 2 => {
                for (test, filter) in [(&parts[0], &parts[1]), (&parts[1], &parts[0])] {
                    if let Form::IsNull(operand) = &test.form
                        && let Form::Argument(name) = &operand.form
                        && let argument = self.argument(name)?
                        && self.program.arguments[argument].is_optional
                        && let position = select
                            .optional
                            .iter()
                            .position(|it| *it == argument)
                            .unwrap_or(select.optional.len())
                        && position < OPTIONAL_MAX
                    {
                        if position == select.optional.len() {
                            select.optional.push(argument);
                        }
                        return self.conditions(filter, join, Some(position), select);
                    }
                }
            }
            _ => {}
        }
        // The planner looks only for comparisons.
        let equals =
            |column, value| Expr::compare(Comparison::Equal, column, Expr::Constant(value));
        let steps_before = self.budget.left();
        let parts = match self.condition(tree)? {
            column @ Expr::Column(_) => vec![equals(column, Value::TRUE)],
            Expr::Not(column) if matches!(*column, Expr::Column(_)) => {
                vec![equals(*column, Value::FALSE)]
            }
            Expr::And(bounds) => bounds,
            other => vec![other],
        };
        for expr in parts {
            if join.is_none() && optional.is_none() {
                // An aggregate has a row also if no row meets the condition, and can then show an outer column.
                let own = required_columns(&expr)
                    .into_iter()
                    .filter(|it| select.from.contains(&it.slot));
                self.scope().present.extend(own);
            }
            select.conditions.push(Condition {
                expr,
                join,
                optional,
                size: (steps_before - self.budget.left()) / NODE_STEPS,
                at: tree.at,
            });
        }
        Ok(())
    }

    /// The selected item that a term of `ORDER BY` or `GROUP BY` names by its alias or its position, or else the term.
    fn selected<'t>(
        &mut self,
        select: &'t syntax::Select,
        term: &'t syntax::Expr,
    ) -> Checked<&'t syntax::Expr> {
        self.budget.spend(select.items.len(), term.at)?;
        let item = match &term.form {
            Form::Number(digits) => {
                let items = digits
                    .parse()
                    .ok()
                    .and_then(|position: usize| select.items.get(..position));
                match items.filter(|items| items.iter().all(|it| matches!(it, Item::One(..)))) {
                    Some([.., item]) => Some(item),
                    _ => {
                        return term
                            .at
                            .fail("no selected column has this position; write its name");
                    }
                }
            }
            Form::Column(None, name) => {
                let names = select
                    .items
                    .iter()
                    .map(|item| item.name().map_or("", |name| &name.text));
                name.find(names).map(|position| &select.items[position])
            }
            _ => None,
        };
        Ok(if let Some(Item::One(expr, _)) = item {
            expr
        } else {
            term
        })
    }

    fn term(
        &self,
        (typed, at): (Typed, Place),
        is_descending: bool,
        is_paged: bool,
    ) -> Checked<Term> {
        if typed.is_secret && is_paged {
            return at.fail(
                "the cursor would show this secret to the caller; order the pages by another field",
            );
        }
        Ok(Term {
            expr: typed.expr,
            kind: typed.kind,
            is_descending,
            has_greatest_nulls: false,
            text: at.text(self.sql),
        })
    }

    /// Makes the order total, so that a cursor has one position and no index changes the result.
    fn break_ties(
        &mut self,
        select: &mut Select,
        keys: Vec<(Typed, Place)>,
        is_paged: bool,
    ) -> Checked<()> {
        let is_descending = select.order.last().is_some_and(|term| term.is_descending);
        let mut terms = Vec::new();
        for key in keys {
            terms.push(self.term(key, is_descending, is_paged)?);
        }
        for (position, &slot) in select.from.iter().enumerate() {
            if select.grouping.is_some() || position > 0 && self.is_joined_to_one(select, position)
            {
                continue;
            }
            let Slot {
                table, alias, used, ..
            } = &mut self.program.slots[slot];
            for field in table.key() {
                used.insert(field);
                let (expr, Field { kind, name, .. }) =
                    (Expr::Column(Column { slot, field }), &table.fields[field]);
                terms.push(Term {
                    expr,
                    kind: kind.clone(),
                    is_descending,
                    has_greatest_nulls: false,
                    text: format!("{alias}.{name}"),
                });
            }
        }
        terms.retain(|term| select.order.iter().all(|it| it.expr != term.expr));
        select.order.extend(terms);
        Ok(())
    }

    /// Whether the tables before this one determine its primary key.
    fn is_joined_to_one(&self, select: &Select, position: usize) -> bool {
        let slot = select.from[position];
        let later = select.from[position..]
            .iter()
            .fold(0, |slots: Slots, it| slots | 1 << it);
        let conditions = || {
            select
                .conditions
                .iter()
                .filter(|it| it.optional.is_none() && it.join.is_none_or(|it| it == slot))
        };
        self.program.slots[slot].table.key().all(|field| {
            let fixes = |one: &Expr, other| *one == Expr::Column(Column { slot, field }) && self.program.slots_of(other) & later == 0;
            conditions().any(|it| matches!(&it.expr, Expr::Compare(Comparison::Equal, both) if fixes(&both[0], &both[1]) || fixes(&both[1], &both[0])))
        })
    }

    /// Refuses a column that can have several values in a group.
    fn check_grouped(&self, select: &Select) -> Checked<()> {
        let keys = select.grouping.as_ref().map_or(&[][..], |it| &it.keys);
        let is_key = |column| keys.contains(&Expr::Column(column));
        let varies = |column: &Column| {
            let (slot, mut key) = (column.slot, self.program.slots[column.slot].table.key());
            select.from.contains(&slot)
                && !is_key(*column)
                && !key.all(|field| is_key(Column { slot, field }))
        };
        let results = select.results();
        let mut pending: Vec<_> = results.iter().collect();
        while let Some(expr) = pending.pop() {
            if keys.contains(expr) {
                continue;
            }
            let (parts, inner) = expr.parts();
            pending.extend(parts);
            let own = if let Expr::Column(column) = expr {
                Some(column)
            } else {
                None
            };
            let mut columns = inner
                .iter()
                .flat_map(|it| &self.program.selects[*it].outer)
                .chain(own);
            if let Some(column) = columns.find(|it| varies(it)) {
                let (alias, name) = (
                    &self.program.slots[column.slot].alias,
                    &self.program.field(*column).name,
                );
                return select.at.fail(format!(
                    "`{alias}.{name}` can have several values in a group; add it to GROUP BY, or put it into an aggregate such as min"
                ));
            }
        }
        Ok(())
    }
}

/// The columns that have a value if a condition holds.
fn required_columns(condition: &Expr) -> Vec<Column> {
    let operands = match condition {
        Expr::Compare(_, both) | Expr::Like(both, _) => both.iter().collect(),
        Expr::In(value, _) => vec![&**value],
        Expr::Not(test) => {
            if let Expr::IsNull(value) = &**test {
                vec![&**value]
            } else {
                Vec::new()
            }
        }
        _ => Vec::new(),
    };
    let column = |operand: &Expr| {
        if let Expr::Column(column) = operand {
            Some(*column)
        } else {
            None
        }
    };
    operands.into_iter().filter_map(column).collect()
}
