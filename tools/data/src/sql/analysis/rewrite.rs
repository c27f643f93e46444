//! What operators, casts and functions make of decimals, ordered enums and UUIDs.
//!
//! A value that meets one of these gets its form. Arithmetic on decimals becomes calls of exact functions. Any other use gets the
//! value's text, unless SQLite would make a float of that.

use hostd_protocol::hex;
use hostd_schema::uuid;
use sqlite3_parser::ast::{Expr, Id, Literal, Operator, TypeSize, UnaryOperator};

use super::meaning::{Checked, Meaning, integer, plain, text};
use crate::sql::decimal::{DIGITS_MAX, Decimal};
use crate::sql::exact::{Enums, Exact, OVERFLOW};
use crate::sql::math;
use crate::sql::table::Shared;

/// An expression that has been walked, and may be replaced.
pub(super) type Slot<'a> = (&'a mut Expr, Meaning);

/// Why values must have one type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Use {
    /// One of them is the result. It may be a placeholder, as in `coalesce(total, 'none')`.
    Choice,
    Equality,
    /// Their order or their amounts count.
    Order,
}

fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Expr::Literal(Literal::Null))
}

fn numeral(number: impl Into<usize>) -> Expr {
    Expr::Literal(Literal::Numeric(number.into().to_string().into()))
}

fn blob(bytes: &[u8]) -> Expr {
    Expr::Literal(Literal::Blob(hex(bytes).into()))
}

/// Makes it the first argument of a function.
fn wrap<const N: usize>(expr: &mut Expr, function: &str, further: [Expr; N]) {
    *expr = Expr::FunctionCall {
        name: Id(function.into()),
        distinctness: None,
        args: Some([take(expr)].into_iter().chain(further).collect()),
        order_by: None,
        filter_over: None,
    };
}

fn renamed(call: &Expr, function: &str) -> Expr {
    let mut call = call.clone();
    if let Expr::FunctionCall { name, .. } = &mut call {
        name.0 = function.into();
    }
    call
}

/// Gives an expression the text of its value, if that is a blob.
pub(super) fn show(expr: &mut Expr, meaning: Meaning) {
    if let Some(exact) = meaning.exact().filter(|it| *it != Exact::Uuid) {
        wrap(expr, "hostd_text", [numeral(exact.scale())]);
    }
}

fn inexact(what: &str) -> String {
    format!("{what} would turn a decimal into a float; write CAST(x AS REAL) to accept that")
}

/// Whether the argument at this position, of `count`, can be the function's result or is compared with that.
fn is_passed_on(function: &str, position: usize, count: usize) -> bool {
    match function {
        "min" | "max" | "coalesce" | "ifnull" | "nullif" => true,
        "iif" | "if" => position % 2 == 1 || position + 1 == count,
        "lag" | "lead" => position != 1,
        "first_value" | "last_value" | "nth_value" | "likely" | "unlikely" | "likelihood" => {
            position == 0
        }
        _ => false,
    }
}

fn function_of(operator: Operator) -> Option<&'static str> {
    Some(match operator {
        Operator::Add => "hostd_add",
        Operator::Subtract => "hostd_subtract",
        Operator::Multiply => "hostd_multiply",
        Operator::Divide => "hostd_divide",
        Operator::Modulus => "hostd_mod",
        _ => return None,
    })
}

/// The operands of arithmetic, or the alternatives of a choice.
fn terms(expr: &mut Expr) -> Vec<&mut Expr> {
    match expr {
        Expr::Parenthesized(all) => all.iter_mut().collect(),
        Expr::Unary(UnaryOperator::Negative | UnaryOperator::Positive, inner) => vec![inner],
        Expr::Binary(left, operator, right) if function_of(*operator).is_some() => {
            vec![left, right]
        }
        Expr::Case {
            when_then_pairs,
            else_expr,
            ..
        } => {
            let results = when_then_pairs.iter_mut().map(|it| &mut it.1);
            results.chain(else_expr.as_deref_mut()).collect()
        }
        Expr::FunctionCall {
            name,
            args: Some(all),
            ..
        } => {
            let (name, count) = (plain(&name.0), all.len());
            let passed = all
                .iter_mut()
                .enumerate()
                .filter(|it| is_passed_on(&name, it.0, count));
            passed.map(|it| it.1).collect()
        }
        _ => Vec::new(),
    }
}

/// Whether a literal makes a float of it, as in `1 + rate / 100.0`.
fn has_float_literal(expr: &mut Expr) -> bool {
    match expr {
        Expr::Literal(Literal::Numeric(digits)) => {
            digits.parse::<i64>().is_err() && !digits.contains(['x', 'X'])
        }
        _ => terms(expr).into_iter().any(has_float_literal),
    }
}

/// Makes a decimal of an expression that has none, and returns its scale. Literals count by their digits.
fn to_decimal(expr: &mut Expr, usage: Use) -> Checked<u8> {
    let literal = match (&*expr, text(expr)) {
        (Expr::Literal(Literal::Numeric(digits)), _) if !digits.contains(['x', 'X']) => {
            Some(Decimal::parse(&digits.replace('_', "")).ok_or(OVERFLOW)?)
        }
        (_, Some(text)) => match (Decimal::parse(text), usage) {
            (None, Use::Choice) => return Ok(0),
            (None, Use::Equality) if !text.contains(char::is_numeric) => return Ok(0),
            (None, _) => {
                return Err(format!(
                    "{expr} is no decimal; write a number such as 1234.50"
                ));
            }
            (number, _) => number,
        },
        _ => None,
    };
    if let Some(number) = literal {
        *expr = blob(&number.encode());
        return Ok(number.scale);
    }
    if !has_float_literal(expr) {
        wrap(expr, "hostd_decimal", []);
        return Ok(0);
    }
    let scales = terms(expr).into_iter().map(|it| to_decimal(it, usage));
    let scales = scales.collect::<Checked<Vec<_>>>()?;
    Ok(compute(expr, &scales))
}

/// Replaces an operator whose [`terms`] are decimals with these scales. Returns the scale of the result.
fn compute(expr: &mut Expr, scales: &[u8]) -> u8 {
    let mut scale = scales.iter().copied().max().unwrap_or(0);
    let (left, function, right) = match expr {
        Expr::Unary(UnaryOperator::Negative, inner) => {
            (numeral(0u8), "hostd_subtract", take(inner))
        }
        Expr::Binary(left, operator, right) => {
            if *operator == Operator::Multiply {
                scale = scales.iter().sum::<u8>().min(DIGITS_MAX);
            }
            (
                take(left),
                function_of(*operator).unwrap_or_default(),
                take(right),
            )
        }
        _ => return scale,
    };
    *expr = left;
    wrap(expr, function, [right, numeral(scale)]);
    scale
}

/// For an operator on numbers, of which one is a decimal.
pub(super) fn arithmetic(expr: &mut Expr, operands: &[Meaning]) -> Checked {
    let scales = terms(expr)
        .into_iter()
        .zip(operands)
        .map(|(term, meaning)| {
            meaning
                .scale()
                .map_or_else(|| to_decimal(term, Use::Order), Ok)
        });
    let scales = scales.collect::<Checked<Vec<_>>>()?;
    if scales.is_empty() {
        return Err("an operator on bits takes no decimal; write CAST(x AS INTEGER)".into());
    }
    Ok(Meaning::decimal(compute(expr, &scales)))
}

/// Rounds a decimal of this scale.
fn round(expr: &mut Expr, function: &str, places: Expr, scale: u8) -> Meaning {
    let scale = match (&places, integer(&places)) {
        (_, Some(places)) => places.min(DIGITS_MAX.into()) as u8,
        (Expr::Unary(UnaryOperator::Negative, _), _) => 0,
        _ => scale,
    };
    wrap(expr, &format!("hostd_{function}"), [places]);
    Meaning::decimal(scale)
}

/// Returns the meaning of a `CAST` that gives a decimal.
pub(super) fn cast(whole: &mut Expr, ty: &str, operand: Meaning) -> Checked<Option<Meaning>> {
    let Expr::Cast { expr, type_name } = whole else {
        return Ok(None);
    };
    let is_plain = ["char", "clob", "text", "blob", "real", "floa", "doub"]
        .iter()
        .any(|it| ty.contains(it));
    match operand.scale() {
        Some(_) if ty.contains("int") => wrap(expr, "hostd_integer", []),
        Some(scale) if ["dec", "decimal", "numeric"].contains(&ty) => {
            let places = type_name
                .take()
                .and_then(|it| it.size)
                .map(|size| match size {
                    TypeSize::MaxSize(_) => numeral(0u8),
                    TypeSize::TypeSize(_, places) => *places,
                });
            *whole = Expr::Parenthesized(vec![take(expr)]);
            return Ok(Some(
                places.map_or(operand, |it| round(whole, "round", it, scale)),
            ));
        }
        Some(_) if !is_plain => return Err(inexact(&format!("the type {ty}"))),
        _ => show(expr, operand),
    }
    Ok(None)
}

/// Whether a format of `printf` may take an argument for a float.
fn formats_floats(format: &Expr) -> bool {
    text(format).is_none_or(|format| {
        let format = format.replace("%%", "");
        let mut kinds = format
            .split('%')
            .skip(1)
            .filter_map(|it| it.chars().find(char::is_ascii_alphabetic));
        kinds.any(|it| "feEgG".contains(it))
    })
}

/// For a function with a decimal among its arguments. `None` if it does not compute with them.
fn decimal_function(expr: &mut Expr, name: &str, meanings: &[Meaning]) -> Checked<Option<Meaning>> {
    let Expr::FunctionCall {
        args: Some(arguments),
        ..
    } = expr
    else {
        return Ok(None);
    };
    match (name, meanings[0].scale(), &mut arguments[..]) {
        ("decimal", ..) => {}
        ("sum" | "abs", ..) => *expr = renamed(expr, &format!("hostd_{name}")),
        ("total", ..) => {
            *expr = renamed(expr, "hostd_sum");
            wrap(
                expr,
                "coalesce",
                [blob(&Decimal { units: 0, scale: 0 }.encode())],
            );
        }
        ("avg", Some(scale), _) => {
            let count = renamed(expr, "count");
            *expr = renamed(expr, "hostd_sum");
            wrap(expr, "hostd_divide", [count, numeral(scale)]);
        }
        ("round" | "floor" | "ceil" | "ceiling" | "trunc", Some(scale), [first, rest @ ..]) => {
            let places = rest.first_mut().map_or_else(|| numeral(0u8), take);
            *expr = take(first);
            return Ok(Some(round(expr, name, places, scale)));
        }
        ("mod", _, [left, right]) => {
            *expr = Expr::Binary(take(left).into(), Operator::Modulus, take(right).into());
            return arithmetic(expr, meanings).map(Some);
        }
        ("printf" | "format", _, [format, ..]) if formats_floats(format) => {
            return Err(format!("{}, or use %s with round(x, 2)", inexact(name)));
        }
        _ if math::has(name) || name == "median" || name.starts_with("percentile") => {
            return Err(inexact(name));
        }
        _ => return Ok(None),
    }
    Ok(Some(meanings[0]))
}

pub(super) struct Rewriter<'a> {
    pub(super) shared: &'a Shared,
    pub(super) enums: Enums,
}

impl Rewriter<'_> {
    pub(super) fn warn(&self, text: &str) {
        self.shared
            .report()
            .notes
            .insert(format!("warning: {text}"));
    }

    /// Gives an expression the form of a type. A decimal keeps its own scale.
    pub(super) fn convert(
        &self,
        (expr, meaning): Slot<'_>,
        to: Exact,
        usage: Use,
    ) -> Checked<Exact> {
        match meaning.exact() {
            Some(own) if own.is_like(to) => return Ok(own),
            Some(_) if usage == Use::Order => {
                return Err("values of two types have no common order; write CAST(x AS TEXT) for one of them".into());
            }
            _ if matches!(expr, Expr::Literal(Literal::Null)) => return Ok(to),
            _ => show(expr, meaning),
        }
        let is_number =
            matches!(meaning, Meaning::Number | Meaning::Declared) && usage != Use::Choice;
        match (to, text(expr)) {
            (Exact::Decimal(_), _) => return to_decimal(expr, usage).map(Exact::Decimal),
            (Exact::Ranked(number), Some(name)) => {
                match self.enums.encode(number, &name.replace("''", "'")) {
                    Ok(bytes) => *expr = blob(&bytes),
                    Err(problem) if usage == Use::Order => return Err(problem),
                    Err(problem) if usage == Use::Equality => self.warn(&problem),
                    Err(_) => {}
                }
            }
            (Exact::Ranked(number), None) => {
                wrap(
                    expr,
                    "hostd_variant",
                    [numeral(number), numeral(is_number || usage == Use::Order)],
                );
            }
            // The beginning of a UUID is a useful bound.
            (Exact::Uuid, Some(text)) if usage == Use::Order || uuid::parse(text).is_some() => {
                *expr = Expr::Literal(Literal::String(
                    expr.to_string().to_ascii_lowercase().into(),
                ));
            }
            (Exact::Uuid, text)
                if is_number
                    || (usage == Use::Equality
                        && text.is_some_and(|it| it.contains(char::is_numeric))) =>
            {
                return Err(format!(
                    "{expr} is no UUID; write one as in '123e4567-e89b-12d3-a456-426614174000'"
                ));
            }
            (Exact::Uuid, _) => wrap(expr, "hostd_uuid", []),
        }
        Ok(to)
    }

    /// If one of the values has an exact type, gives all of them its form.
    pub(super) fn unify(&self, slots: Vec<Slot<'_>>, usage: Use) -> Checked<Option<Meaning>> {
        let Some(mut common) = slots.iter().filter_map(|it| it.1.exact()).max() else {
            return Ok(None);
        };
        for slot in slots {
            common = common.max(self.convert(slot, common, usage)?);
        }
        Ok(Some(Meaning::Exact(common)))
    }

    /// Returns the meaning of a call whose result has an exact type.
    pub(super) fn function(
        &self,
        expr: &mut Expr,
        name: &str,
        meanings: &[Meaning],
    ) -> Checked<Option<Meaning>> {
        if meanings.iter().any(|it| it.scale().is_some())
            && let Some(result) = decimal_function(expr, name, meanings)?
        {
            return Ok(Some(result));
        }
        let Expr::FunctionCall {
            args: Some(arguments),
            ..
        } = expr
        else {
            return Ok(None);
        };
        let mut passed = Vec::new();
        for (position, (argument, &meaning)) in arguments.iter_mut().zip(meanings).enumerate() {
            match name {
                "decimal"
                    if has_float_literal(argument)
                        && terms(argument)
                            .iter()
                            .all(|it| matches!(it, Expr::Literal(_))) =>
                {
                    return Ok(Some(Meaning::decimal(to_decimal(argument, Use::Order)?)));
                }
                "count" => {}
                _ if is_passed_on(name, position, meanings.len()) => {
                    passed.push((argument, meaning));
                }
                _ => show(argument, meaning),
            }
        }
        match name {
            "decimal" => Ok(Some(Meaning::decimal(0))),
            "min" | "max" => self.unify(passed, Use::Order),
            _ => self.unify(passed, Use::Choice),
        }
    }
}
