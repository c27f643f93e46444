//! Parses a `SELECT`, and refuses all other SQL by its name.
//!
//! The grammar decides what an installed plugin means, so an update of a library must not be able to change it. And each node has its
//! place in the text, so that an error can name its line.

mod parser;
mod tokens;

pub(crate) use parser::parse;

use crate::problem::Place;
use crate::program::{Comparison, Operator};

#[derive(Debug)]
pub(crate) struct Name {
    pub(crate) text: String,
    pub(crate) at: Place,
}

impl Name {
    /// The position of the equal name, or else of the only one that differs in case.
    pub(crate) fn find<'a>(&self, names: impl Iterator<Item = &'a str> + Clone) -> Option<usize> {
        find(&self.text, names)
    }
}

/// As [`Name::find`].
pub(crate) fn find<'a>(
    wanted: &str,
    names: impl Iterator<Item = &'a str> + Clone,
) -> Option<usize> {
    names.clone().position(|name| name == wanted).or_else(|| {
        let mut similar = names
            .enumerate()
            .filter(|(_, name)| name.eq_ignore_ascii_case(wanted));
        let (first, _) = similar.next()?;
        similar.next().is_none().then_some(first)
    })
}

#[derive(Debug, Default)]
pub(crate) struct Select {
    pub(crate) items: Vec<Item>,
    pub(crate) from: Vec<Source>,
    pub(crate) filter: Option<Expr>,
    pub(crate) group_by: Vec<Expr>,
    pub(crate) having: Option<Expr>,
    pub(crate) order_by: Vec<Term>,
    pub(crate) limit: Option<Expr>,
    pub(crate) offset: Option<Expr>,
    pub(crate) at: Place,
}

#[derive(Debug)]
pub(crate) enum Item {
    /// `*` or `table.*`.
    All(Option<Name>, Place),
    /// With its alias.
    One(Expr, Option<Name>),
}

impl Item {
    /// Its alias, or else the name of its column.
    pub(crate) fn name(&self) -> Option<&Name> {
        match self {
            Self::One(_, Some(name))
            | Self::One(
                Expr {
                    form: Form::Column(_, name) | Form::Call(Call { name, .. }),
                    ..
                },
                None,
            ) => Some(name),
            _ => None,
        }
    }

    pub(crate) fn at(&self) -> Place {
        match self {
            Self::All(_, at) | Self::One(Expr { at, .. }, _) => *at,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) table: Name,
    pub(crate) alias: Option<Name>,
    pub(crate) is_left: bool,
    pub(crate) on: Option<Expr>,
}

#[derive(Debug)]
pub(crate) struct Term {
    pub(crate) expr: Expr,
    pub(crate) is_descending: bool,
    /// Set by `NULLS FIRST` or `NULLS LAST`.
    pub(crate) nulls_first: Option<bool>,
}

#[derive(Debug)]
pub(crate) struct Expr {
    pub(crate) form: Form,
    pub(crate) at: Place,
}

#[derive(Debug)]
pub(crate) enum Form {
    Null,
    Bool(bool),
    Number(String),
    Text(String),
    Argument(Name),
    /// After its table, if that is named.
    Column(Option<Name>, Name),
    Not(Box<Expr>),
    Negate(Box<Expr>),
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Compare(Comparison, Box<[Expr; 2]>),
    Between(Box<[Expr; 3]>),
    Arithmetic(Operator, Box<[Expr; 2]>),
    Concat(Box<[Expr; 2]>),
    IsNull(Box<Expr>),
    /// With the character of `ESCAPE`.
    Like(Box<[Expr; 2]>, Option<u8>),
    /// The value, and then the candidates.
    InValues(Vec<Expr>),
    InSelect(Box<Expr>, Box<Select>),
    /// `value = ANY(list)`.
    InList(Box<[Expr; 2]>),
    Exists(Box<Select>),
    Subquery(Box<Select>),
    Array(Box<Select>),
    Case(Box<Case>),
    Call(Call),
}

#[derive(Debug)]
pub(crate) struct Case {
    pub(crate) operand: Option<Expr>,
    /// Each `WHEN` with its `THEN`.
    pub(crate) branches: Vec<[Expr; 2]>,
    pub(crate) otherwise: Option<Expr>,
}

#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) name: Name,
    /// Empty for `count(*)`.
    pub(crate) arguments: Vec<Expr>,
    pub(crate) is_distinct: bool,
}
