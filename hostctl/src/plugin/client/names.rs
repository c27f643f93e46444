//! Identifiers for a plugin's names. They have only ASCII letters, digits and `_`, whatever the name was.

use std::collections::HashSet;

use heck::{ToLowerCamelCase, ToShoutySnakeCase, ToSnakeCase, ToUpperCamelCase};

/// What Go writes in capitals.
const INITIALISMS: &str = "api cpu dns http https id ip json sql tcp tls ttl uid uri url uuid";

/// How the words of an identifier are joined.
#[derive(Clone, Copy)]
pub(super) enum Case {
    Snake,
    Shouty,
    Camel,
    Pascal,
    /// With Go's initialisms: `orderID`.
    GoCamel,
    /// With Go's initialisms: `OrderID`.
    GoPascal,
}

impl Case {
    pub(super) fn apply(self, name: &str) -> String {
        let words = name.replace(|c: char| !c.is_ascii_alphanumeric(), " ");
        let words = match words.trim() {
            "" => "unnamed".into(),
            words if words.starts_with(|c: char| c.is_ascii_digit()) => format!("n{words}"),
            words => words.to_owned(),
        };
        match self {
            Self::Snake => words.to_snake_case(),
            Self::Shouty => words.to_shouty_snake_case(),
            Self::Camel => words.to_lower_camel_case(),
            Self::Pascal => words.to_upper_camel_case(),
            Self::GoPascal => words.to_snake_case().split('_').map(go_word).collect(),
            Self::GoCamel => {
                let words = words.to_snake_case();
                let (first, rest) = words.split_once('_').unwrap_or((&words, ""));
                first.to_owned() + &rest.split('_').map(go_word).collect::<String>()
            }
        }
    }
}

fn go_word(word: &str) -> String {
    if INITIALISMS.split(' ').any(|known| known == word) {
        word.to_ascii_uppercase()
    } else {
        word.to_upper_camel_case()
    }
}

/// Identifiers that must differ from each other.
pub(super) struct Scope {
    reserved: HashSet<&'static str>,
    taken: HashSet<String>,
}

impl Scope {
    /// `reserved` has lists of words: keywords, and what the generated code needs for itself.
    pub(super) fn new(reserved: &[&'static str]) -> Self {
        Self {
            reserved: reserved
                .iter()
                .flat_map(|list| list.split_whitespace())
                .collect(),
            taken: HashSet::new(),
        }
    }

    /// A new identifier. A reserved one gets `_`, and one that is taken a number.
    pub(super) fn take(&mut self, case: Case, name: &str) -> String {
        let wanted = case.apply(name);
        let mut identifier = wanted.clone();
        if self.reserved.contains(wanted.as_str()) {
            identifier.push('_');
        }
        let mut number = 1;
        while self.reserved.contains(identifier.as_str()) || !self.taken.insert(identifier.clone())
        {
            number += 1;
            identifier = format!("{wanted}{number}");
        }
        identifier
    }

    /// A new identifier for each name.
    pub(super) fn take_all(
        &mut self,
        case: Case,
        names: impl IntoIterator<Item: AsRef<str>>,
    ) -> Vec<String> {
        let names = names.into_iter();
        names.map(|name| self.take(case, name.as_ref())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_becomes_a_distinct_identifier() {
        let names = [
            "type", "type", "a-b", "a_b", "a b2", "2nd", "größe", "*/", "\n",
        ];
        assert_eq!(
            Scope::new(&["type"]).take_all(Case::Snake, names).join(" "),
            "type_ type2 a_b a_b2 a_b22 n2nd gr_e unnamed unnamed2"
        );
    }

    #[test]
    fn go_has_initialisms() {
        assert_eq!(Case::GoPascal.apply("order-id"), "OrderID");
        assert_eq!(Case::GoCamel.apply("id_of_url"), "idOfURL");
    }
}
