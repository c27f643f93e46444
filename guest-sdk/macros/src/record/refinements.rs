//! Reads what follows the name of an index: its fields, some of them in `lower(…)`, and the conditions after `where`.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::parse::ParseStream;
use syn::spanned::Spanned as _;
use syn::{BinOp, Error, Expr, Ident, Result, Token, UnOp, parenthesized, token};

use super::shape::{Field, find_fields};

/// What makes an index ignore case, or partial.
#[derive(Default)]
pub(super) struct Refinements {
    ignore_case: Vec<String>,
    /// Expressions for the SDK's `refine`.
    conditions: Vec<TokenStream>,
}

impl Refinements {
    /// Also returns the index's fields.
    pub(super) fn parse<'all>(
        input: ParseStream<'_>,
        all: &'all [Field],
    ) -> Result<(Vec<&'all Field>, Self)> {
        let parts = if input.peek(token::Paren) {
            let content;
            parenthesized!(content in input);
            Vec::from_iter(content.parse_terminated(part, Token![,])?)
        } else {
            vec![part(input)?]
        };
        let (idents, are_lower): (Vec<_>, Vec<_>) = parts.into_iter().unzip();
        let fields = find_fields(all, &idents)?;
        let lower = fields
            .iter()
            .zip(are_lower)
            .filter(|(_, is_lower)| *is_lower);
        let mut refinements = Self {
            ignore_case: lower.map(|(field, _)| field.name().to_owned()).collect(),
            ..Self::default()
        };
        if input.parse::<Option<Token![where]>>()?.is_some() {
            refinements.add_conditions(&input.parse()?, all)?;
        }
        Ok((fields, refinements))
    }

    fn add_conditions(&mut self, condition: &Expr, all: &[Field]) -> Result<()> {
        let expected = || {
            let message = "expected `field.is_none()`, `field.is_some()`, `field == constant`, `field` or `!field`, joined by `&&`";
            Error::new_spanned(condition, message)
        };
        let field = |name: &Expr| -> Result<&Field> {
            let Expr::Path(name) = name else {
                return Err(expected());
            };
            let ident = name.path.get_ident().ok_or_else(expected)?;
            Ok(find_fields(all, std::slice::from_ref(ident))?[0])
        };
        let (field, function, argument) = match condition {
            Expr::Binary(both) if matches!(both.op, BinOp::And(_)) => {
                self.add_conditions(&both.left, all)?;
                return self.add_conditions(&both.right, all);
            }
            Expr::Binary(test) if matches!(test.op, BinOp::Eq(_)) => {
                let value = constant(&test.right);
                (field(&test.left)?, quote!(equal), quote!(&(#value)))
            }
            Expr::MethodCall(call)
                if call.args.is_empty()
                    && (call.method == "is_none" || call.method == "is_some") =>
            {
                let is_present = call.method == "is_some";
                (
                    field(&call.receiver)?,
                    quote!(presence),
                    quote!(#is_present),
                )
            }
            Expr::Unary(not) if matches!(not.op, UnOp::Not(_)) => {
                (field(&not.expr)?, quote!(equal), quote!(&false))
            }
            name => (field(name)?, quote!(equal), quote!(&true)),
        };
        let (name, ty) = (field.name(), &field.ty);
        self.conditions.push(
            quote_spanned!(condition.span() => ::hostd_sdk::schema::indexes::#function::<#ty>(#name, #argument)),
        );
        Ok(())
    }

    /// A statement that declares them in `types`; nothing for a plain index.
    pub(super) fn declare(&self, index: &str) -> TokenStream {
        let (ignore_case, conditions) = (&self.ignore_case, &self.conditions);
        if ignore_case.is_empty() && conditions.is_empty() {
            return quote!();
        }
        quote!(::hostd_sdk::schema::indexes::refine(types, #index, &[#(#ignore_case),*], &[#(#conditions),*]);)
    }

    /// Whether both are written alike.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.declare("").to_string() == other.declare("").to_string()
    }
}

/// A field, and whether it stands in `lower(…)`.
fn part(input: ParseStream<'_>) -> Result<(Ident, bool)> {
    let first: Ident = input.parse()?;
    if !input.peek(token::Paren) {
        return Ok((first, false));
    }
    if first != "lower" {
        return Err(Error::new(
            first.span(),
            "expected a field, or `lower(field)`",
        ));
    }
    let content;
    parenthesized!(content in input);
    Ok((content.parse()?, true))
}

/// Converts a string literal to the field's type, also inside `Some`.
fn constant(value: &Expr) -> TokenStream {
    match value {
        Expr::Lit(literal) if matches!(literal.lit, syn::Lit::Str(_)) => {
            quote!(::core::convert::Into::into(#literal))
        }
        Expr::Call(call) if matches!(&*call.func, Expr::Path(it) if it.path.is_ident("Some")) => {
            let (function, arguments) = (&call.func, call.args.iter().map(constant));
            quote!(#function(#(#arguments),*))
        }
        _ => quote!(#value),
    }
}
