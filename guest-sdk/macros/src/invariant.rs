//! Reads the methods with `#[invariant]`, and writes the constants by which the SDK describes and runs them.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::spanned::Spanned as _;
use syn::{
    Attribute, Error, FnArg, Ident, ImplItemFn, Meta, Result, ReturnType, Type, parse_quote,
};

use crate::help;
use crate::methods::Methods;
use crate::parameter::{display_name, last_name};

const FORM: &str = "an invariant has no arguments: it takes `(view: &View)`, or `(view: &View, row: Row)` to check each \
                    row of a table";

/// A method with `#[invariant]`.
pub(crate) struct Invariant {
    method: Ident,
    name: String,
    summary: String,
    /// The type of the rows, if it checks each row of a table.
    row: Option<Type>,
}

impl Invariant {
    pub(crate) fn parse(method: &mut ImplItemFn, attribute: &Attribute) -> Result<Self> {
        if !matches!(attribute.meta, Meta::Path(_)) {
            let message = "#[invariant] takes no arguments: it has the method's name, and the table of its row's type";
            return Err(Error::new_spanned(attribute, message));
        }
        let ident = method.sig.ident.clone();
        let name = display_name(&ident);
        if name.contains(char::is_uppercase) {
            return Err(Error::new(
                ident.span(),
                "an invariant has a lowercase name",
            ));
        }
        if let ReturnType::Type(_, ty) = &method.sig.output
            && last_name(ty).as_deref() == Some("bool")
        {
            let message = "an invariant says what is wrong: return `Result<()>`, and fail with \
                           `ensure!(condition, \"message\")`";
            return Err(Error::new_spanned(ty, message));
        }
        method.attrs.push(parse_quote!(#[allow(
            clippy::needless_pass_by_value,
            reason = "the row is decoded for this call"
        )]));
        Ok(Self {
            method: ident,
            name,
            summary: help::from_docs(&method.attrs).summary,
            row: row(method)?,
        })
    }

    /// Its `InvariantInfo`. The spans make an error about the row or the result point to the method.
    fn describe(&self, owner: &Ident) -> TokenStream {
        let (method, name, summary) = (&self.method, &self.name, &self.summary);
        let (view, stored) = (quote!(view), quote!(_stored));
        let row = self.row.as_ref();
        let table = row.map_or_else(
            || quote!(::core::option::Option::None),
            |row| quote_spanned!(row.span() => ::core::option::Option::Some(<#row as __sdk::CheckedRow>::TABLE_NAME)),
        );
        let row = row.map(
            |row| quote_spanned!(row.span() => <#row as __sdk::CheckedRow>::from_row(#stored)),
        );
        let call = quote_spanned!(method.span() => __sdk::InvariantResult::into_outcome(#owner::#method(#view, #row)));
        quote! {
            __sdk::InvariantInfo { name: #name, summary: #summary, table: #table, run: |#view, #stored| #call }
        }
    }
}

/// Checks the parameters, and returns the type of the row if there is one.
fn row(method: &ImplItemFn) -> Result<Option<Type>> {
    let inputs: Vec<&FnArg> = method.sig.inputs.iter().collect();
    let (view, row) = match inputs[..] {
        [FnArg::Typed(view)] => (&*view.ty, None),
        [FnArg::Typed(view), FnArg::Typed(row)] => (&*view.ty, Some(&*row.ty)),
        _ => return Err(Error::new_spanned(&method.sig, FORM)),
    };
    let target = match view {
        Type::Reference(reference) => last_name(&reference.elem),
        _ => None,
    };
    match (target.as_deref(), row) {
        (Some("View"), Some(Type::Reference(row))) => {
            let message = "an invariant has no arguments, and takes the row of a table by value";
            Err(Error::new_spanned(row, message))
        }
        (Some("View"), _) => Ok(row.cloned()),
        (Some("Context"), _) => Err(Error::new_spanned(
            view,
            "an invariant cannot write: it takes `&View`",
        )),
        _ => Err(Error::new_spanned(view, FORM)),
    }
}

/// The `INVARIANTS` of a block.
pub(crate) fn describe(methods: &Methods) -> TokenStream {
    let described = methods
        .invariants
        .iter()
        .map(|one| one.describe(&methods.owner));
    quote!(&[#(#described),*])
}

#[cfg(test)]
mod tests {
    use proc_macro2::TokenStream;

    use crate::expand::plugin;

    #[test]
    fn mistakes_are_explained() {
        for (method, advice) in [
            ("#[invariant] fn a(ctx: &Context) {}", "cannot write"),
            ("#[invariant] fn a() {}", "view: &View"),
            ("#[invariant] fn a(&self, v: &View) {}", "view: &View"),
            ("#[invariant] fn a(row: Row) {}", "view: &View, row"),
            ("#[invariant] fn a(v: &View, a: A, b: B) {}", "no arguments"),
            ("#[invariant] fn a(v: &View, row: &Row) {}", "by value"),
            ("#[invariant] fn a(v: &View) -> bool {}", "ensure!"),
            ("#[invariant] fn isTrue(v: &View) {}", "lowercase"),
            ("#[invariant(each = A)] fn a(v: &View) {}", "row's type"),
            ("#[invariant] #[read] fn a(v: &View) {}", "one of"),
        ] {
            let block = format!("impl Plugin {{ {method} }}").parse().unwrap();
            let error = plugin(TokenStream::new(), block).unwrap_err();
            assert!(error.to_string().contains(advice), "{method}: {error}");
        }
    }
}
