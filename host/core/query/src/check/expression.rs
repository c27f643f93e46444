//! The types of expressions. Numbers of different scales get a common one here, so that the executor compares and adds plain integers.

use hostd_schema::{Type, decimal, encoding};

use super::{Checked, Checker, Purpose};
use crate::problem::{NODE_STEPS, Place, alternatives};
use crate::program::{Column, Comparison, Expr, Operator, Set};
use crate::syntax::{self, Case, Form, Name};
use crate::value::{Kind, Value};

/// How deeply operators may be nested. The executor uses recursion.
const DEPTH_MAX: usize = 64;

/// The number of decimal digits that an `i128` holds.
pub(super) const SCALE_MAX: u8 = 38;

pub(super) struct Typed {
    pub(super) expr: Expr,
    pub(super) kind: Kind,
    pub(super) is_nullable: bool,
    /// Whether its value is made of a secret field.
    pub(super) is_secret: bool,
}

impl Typed {
    pub(super) fn constant(value: Value<'static>, kind: Kind) -> Self {
        Self {
            is_nullable: value.is_null(),
            expr: Expr::Constant(value),
            kind,
            is_secret: false,
        }
    }

    /// The result of an operator, which is absent if one of its operands is.
    pub(super) fn of(
        operands: Vec<Self>,
        kind: Kind,
        make: impl FnOnce(Vec<Expr>) -> Expr,
    ) -> Self {
        Self {
            kind,
            is_nullable: operands.iter().any(|it| it.is_nullable),
            is_secret: operands.iter().any(|it| it.is_secret),
            expr: make(operands.into_iter().map(|it| it.expr).collect()),
        }
    }

    /// As [`Self::of`], for a test. That a secret is present, or equals a value, does not show it.
    fn test(operands: Vec<Self>, make: impl FnOnce(Vec<Expr>) -> Expr) -> Self {
        Self {
            is_secret: false,
            ..Self::of(operands, Kind::Bool, make)
        }
    }

    /// The same value as one of another kind, if that never loses a digit of a decimal.
    pub(super) fn widened(self, kind: &Kind) -> Option<Self> {
        let expr = match (&self.kind, kind) {
            (Kind::Unknown, _) => self.expr,
            (own, _) if own == kind => self.expr,
            (Kind::Integer, Kind::Float) => Expr::Float(self.expr.into()),
            (own, Kind::Decimal(scale)) => scaled(self.expr, scale.checked_sub(own.scale()?)?),
            _ => return None,
        };
        Some(Self {
            expr,
            kind: kind.clone(),
            ..self
        })
    }
}

/// Multiplies by a power of ten.
pub(super) fn scaled(expr: Expr, digits: u8) -> Expr {
    let factor = 10i128.pow(digits.into());
    match expr {
        _ if digits == 0 => expr,
        Expr::Constant(Value::Int(number)) if let Some(product) = number.checked_mul(factor) => {
            Expr::Constant(Value::Int(product))
        }
        _ => Expr::Arithmetic(
            Operator::Multiply,
            [expr, Expr::Constant(Value::Int(factor))].into(),
        ),
    }
}

pub(super) fn pair(operands: Vec<Expr>) -> Box<[Expr; 2]> {
    operands.try_into().expect("the operator has two operands")
}

pub(super) fn only(mut operands: Vec<Expr>) -> Box<Expr> {
    operands.remove(0).into()
}

/// Whether it takes its type from what it stands beside.
fn is_literal(tree: &syntax::Expr) -> bool {
    match &tree.form {
        Form::Null | Form::Number(_) | Form::Text(_) => true,
        Form::Case(case) => case
            .branches
            .iter()
            .map(|[_, result]| result)
            .chain(&case.otherwise)
            .all(is_literal),
        _ => false,
    }
}

fn number(digits: &str, hint: Option<&Kind>, at: Place) -> Checked<Typed> {
    if hint == Some(&Kind::Float)
        && let Some(number) = digits.parse().ok().filter(|it: &f64| it.is_finite())
    {
        return Ok(Typed::constant(Value::Float(number), Kind::Float));
    }
    let (sign, unsigned) = digits
        .strip_prefix('-')
        .map_or(("", digits), |rest| ("-", rest));
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let scale = u8::try_from(fraction.len())
        .ok()
        .filter(|it| *it <= decimal::DIGITS_MAX && whole.len() + fraction.len() > 0);
    let Some((units, scale)) = scale.and_then(|scale| {
        decimal::parse(&format!("{sign}0{whole}.{fraction}0"), scale).zip(Some(scale))
    }) else {
        return at.fail(format!(
            "this is no number of at most {} digits",
            decimal::DIGITS_MAX
        ));
    };
    Ok(Typed::constant(
        Value::Int(units),
        if digits.contains('.') {
            Kind::Decimal(scale)
        } else {
            Kind::Integer
        },
    ))
}

/// A literal in quotes.
fn quoted(text: &str, hint: Option<&Kind>, at: Place) -> Checked<Typed> {
    let (kind, ty) = match hint {
        Some(kind @ (Kind::Integer | Kind::Decimal(_) | Kind::Float)) => {
            return number(text, hint, at)
                .or_else(|_| at.fail(format!("this is text, but must be {kind}")));
        }
        Some(kind @ Kind::Enum(variants)) => {
            let names = variants.names.iter().map(String::as_str);
            return match names.clone().position(|name| name == text) {
                Some(position) => Ok(Typed::constant(Value::Int(position as i128), kind.clone())),
                None => at.fail(format!(
                    "the enum has no variant '{text}'; {}",
                    alternatives(text, names)
                )),
            };
        }
        Some(Kind::Bool) => (Kind::Bool, Type::Bool),
        Some(Kind::Uuid) => (Kind::Uuid, Type::Uuid),
        Some(Kind::Timestamp) => (Kind::Timestamp, Type::Timestamp),
        Some(Kind::Date) => (Kind::Date, Type::Date),
        Some(Kind::Duration) => (Kind::Duration, Type::Duration),
        _ => (Kind::Text, Type::Text),
    };
    let bytes =
        encoding::parse_scalar(&ty, text).or_else(|invalid| at.fail(invalid.to_string()))?;
    Ok(Typed::constant(
        kind.decode(&bytes).map_or(Value::Null, Value::into_owned),
        kind,
    ))
}

impl Checker<'_, '_> {
    /// `hint` is the kind that a literal takes, if it can.
    pub(super) fn expression(
        &mut self,
        tree: &syntax::Expr,
        hint: Option<&Kind>,
    ) -> Checked<Typed> {
        // Literals and the terms of an order keep their text, and `nullif` checks its value twice.
        self.budget
            .spend(NODE_STEPS + (tree.at.end - tree.at.start) / 4, tree.at)?;
        if self.depth == DEPTH_MAX {
            return tree.at.fail(format!(
                "it has more than {DEPTH_MAX} operators inside each other"
            ));
        }
        self.depth += 1;
        let typed = self.form(tree, hint);
        self.depth -= 1;
        typed
    }

    pub(super) fn condition(&mut self, tree: &syntax::Expr) -> Checked<Expr> {
        Ok(self.of_kind(tree, &Kind::Bool)?.expr)
    }

    /// An expression whose values can be compared.
    pub(super) fn scalar(&mut self, tree: &syntax::Expr, hint: Option<&Kind>) -> Checked<Typed> {
        match self.expression(tree, hint)? {
            typed if typed.kind.is_scalar() => Ok(typed),
            Typed { kind, .. } => {
                tree.at.fail(format!("this is {kind}, which cannot be compared; to look into a list, write `value = ANY(list)`"))
            }
        }
    }

    fn of_kind(&mut self, tree: &syntax::Expr, kind: &Kind) -> Checked<Typed> {
        let typed = self.expression(tree, Some(kind))?;
        let problem = format!("this is {}, but must be {kind}", typed.kind);
        typed
            .widened(kind)
            .map_or_else(|| tree.at.fail(problem), Ok)
    }

    pub(super) fn all_of_kind<'t>(
        &mut self,
        trees: impl IntoIterator<Item = &'t syntax::Expr>,
        kind: &Kind,
    ) -> Checked<Vec<Typed>> {
        trees
            .into_iter()
            .map(|tree| self.of_kind(tree, kind))
            .collect()
    }

    fn form(&mut self, tree: &syntax::Expr, hint: Option<&Kind>) -> Checked<Typed> {
        let at = tree.at;
        Ok(match &tree.form {
            Form::Null => Typed::constant(Value::Null, Kind::Unknown),
            Form::Bool(value) => Typed::constant(Value::Int((*value).into()), Kind::Bool),
            Form::Number(digits) => number(digits, hint, at)?,
            Form::Text(text) => quoted(text, hint, at)?,
            Form::Argument(name) => {
                let number = self.argument(name)?;
                let field = &self.program.arguments[number];
                Typed {
                    expr: Expr::Argument(number),
                    kind: field.kind.clone(),
                    is_nullable: field.is_optional,
                    is_secret: field.is_secret,
                }
            }
            Form::Column(table, name) => {
                let column = self.resolve(table.as_ref(), name)?;
                self.column(column)
            }
            Form::Not(operand) => Typed::of(
                self.all_of_kind([&**operand], &Kind::Bool)?,
                Kind::Bool,
                |it| Expr::Not(only(it)),
            ),
            Form::And(operands) => Typed::of(
                self.all_of_kind(operands, &Kind::Bool)?,
                Kind::Bool,
                Expr::And,
            ),
            Form::Or(operands) => Typed::of(
                self.all_of_kind(operands, &Kind::Bool)?,
                Kind::Bool,
                Expr::Or,
            ),
            Form::Compare(comparison, both) => {
                self.comparison(*comparison, [&both[0], &both[1]])?
            }
            Form::Between(all) => {
                let low = self.comparison(Comparison::GreaterOrEqual, [&all[0], &all[1]])?;
                Typed::test(
                    vec![
                        low,
                        self.comparison(Comparison::LessOrEqual, [&all[0], &all[2]])?,
                    ],
                    Expr::And,
                )
            }
            Form::IsNull(operand) => Typed {
                is_nullable: false,
                ..Typed::test(vec![self.expression(operand, None)?], |it| {
                    Expr::IsNull(only(it))
                })
            },
            Form::Like(both, escape) => {
                Typed::test(self.all_of_kind(&**both, &Kind::Text)?, |it| {
                    Expr::Like(pair(it), *escape)
                })
            }
            Form::Concat(both) => {
                let operands = self.all_of_kind(&**both, &Kind::Text).map_err(|mut problem| {
                    if problem.message.ends_with("must be text") {
                        problem.message += "; select it as a field of its own, and join the two in the command";
                    }
                    problem
                })?;
                Typed::of(operands, Kind::Text, |it| Expr::Concat(pair(it)))
            }
            Form::InValues(all) => {
                let operands = self.comparable(&Vec::from_iter(all))?;
                Typed::test(operands, |mut it| {
                    Expr::In(it.remove(0).into(), Set::Values(it))
                })
            }
            Form::InList(both) => {
                let list = self.expression(&both[1], None)?;
                let Some(item) = list.kind.item(self.schema) else {
                    return both[1].at.fail(format!(
                        "ANY needs a list of plain values, and this is {}",
                        list.kind
                    ));
                };
                Typed::test(vec![self.of_kind(&both[0], &item)?, list], |mut it| {
                    Expr::In(it.remove(0).into(), Set::List(only(it), item))
                })
            }
            Form::InSelect(value, select) => {
                let added = self.select(select, Purpose::Set)?;
                let Some(column) = added.column.filter(|it| it.kind.is_scalar()) else {
                    return select.items[0].at().fail("IN needs plain values");
                };
                Typed::test(vec![self.of_kind(value, &column.kind)?, column], |it| {
                    Expr::In(only(it), Set::Select(added.number))
                })
            }
            Form::Exists(select) => {
                let number = self.select(select, Purpose::Exists)?.number;
                Typed::test(Vec::new(), |_| Expr::Exists(number))
            }
            Form::Subquery(select) => {
                let added = self.select(select, Purpose::Operand)?;
                let column = added.column.expect("an operand has a column");
                Typed {
                    expr: Expr::Subquery(added.number),
                    is_nullable: column.is_nullable || !added.has_one_row,
                    ..column
                }
            }
            Form::Array(_) => return at.fail("`array(…)` can only fill a field that is a list"),
            Form::Negate(operand) => {
                let operand = self.expression(operand, hint)?;
                arithmetic(
                    Operator::Multiply,
                    [operand, Typed::constant(Value::Int(-1), Kind::Integer)],
                    at,
                )?
            }
            Form::Arithmetic(operator, both) => {
                arithmetic(*operator, self.two_operands(both)?, at)?
            }
            Form::Case(case) => self.case(case, hint)?,
            Form::Call(call) => self.call(call, hint, at)?,
        })
    }

    pub(super) fn argument(&mut self, name: &Name) -> Checked<usize> {
        let names = self.program.arguments.iter().map(|it| &*it.name);
        let Some(number) = name.find(names.clone()) else {
            return name.at.fail(format!(
                "the query has no argument `{}`; {}",
                name.text,
                alternatives(&name.text, names)
            ));
        };
        self.used_arguments.insert(number);
        Ok(number)
    }

    /// The slot that an alias names, in the innermost select that has one.
    pub(super) fn slot(&self, alias: &Name) -> Checked<usize> {
        let slots: Vec<_> = self
            .scopes
            .iter()
            .rev()
            .flat_map(|scope| &scope.from)
            .copied()
            .collect();
        let aliases = slots.iter().map(|slot| &*self.program.slots[*slot].alias);
        match aliases
            .clone()
            .position(|it| it.eq_ignore_ascii_case(&alias.text))
        {
            Some(position) => Ok(slots[position]),
            None => alias.at.fail(format!(
                "no table is named `{}` here; {}",
                alias.text,
                alternatives(&alias.text, aliases)
            )),
        }
    }

    /// The columns of these slots that have a name.
    pub(super) fn candidates(&self, slots: &[usize], name: &str) -> Vec<Column> {
        let column = |&slot: &usize| {
            Some(Column {
                slot,
                field: syntax::find(name, self.program.slots[slot].table.names())?,
            })
        };
        slots.iter().filter_map(column).collect()
    }

    pub(super) fn has_column(&self, name: &Name) -> bool {
        self.scopes
            .iter()
            .any(|scope| !self.candidates(&scope.from, &name.text).is_empty())
    }

    pub(super) fn resolve(&mut self, table: Option<&Name>, name: &Name) -> Checked<Column> {
        let levels: Vec<_> = match table {
            Some(alias) => vec![vec![self.slot(alias)?]],
            None => self
                .scopes
                .iter()
                .rev()
                .map(|scope| scope.from.clone())
                .collect(),
        };
        let fields = || {
            levels
                .iter()
                .flatten()
                .flat_map(|slot| self.program.slots[*slot].table.names())
        };
        self.budget.spend(fields().count(), name.at)?;
        for slots in &levels {
            match self.candidates(slots, &name.text)[..] {
                [] => {}
                [column] => return Ok(column),
                [one, other, ..] => {
                    let [one, other] = [one, other].map(|it| &self.program.slots[it.slot].alias);
                    return name.at.fail(format!(
                        "two tables have this field; write `{one}.{0}` or `{other}.{0}`",
                        name.text
                    ));
                }
            }
        }
        let text = &name.text;
        if table.is_none()
            && syntax::find(text, self.program.arguments.iter().map(|it| &*it.name)).is_some()
        {
            return name.at.fail(format!(
                "there is no field `{text}`; for the argument, write `:{text}`"
            ));
        }
        let aliases = self.scopes.iter().flat_map(|scope| &scope.aliases);
        let advice = if table.is_none() && self.sql[name.at.start..].starts_with('"') {
            format!(
                "for a text, write '{text}', or else {}",
                alternatives(text, fields())
            )
        } else if table.is_none() && syntax::find(text, aliases.map(String::as_str)).is_some() {
            "only ORDER BY and GROUP BY know the names that AS gives, so repeat the expression"
                .into()
        } else {
            alternatives(text, fields())
        };
        name.at
            .fail(format!("there is no field `{text}`; {advice}"))
    }

    /// Whether the row of a slot can be missing.
    pub(super) fn can_be_missing(&self, slot: usize) -> bool {
        self.program.slots[slot].is_left
            && !self
                .scopes
                .iter()
                .flat_map(|scope| &scope.present)
                .any(|it| it.slot == slot)
    }

    pub(super) fn column(&mut self, column: Column) -> Typed {
        self.program.slots[column.slot].used.insert(column.field);
        for scope in self
            .scopes
            .iter_mut()
            .rev()
            .take_while(|scope| !scope.from.contains(&column.slot))
        {
            scope.outer.insert(column);
        }
        let (field, is_present) = (
            self.program.field(column),
            self.scopes
                .iter()
                .any(|scope| scope.present.contains(&column)),
        );
        Typed {
            expr: Expr::Column(column),
            kind: field.kind.clone(),
            is_nullable: field.is_optional && !is_present || self.can_be_missing(column.slot),
            is_secret: field.is_secret,
        }
    }

    /// Checks expressions that stand beside each other. Literals take the kind of the first other one.
    fn operands(&mut self, trees: &[&syntax::Expr], hint: Option<&Kind>) -> Checked<Vec<Typed>> {
        let others = trees.iter().map(|tree| {
            (!is_literal(tree))
                .then(|| self.expression(tree, hint))
                .transpose()
        });
        let others: Vec<_> = others.collect::<Checked<_>>()?;
        let kinds = others.iter().flatten().map(|it| &it.kind);
        let hint = kinds.chain(hint).find(|it| **it != Kind::Unknown).cloned();
        others
            .into_iter()
            .zip(trees)
            .map(|(typed, tree)| typed.map_or_else(|| self.expression(tree, hint.as_ref()), Ok))
            .collect()
    }

    pub(super) fn two_operands(&mut self, both: &[syntax::Expr; 2]) -> Checked<[Typed; 2]> {
        let mut operands = self.operands(&[&both[0], &both[1]], None)?;
        Ok([operands.remove(0), operands.remove(0)])
    }

    pub(super) fn unified(
        &mut self,
        trees: &[&syntax::Expr],
        hint: Option<&Kind>,
    ) -> Checked<(Vec<Typed>, Kind)> {
        unify(
            self.operands(trees, hint)?,
            trees[0].at.through(trees[trees.len() - 1].at),
        )
    }

    pub(super) fn comparable(&mut self, trees: &[&syntax::Expr]) -> Checked<Vec<Typed>> {
        let operands = self.operands(trees, None)?;
        if let Some((typed, tree)) = operands
            .iter()
            .zip(trees)
            .find(|(typed, _)| !typed.kind.is_scalar())
        {
            let kind = &typed.kind;
            return tree.at.fail(format!("this is {kind}, which cannot be compared; to look into a list, write `value = ANY(list)`"));
        }
        Ok(unify(operands, trees[0].at.through(trees[trees.len() - 1].at))?.0)
    }

    pub(super) fn comparison(
        &mut self,
        comparison: Comparison,
        both: [&syntax::Expr; 2],
    ) -> Checked<Typed> {
        if let Some(null) = both.iter().find(|it| matches!(it.form, Form::Null)) {
            return null
                .at
                .fail("a comparison with NULL is never true; write IS NULL or IS NOT NULL");
        }
        Ok(Typed::test(self.comparable(&both)?, |it| {
            Expr::Compare(comparison, pair(it))
        }))
    }

    fn case(&mut self, case: &Case, hint: Option<&Kind>) -> Checked<Typed> {
        let mut conditions = Vec::new();
        for [condition, _] in &case.branches {
            conditions.push(match &case.operand {
                Some(operand) => {
                    self.comparison(Comparison::Equal, [operand, condition])?
                        .expr
                }
                None => self.condition(condition)?,
            });
        }
        let results: Vec<_> = case
            .branches
            .iter()
            .map(|[_, result]| result)
            .chain(&case.otherwise)
            .collect();
        let (mut results, kind) = self.unified(&results, hint)?;
        if case.otherwise.is_none() {
            results.push(Typed::constant(Value::Null, Kind::Unknown));
        }
        let mut conditions = conditions.into_iter();
        Ok(Typed::of(results, kind, |results| {
            Expr::Case(
                results
                    .into_iter()
                    .flat_map(|it| conditions.next().into_iter().chain([it]))
                    .collect(),
            )
        }))
    }
}

/// Brings expressions to one kind.
fn unify(operands: Vec<Typed>, at: Place) -> Checked<(Vec<Typed>, Kind)> {
    let rank = |kind: &&Kind| match kind {
        Kind::Unknown => (0, 0),
        Kind::Integer => (1, 0),
        Kind::Decimal(scale) => (2, *scale),
        _ => (3, 0),
    };
    let kind = operands
        .iter()
        .map(|it| &it.kind)
        .max_by_key(rank)
        .cloned()
        .unwrap_or(Kind::Unknown);
    let widen = |typed: Typed| {
        let advice = match (&typed.kind, &kind) {
            (Kind::Date, Kind::Timestamp) | (Kind::Timestamp, Kind::Date) => {
                "; use two timestamps, or `date(…)`, which no index serves"
            }
            _ => "",
        };
        let problem = format!("{} does not go with {kind}{advice}", typed.kind);
        typed.widened(&kind).map_or_else(|| at.fail(problem), Ok)
    };
    Ok((
        operands.into_iter().map(widen).collect::<Checked<_>>()?,
        kind,
    ))
}

pub(super) fn arithmetic(operator: Operator, both: [Typed; 2], at: Place) -> Checked<Typed> {
    let make = |it| Expr::Arithmetic(operator, pair(it));
    if let (Operator::Multiply, Some(one), Some(other)) =
        (operator, both[0].kind.scale(), both[1].kind.scale())
    {
        let kind = match one + other {
            _ if both.iter().all(|it| it.kind == Kind::Integer) => Kind::Integer,
            scale @ ..=SCALE_MAX => Kind::Decimal(scale),
            _ => {
                return at.fail(format!(
                    "this product has more than {SCALE_MAX} decimals; round a factor"
                ));
            }
        };
        return Ok(Typed::of(both.into(), kind, make));
    }
    let (operands, kind) = unify(both.into(), at)?;
    match (operator, &kind) {
        (_, Kind::Integer)
        | (Operator::Add | Operator::Subtract, Kind::Decimal(_) | Kind::Duration | Kind::Float)
        | (Operator::Multiply, Kind::Decimal(_) | Kind::Float)
        | (Operator::Divide, Kind::Float) => Ok(Typed::of(operands, kind, make)),
        (Operator::Divide, Kind::Decimal(_)) => at.fail("a quotient of decimals needs its decimals; write `round(a / b, 2)`"),
        (_, Kind::Timestamp | Kind::Date | Kind::Time) => {
            at.fail("arithmetic on times is not supported; compute the time in the command, and pass it as an argument")
        }
        _ => at.fail(format!("this operator does not take {kind}")),
    }
}
