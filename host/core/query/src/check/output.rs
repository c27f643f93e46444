//! Fits what a query selects into the declared type of its rows.

use hostd_schema::encoding::tag;
use hostd_schema::{Field, Schema, Type};

use super::expression::Typed;
use super::{Checked, Checker, Purpose};
use crate::declaration::Returns;
use crate::problem::{Place, alternatives};
use crate::program::{Column, Encoding, Expr, Output, Slots};
use crate::syntax::{self, Form, Item};
use crate::value::Kind;

/// How deeply the types of a stored field and of its copy are compared. No value is nested deeper.
const DEPTH_MAX: usize = 32;

/// What is to be filled: a row, or a part of one.
#[derive(Clone, Copy)]
pub(super) struct Target<'t> {
    ty: &'t Type,
    /// Empty for a whole row.
    field: &'t str,
    /// Whether it is, or is inside, a secret field.
    is_secret: bool,
}

impl<'t> Target<'t> {
    pub(super) fn row(ty: &'t Type) -> Self {
        Self {
            ty,
            field: "",
            is_secret: false,
        }
    }

    fn name(self) -> String {
        if self.field.is_empty() {
            "the row".into()
        } else {
            format!("the field `{}`", self.field)
        }
    }
}

/// What fills a target.
#[derive(Clone)]
enum Filling<'t> {
    Expr(&'t syntax::Expr),
    Column(Column, Place),
    /// Items with the rest of their names, such as `name` of `"author.name"`.
    Named(Vec<(&'t str, Place, &'t syntax::Expr)>),
}

/// An estimate of the work to prepare a type.
pub(super) fn size(schema: &Schema, ty: &Type) -> usize {
    match schema.resolve(ty) {
        Type::Option(inner) if !matches!(schema.resolve(inner), Type::Option(_)) => {
            size(schema, inner)
        }
        Type::Enum(variants) => 8 * variants.len(),
        Type::Record(fields) => 8 * fields.len(),
        _ => 1,
    }
}

impl Checker<'_, '_> {
    /// The output of a select whose rows have the target's type.
    pub(super) fn output(&mut self, tree: &syntax::Select, target: Target<'_>) -> Checked<Output> {
        let fields = if let Type::Record(fields) = self.schema.resolve(target.ty) {
            Some(fields)
        } else {
            None
        };
        if let [item @ Item::One(expr, alias)] = &tree.items[..] {
            let names = fields.into_iter().flatten().map(|it| &*it.name);
            let names_a_field =
                alias.is_some() || item.name().is_some_and(|name| name.find(names).is_some());
            let is_whole = matches!(&expr.form, Form::Column(None, name) if !self.has_column(name) && self.slot(name).is_ok());
            if fields.is_none() || !names_a_field && is_whole {
                return self.item(&Filling::Expr(expr), target);
            }
        }
        let Some(fields) = fields else {
            return tree.items[0].at().fail(format!(
                "{} is no record, so select exactly one column",
                target.name()
            ));
        };
        let (mut named, mut rest) = (Vec::new(), Vec::new());
        for item in &tree.items {
            match (item, item.name()) {
                (Item::All(Some(table), at), _) => rest.push((self.slot(table)?, *at)),
                (Item::All(None, at), _) => {
                    rest.extend(self.scope().from.iter().map(|slot| (*slot, *at)));
                }
                (Item::One(expr, _), Some(name)) => named.push((&*name.text, name.at, expr)),
                (Item::One(expr, _), None) => {
                    return expr.at.fail("name the field that this fills, with AS");
                }
            }
        }
        self.record((fields, target), &named, &rest, tree.at)
    }

    /// The kind of the field that an item fills, or that of the target if it is no record.
    pub(super) fn kind_filled_by(
        &mut self,
        item: &Item,
        target: Target<'_>,
    ) -> Checked<Option<Kind>> {
        let mut path = item
            .name()
            .into_iter()
            .flat_map(|name| name.text.split('.'));
        let mut ty = self.schema.without_option(target.ty).0;
        while let Type::Record(fields) = self.schema.resolve(ty) {
            self.budget.spend(fields.len(), item.at())?;
            let names = fields.iter().map(|it| &*it.name);
            let Some(position) = path.next().and_then(|name| syntax::find(name, names)) else {
                return Ok(None);
            };
            ty = self.schema.without_option(&fields[position].ty).0;
        }
        self.budget.spend(size(self.schema, ty), item.at())?;
        Ok(Some(Kind::of(self.schema, ty)))
    }

    /// Fills each field with the item of its name, or else with the column of its name in one of the slots of `rest`.
    fn record<'t>(
        &mut self,
        (fields, target): (&[Field], Target<'_>),
        named: &[(&'t str, Place, &'t syntax::Expr)],
        rest: &[(usize, Place)],
        at: Place,
    ) -> Checked<Output> {
        let widths = rest
            .iter()
            .map(|(slot, _)| self.program.slots[*slot].table.fields.len());
        self.budget
            .spend(fields.len() * (1 + named.len() + widths.sum::<usize>()), at)?;
        let names = fields.iter().map(|it| &*it.name);
        let mut fillings = vec![None; fields.len()];
        for &(name, at, expr) in named {
            let (own, inner) = name
                .split_once('.')
                .map_or((name, None), |(own, inner)| (own, Some(inner)));
            let Some(position) = syntax::find(own, names.clone()) else {
                return at.fail(format!(
                    "{} has no field `{own}`, and AS renames a column; {}",
                    target.name(),
                    alternatives(own, names)
                ));
            };
            match (&mut fillings[position], inner) {
                (empty @ None, None) => *empty = Some(Filling::Expr(expr)),
                (empty @ None, Some(inner)) => {
                    *empty = Some(Filling::Named(vec![(inner, at, expr)]));
                }
                (Some(Filling::Named(others)), Some(inner)) => others.push((inner, at, expr)),
                _ => {
                    return at.fail(format!(
                        "the field `{own}` is selected twice; rename one with AS"
                    ));
                }
            }
        }
        let (slots, at) = (
            rest.iter().map(|it| it.0).collect::<Vec<_>>(),
            rest.first().map_or(at, |it| it.1),
        );
        let mut outputs = Vec::new();
        for (field, filling) in fields.iter().zip(fillings) {
            let name = &field.name;
            let filling = match (filling, &self.candidates(&slots, name)[..]) {
                (Some(filling), _) => filling,
                (None, [column]) => Filling::Column(*column, at),
                (None, []) => {
                    return at.fail(format!(
                        "nothing fills the field `{name}` of {}; select it, or write `… AS {name}`",
                        target.name()
                    ));
                }
                (None, _) => return at.fail(format!(
                    "two tables have the field `{name}`; select the one that you mean by its table"
                )),
            };
            let (ty, is_optional) = self.schema.without_option(&field.ty);
            let inner = Target {
                ty: if is_optional { ty } else { &field.ty },
                field: name,
                is_secret: target.is_secret || field.secret,
            };
            let output = match self.schema.resolve(ty) {
                Type::Option(_) => self.item(&filling, inner)?,
                _ => self.fill(&filling, inner, is_optional)?,
            };
            outputs.push((tag(name), output));
        }
        Ok(Output::Record(outputs))
    }

    /// Fills what cannot be left out, and so has its own option if it can be absent.
    fn item(&mut self, filling: &Filling<'_>, target: Target<'_>) -> Checked<Output> {
        match self.schema.resolve(target.ty) {
            Type::Option(ty) => Ok(Output::Option(
                self.fill(filling, Target { ty, ..target }, true)?.into(),
            )),
            _ => self.fill(filling, target, false),
        }
    }

    fn fill(
        &mut self,
        filling: &Filling<'_>,
        target: Target<'_>,
        is_optional: bool,
    ) -> Checked<Output> {
        let resolved = self.schema.resolve(target.ty);
        let (output, is_nullable, at) = match (filling, resolved) {
            (Filling::Named(named), Type::Record(fields)) if self.depth < DEPTH_MAX => {
                let joined = if is_optional {
                    self.left_joined(named)?
                } else {
                    0
                };
                self.depth += 1;
                let output = self.joined_record(joined, |checker| {
                    checker.record((fields, target), named, &[], named[0].1)
                })?;
                self.depth -= 1;
                return Ok(output);
            }
            (Filling::Named(named), _) => {
                return named[0].1.fail(format!("{} is no record", target.name()));
            }
            (
                Filling::Expr(syntax::Expr {
                    form: Form::Array(select),
                    ..
                }),
                Type::List(ty),
            ) => {
                return Ok(Output::List(
                    self.select(
                        select,
                        Purpose::Result(Target { ty, ..target }, Returns::Rows),
                    )?
                    .number,
                ));
            }
            (
                Filling::Expr(syntax::Expr {
                    form: Form::Subquery(select),
                    at,
                }),
                Type::Record(_),
            ) => {
                let added = self.select(select, Purpose::Result(target, Returns::One))?;
                (Output::One(added.number), !added.has_one_row, *at)
            }
            (
                Filling::Expr(syntax::Expr {
                    form: Form::Column(None, name),
                    at,
                }),
                Type::Record(fields),
            ) if !self.has_column(name)
                && let Ok(slot) = self.slot(name) =>
            {
                let joined = Slots::from(self.is_joined_alike(slot)) << slot;
                let record = self.joined_record(joined, |checker| {
                    checker.record((fields, target), &[], &[(slot, *at)], *at)
                })?;
                (record, joined != 0 && self.can_be_missing(slot), *at)
            }
            (Filling::Expr(tree), _) => {
                self.budget.spend(size(self.schema, target.ty), tree.at)?;
                let typed = self.expression(tree, Some(&Kind::of(self.schema, target.ty)))?;
                let is_nullable = typed.is_nullable;
                (self.value(typed, target, tree.at)?, is_nullable, tree.at)
            }
            (Filling::Column(column, at), _) => {
                let typed = self.column(*column);
                let is_nullable = typed.is_nullable;
                (self.value(typed, target, *at)?, is_nullable, *at)
            }
        };
        if is_nullable && !is_optional {
            return at.fail(format!(
                "this can be absent, but {} is required; make it optional, or use coalesce(…)",
                target.name()
            ));
        }
        Ok(output)
    }

    /// The slots of the plain columns among the items of a record, if the row of each can be missing. Otherwise none.
    fn left_joined(&mut self, named: &[(&str, Place, &syntax::Expr)]) -> Checked<Slots> {
        let mut slots = 0;
        for (.., expr) in named {
            if let Form::Column(table, name) = &expr.form
                && (table.is_some() || self.has_column(name))
            {
                let slot = self.resolve(table.as_ref(), name)?.slot;
                if !(self.can_be_missing(slot) && self.is_joined_alike(slot)) {
                    return Ok(0);
                }
                slots |= 1 << slot;
            }
        }
        Ok(slots)
    }

    /// False if one group can have rows with and without the row of this slot, because the absent keys of both are equal.
    fn is_joined_alike(&self, slot: usize) -> bool {
        let mut own = self
            .scopes
            .iter()
            .filter(|scope| scope.from.contains(&slot));
        own.all(|scope| !scope.has_group_by || scope.grouped.contains(&slot))
    }

    /// A record that is absent if the rows of some slots all are. Inside it, the row of a single slot is there.
    fn joined_record(
        &mut self,
        slots: Slots,
        record: impl FnOnce(&mut Self) -> Checked<Output>,
    ) -> Checked<Output> {
        let record = match slots.count_ones() {
            0 => return record(self),
            1 => {
                let slot = slots.ilog2() as usize;
                let is_left = std::mem::take(&mut self.program.slots[slot].is_left);
                let record = record(self)?;
                self.program.slots[slot].is_left = is_left;
                record
            }
            _ => record(self)?,
        };
        Ok(Output::IfJoined(slots, record.into()))
    }

    fn value(&mut self, typed: Typed, target: Target<'_>, at: Place) -> Checked<Output> {
        self.budget.spend(size(self.schema, target.ty), at)?;
        if typed.is_secret && !target.is_secret {
            return at.fail(format!(
                "this is secret, but {} is not; mark it as secret, or leave it out",
                target.name()
            ));
        }
        let (resolved, kind) = (
            self.schema.resolve(target.ty),
            Kind::of(self.schema, target.ty),
        );
        let advice = match (typed.kind.scale(), kind.scale()) {
            (Some(_), Some(scale)) => format!("; write `round(…, {scale})`"),
            _ => String::new(),
        };
        let misfit = format!(
            "this is {}, but {} is {kind}{advice}",
            typed.kind,
            target.name()
        );
        let (expr, encoding) = match (&typed.kind, &kind) {
            (Kind::Compound(own), Kind::Compound(wanted))
                if self.is_same(own, wanted, (target.is_secret, 0), at)? =>
            {
                (typed.expr, Encoding::Bytes(None))
            }
            (Kind::Enum(own), Kind::Text) => (
                typed.expr,
                Encoding::Variants(own.names.iter().map(|it| it.clone().into()).collect()),
            ),
            (Kind::Enum(own), Kind::Enum(wanted))
                if own.tags.iter().all(|it| wanted.tags.contains(it)) =>
            {
                (
                    typed.expr,
                    Encoding::Variants(own.tags.iter().map(Vec::from).collect()),
                )
            }
            (Kind::Decimal(0), Kind::Integer) => (typed.expr, encoding(resolved)),
            _ => (
                typed
                    .widened(&kind)
                    .map_or_else(|| at.fail(misfit), Ok)?
                    .expr,
                encoding(resolved),
            ),
        };
        Ok(match (expr, encoding) {
            (Expr::Column(column), Encoding::Bytes(None)) => Output::Copy(column),
            (expr, encoding) => Output::Value(expr, encoding, target.name()),
        })
    }

    /// Whether the bytes of one type are the same value in another, which keeps its secrets.
    fn is_same(
        &mut self,
        own: &Type,
        wanted: &Type,
        (is_secret, depth): (bool, usize),
        at: Place,
    ) -> Checked<bool> {
        self.budget.spend(size(self.schema, own), at)?;
        if own == wanted || depth == DEPTH_MAX {
            return Ok(own == wanted);
        }
        let (own, wanted) = (self.schema.resolve(own), self.schema.resolve(wanted));
        let mut pairs = Vec::new();
        match (own, wanted) {
            (Type::Record(own), Type::Record(wanted)) if own.len() == wanted.len() => {
                for (own, wanted) in own.iter().zip(wanted) {
                    if own.name != wanted.name
                        || own.default != wanted.default
                        || own.secret && !wanted.secret && !is_secret
                    {
                        return Ok(false);
                    }
                    pairs.push((&own.ty, &wanted.ty, is_secret || wanted.secret));
                }
            }
            (Type::List(_), Type::List(_))
            | (Type::Option(_), Type::Option(_))
            | (Type::Map(..), Type::Map(..)) => {
                pairs.extend(
                    own.children()
                        .into_iter()
                        .zip(wanted.children())
                        .map(|(own, wanted)| (own, wanted, is_secret)),
                );
            }
            _ => return Ok(own == wanted),
        }
        for (own, wanted, is_secret) in pairs {
            if !self.is_same(own, wanted, (is_secret, depth + 1), at)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// That of a resolved type.
fn encoding(ty: &Type) -> Encoding {
    match ty {
        Type::Bool => Encoding::Bool,
        Type::F32 => Encoding::F32,
        Type::F64 => Encoding::F64,
        Type::FixedBytes(length) => Encoding::Bytes(Some(*length as usize)),
        _ => ty
            .stored_integers()
            .map_or(Encoding::Bytes(None), Encoding::Integer),
    }
}
