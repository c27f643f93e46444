//! Names that can be a plugin's, a package's and a type's.

use heck::ToUpperCamelCase as _;
use hostd_codegen::RUST_KEYWORDS;
use hostd_plugin_build::Language;

use crate::Error;

/// Longest name that hostd takes.
const BYTES_MAX: usize = 64;

/// What cargo and the compiler keep for themselves, as far as a plugin's name can spell it.
const RESERVED: &str = "alloc core hostd-sdk hostd-testing proc-macro std test union";

/// Checks that both hostd and the language's build tool take a name.
pub(super) fn check(name: &str, language: Language) -> Result<(), Error> {
    let mut bytes = name.bytes();
    let is_well_formed = bytes.next().is_some_and(|first| first.is_ascii_lowercase())
        && bytes.all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
        && name.len() <= BYTES_MAX;
    if !is_well_formed {
        return Err(Error::Usage(format!(
            "{name:?} cannot be a plugin's name: a lowercase letter, then lowercase letters, digits and dashes, {BYTES_MAX} at most; choose one with --name"
        )));
    }
    let mut reserved = RUST_KEYWORDS.split(' ').chain(RESERVED.split(' '));
    if language == Language::Rust && reserved.any(|word| word == name) {
        return Err(Error::Usage(format!(
            "{name:?} cannot be a crate's name: Rust keeps it for itself; choose another with --name"
        )));
    }
    Ok(())
}

/// The name of the type: `page-votes` becomes `PageVotes`.
pub(super) fn type_name(name: &str) -> String {
    name.to_upper_camel_case()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_their_types() {
        for (name, expected) in [
            ("votes", "Votes"),
            ("page-votes2", "PageVotes2"),
            ("a--b-", "AB"),
        ] {
            check(name, Language::Rust).unwrap();
            assert_eq!(type_name(name), expected);
        }
        let long = "x".repeat(65);
        for name in [
            "", "Votes", "2nd", "-a", "my_votes", "é", "a b", "fn", "std", &long,
        ] {
            assert!(check(name, Language::Rust).is_err(), "{name}");
        }
        assert!(check("match", Language::Go).is_ok());
    }
}
