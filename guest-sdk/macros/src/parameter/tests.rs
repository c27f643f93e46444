use syn::parse_quote;

use super::*;

fn parse(mut argument: FnArg) -> Result<Parameter> {
    Parameter::parse(0, &mut argument)
}

fn usage(arguments: Vec<FnArg>) -> Result<String> {
    let mut parameters = arguments
        .into_iter()
        .map(parse)
        .collect::<Result<Vec<_>>>()?;
    arrange(&mut parameters)?;
    Ok(crate::help::usage("c", &parameters))
}

fn error(arguments: Vec<FnArg>) -> String {
    usage(arguments).expect_err("it has a mistake").to_string()
}

#[test]
fn types_and_attributes_give_the_shape() {
    let usage = usage(vec![
        parse_quote!(key: Key),
        parse_quote!(value: &[u8]),
        parse_quote!(r#type: Option<&str>),
        parse_quote!(#[keyword("EX")] in_seconds: Option<i64>),
        parse_quote!(#[flag("NX")] only_new: bool),
    ]);
    assert_eq!(usage.unwrap(), "c key value [type] [EX in-seconds] [NX]");
}

#[test]
fn repeated_arguments() {
    assert_eq!(
        usage(vec![parse_quote!(#[optional] keys: Vec<Key>)]).unwrap(),
        "c [keys ...]"
    );
    assert!(error(vec![parse_quote!(#[optional] key: Key)]).contains("is for a `Vec`"));
    assert_eq!(
        usage(vec![parse_quote!(keys: Vec<Key>)]).unwrap(),
        "c keys [keys ...]"
    );
    assert_eq!(
        usage(vec![parse_quote!(keys: &[Key])]).unwrap(),
        "c keys [keys ...]"
    );
    assert_eq!(
        usage(vec![
            parse_quote!(#[names("key", "value")] pairs: Vec<(Key, Vec<u8>)>)
        ])
        .unwrap(),
        "c key value [key value ...]"
    );
    assert_eq!(usage(vec![parse_quote!(b: Vec<u8>)]).unwrap(), "c b");
}

#[test]
fn a_vec_that_cannot_be_repeated_is_one_argument() {
    let list: FnArg = parse_quote!(a: Vec<i64>);
    for (arguments, expected) in [
        (vec![list.clone(), parse_quote!(b: bool)], "c a b"),
        (vec![list.clone(), parse_quote!(b: &[i64])], "c a b [b ...]"),
        (vec![list, parse_quote!(#[flag("B")] b: bool)], "c a [B]"),
        (vec![parse_quote!(a: Option<Vec<i64>>)], "c [a]"),
        (vec![parse_quote!(#[list] a: Vec<(i64, i64)>)], "c a"),
    ] {
        assert_eq!(usage(arguments).unwrap(), expected);
    }
}

#[test]
fn parameters_are_passed_as_the_method_takes_them() {
    let pass = |argument| parse(argument).unwrap().pass().to_string();
    assert_eq!(pass(parse_quote!(a: String)), "argument_0");
    assert_eq!(pass(parse_quote!(a: &str)), "& argument_0");
    assert_eq!(pass(parse_quote!(a: &[Key])), "& argument_0");
    assert_eq!(
        pass(parse_quote!(a: Option<&str>)),
        "argument_0 . as_deref ()"
    );
    assert_eq!(
        pass(parse_quote!(a: Option<&[u8]>)),
        "argument_0 . as_deref ()"
    );
    assert_eq!(
        pass(parse_quote!(a: Option<&Key>)),
        "argument_0 . as_ref ()"
    );
}

#[test]
fn mistakes_are_explained() {
    assert!(error(vec![parse_quote!(&self)]).contains("no `self`"));
    assert!(error(vec![parse_quote!((a, b): (i64, i64))]).contains("plain name"));
    assert!(error(vec![parse_quote!(#[list] x: Vec<u8>)]).contains("#[list] is for"));
    assert!(error(vec![parse_quote!(#[flag("NX")] nx: i64)]).contains("`bool`"));
    assert!(error(vec![parse_quote!(#[keyword("EX")] s: i64)]).contains("Option<T>"));
    assert!(error(vec![parse_quote!(#[keyword("A B")] s: Option<i64>)]).contains("one word"));
    assert!(error(vec![parse_quote!(pairs: Vec<(Key, i64)>)]).contains("#[names("));
    assert!(error(vec![parse_quote!(#[names("argument_0")] k: Key)]).contains("`Vec` of tuples"));
    assert!(error(vec![parse_quote!(x: Option<Vec<Key>>)]).contains("access rules"));
    assert!(error(vec![parse_quote!(#[key] #[list] x: Vec<String>)]).contains("access rules"));
    assert!(error(vec![parse_quote!(x: &mut i64)]).contains("&mut"));
}

#[test]
fn the_order_must_be_readable() {
    let optional: FnArg = parse_quote!(a: Option<i64>);
    let required: FnArg = parse_quote!(b: i64);
    let repeated: FnArg = parse_quote!(#[names("a", "b")] c: Vec<(i64, i64)>);
    let flag: FnArg = parse_quote!(#[flag("D")] d: bool);
    let check = |arguments: &[&FnArg]| error(arguments.iter().copied().cloned().collect());
    assert!(check(&[&optional, &required]).contains("cannot follow"));
    assert!(check(&[&repeated, &required]).contains("nothing can follow"));
    assert!(check(&[&optional, &repeated]).contains("left out"));
    assert!(check(&[&flag, &required]).contains("keywords and flags"));
    assert!(check(&[&repeated, &flag]).contains("no keywords"));
    assert!(check(&[&flag, &flag]).contains("another argument"));
}
