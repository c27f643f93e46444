//! Reads the methods with `#[may_see]` and `#[may_change]`, and writes the constants by which the SDK describes and runs them.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::spanned::Spanned as _;
use syn::{Attribute, Error, FnArg, Ident, ImplItemFn, LitStr, Meta, Result, Type, parse_quote};

use crate::parameter::last_name;
use crate::plugin::list;

/// What differs between the two attributes.
pub(crate) struct Action {
    /// Its name in the schema.
    name: &'static str,
    /// The argument that lists the fields which are not checked.
    fields: &'static str,
    /// The largest number of parameters.
    parameters_max: usize,
    /// The message for a method with other parameters.
    form: &'static str,
}

pub(crate) const SEE: Action = Action {
    name: "see",
    fields: "public_fields",
    parameters_max: 2,
    form: "a method with #[may_see] takes `(view: &View, row: Row)`, with the row of a table by value",
};

pub(crate) const CHANGE: Action = Action {
    name: "change",
    fields: "shared_fields",
    parameters_max: 3,
    form: "a method with #[may_change] takes `(view: &View, row: Row)` or `(view: &View, row: Row, change: Change<Row>)`, \
           with the row of a table by value",
};

/// Checks a method, and returns its `OwnershipInfo`. The spans make an error about the row or the result point to the method.
pub(crate) fn describe(
    action: &Action,
    owner: &Ident,
    method: &mut ImplItemFn,
    attribute: &Attribute,
) -> Result<TokenStream> {
    let (mut fields, mut except) = (Vec::<LitStr>::new(), Vec::<LitStr>::new());
    if !matches!(attribute.meta, Meta::Path(_)) {
        attribute.parse_nested_meta(|meta| {
            if meta.path.is_ident(action.fields) {
                fields.extend(list(&meta)?);
            } else if meta.path.is_ident("except") {
                except.extend(list(&meta)?);
            } else {
                let fields = action.fields;
                return Err(meta.error(format!(
                    "expected `{fields} = [\"field\"]` or `except = [\"command\"]`; the table is that of the row's type"
                )));
            }
            Ok(())
        })?;
    }
    method.attrs.push(parse_quote!(#[allow(
        clippy::needless_pass_by_value,
        reason = "the row is decoded for this call"
    )]));
    let (row, change) = parameters(action, method)?;
    let (name, ident) = (action.name, &method.sig.ident);
    let (view, stored, words) = (quote!(view), quote!(stored), quote!(_words));
    let checked = quote_spanned!(row.span() => <#row as __sdk::CheckedRow>);
    let change = change.map(|ty| quote_spanned!(ty.span() => __sdk::decode_change::<#row>(#words)));
    let call = quote_spanned! { ident.span() =>
        __sdk::OwnershipResult::allows(#owner::#ident(#view, #checked::from_row(#stored), #change))
    };
    Ok(quote! {
        __sdk::OwnershipInfo {
            table: #checked::TABLE_NAME,
            action: #name,
            fields: &[#(#fields),*],
            except: &[#(#except),*],
            run: |#view, #stored, #words| #call,
        }
    })
}

/// Checks the parameters, and returns the types of the row and of the change.
fn parameters<'a>(action: &Action, method: &'a ImplItemFn) -> Result<(&'a Type, Option<&'a Type>)> {
    let types = method.sig.inputs.iter().map(|input| match input {
        FnArg::Typed(typed) => Some(&*typed.ty),
        FnArg::Receiver(_) => None,
    });
    match types.collect::<Option<Vec<_>>>().as_deref() {
        Some(all @ [Type::Reference(view), row @ Type::Path(_), change @ ..])
            if all.len() <= action.parameters_max
                && last_name(&view.elem).as_deref() == Some("View")
                && change.iter().all(|ty| matches!(ty, Type::Path(_))) =>
        {
            Ok((row, change.first().copied()))
        }
        _ => Err(Error::new_spanned(&method.sig, action.form)),
    }
}

#[cfg(test)]
mod tests {
    use proc_macro2::TokenStream;

    use crate::expand::plugin;

    #[test]
    fn mistakes_are_explained() {
        for (method, advice) in [
            ("#[may_see] fn a(ctx: &Context, r: R) {}", "view: &View"),
            ("#[may_see] fn a(v: &View) {}", "row: Row"),
            ("#[may_see] fn a(&self, v: &View, r: R) {}", "view: &View"),
            ("#[may_see] fn a(v: &View, r: &R) {}", "by value"),
            ("#[may_see] fn a(v: &View, r: R, c: C) {}", "row: Row)`,"),
            ("#[may_change] fn a(v: &View, r: R, c: &C) {}", "Change<"),
            ("#[may_see(shared_fields = [])] fn a() {}", "public_fields"),
            ("#[may_change(table = R)] fn a() {}", "shared_fields"),
            ("#[may_see] #[may_change] fn a() {}", "one of"),
        ] {
            let block = format!("impl Plugin {{ {method} }}").parse().unwrap();
            let error = plugin(TokenStream::new(), block).unwrap_err();
            assert!(error.to_string().contains(advice), "{method}: {error}");
        }
    }
}
