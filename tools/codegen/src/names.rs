//! Identifiers for a plugin's names. They have only ASCII letters, digits and `_`, whatever the name was.
//!
//! An identifier comes from its own name, never from a position. Otherwise a program would mean another variant or field
//! once the plugin has added one, and would still compile.

use std::collections::{HashMap, HashSet};

use heck::{ToLowerCamelCase, ToShoutySnakeCase, ToSnakeCase, ToUpperCamelCase};

/// What Go writes in capitals.
const INITIALISMS: &str = "api cpu dns http https id ip json sql tcp tls ttl uid uri url uuid";

/// Characters that only separate or enclose words.
const PUNCTUATION: &str = "_.,:;/\\()[]{}\"'`";
/// Characters of a type's name. Names of nested types grow with their depth.
const TYPE_CHARS_MAX: usize = 100;
/// Digits of the hash that tells similar names apart.
const HASH_DIGITS: usize = 6;

/// What an identifier is made of: one or more names of the plugin, and words of the generator.
#[derive(Clone)]
pub(super) struct Name {
    /// The parts, with spaces between them.
    pub words: String,
    /// Of the exact spelling of each part. Programs contain its digits, so the way to compute it must never change.
    hash: blake3::Hash,
}

impl<T: AsRef<str>> From<T> for Name {
    fn from(name: T) -> Self {
        Self {
            words: spell(name.as_ref()),
            hash: blake3::hash(name.as_ref().as_bytes()),
        }
    }
}

impl Name {
    /// A name of two parts, such as a command's name and `options`.
    pub(super) fn join(first: impl Into<Self>, second: impl Into<Self>) -> Self {
        let (first, second) = (first.into(), second.into());
        Self {
            words: format!("{} {}", first.words, second.words),
            hash: blake3::hash([*first.hash.as_bytes(), *second.hash.as_bytes()].as_flattened()),
        }
    }

    /// The same words for something else, such as the value of a map and not its key.
    pub(super) fn at(&self, place: &str) -> Self {
        Self {
            words: self.words.clone(),
            ..Self::join(self.clone(), place)
        }
    }

    /// The name, cut to the length that a type may have.
    pub(super) fn shortened(&self) -> Self {
        Self {
            words: self.words.chars().take(TYPE_CHARS_MAX).collect(),
            hash: self.hash,
        }
    }
}

/// Writes out the characters at both ends that an identifier would lose without a trace, so that `A+` never passes for
/// `A`. Those in the middle separate words, except for the sign in `UTC+1`.
fn spell(name: &str) -> String {
    let is_kept = |c: char| c.is_ascii_alphanumeric();
    let middle = name.find(is_kept).zip(name.rfind(is_kept));
    let words = name.char_indices().map(|(at, c)| {
        let stays = match middle {
            None => false,
            Some((first, last)) if (first..=last).contains(&at) => {
                c != '+' || !name.as_bytes()[at + 1].is_ascii_digit()
            }
            // Angle brackets enclose words only in pairs, as in `Page<Order>`.
            _ if "<>".contains(c) => name.contains('<') && name.contains('>'),
            _ => c.is_whitespace() || PUNCTUATION.contains(c),
        };
        if stays {
            c.to_string()
        } else {
            format!(" {} ", word_for(c))
        }
    });
    words.collect()
}

fn word_for(symbol: char) -> String {
    let word = match symbol {
        '+' => "plus",
        '-' => "minus",
        '*' => "star",
        '/' => "slash",
        '#' => "sharp",
        '%' => "percent",
        '<' => "less",
        '=' => "equal",
        '>' => "greater",
        '!' => "bang",
        '?' => "question",
        '$' => "dollar",
        '@' => "at",
        '&' => "and",
        '|' => "pipe",
        '^' => "caret",
        '~' => "tilde",
        _ => return format!("u{:04x}", u32::from(symbol)),
    };
    word.into()
}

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
///
/// Each call names all things of one kind, such as the types or the commands. A kind that is named earlier has priority.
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

    /// The identifier of the only thing of its kind, such as the client's class.
    pub(super) fn take_only(&mut self, case: Case, name: &str) -> String {
        let identifier = self.free(case, name);
        self.taken.insert(identifier.clone());
        identifier
    }

    /// An identifier for each name, whatever their order. If several would have the same, none gets it, because a program
    /// may know it as any of them. Each gets its hash appended.
    pub(super) fn take_all(
        &mut self,
        case: Case,
        names: impl IntoIterator<Item: Into<Name>>,
    ) -> Vec<String> {
        let names: Vec<Name> = names.into_iter().map(Into::into).collect();
        let wanted: Vec<_> = names
            .iter()
            .map(|name| self.free(case, &name.words))
            .collect();
        let mut claims = HashMap::<_, usize>::new();
        for identifier in &wanted {
            *claims.entry(identifier).or_default() += 1;
        }
        self.taken.extend(wanted.iter().cloned());
        let identifiers = names.iter().zip(&wanted).map(|(name, wanted)| {
            if claims[wanted] == 1 {
                return wanted.clone();
            }
            let hash = name.hash.to_hex();
            self.take_only(case, &format!("{} x{}", name.words, &hash[..HASH_DIGITS]))
        });
        identifiers.collect()
    }

    /// As [`Self::take_all`], for things of one kind that have different owners, such as the constants of all enums.
    pub(super) fn take_groups(
        &mut self,
        case: Case,
        groups: impl IntoIterator<Item: IntoIterator<Item = Name>>,
    ) -> Vec<Vec<String>> {
        let groups: Vec<Vec<Name>> = groups.into_iter().map(Vec::from_iter).collect();
        let mut all = self.take_all(case, groups.concat()).into_iter();
        let groups = groups.iter();
        groups
            .map(|group| all.by_ref().take(group.len()).collect())
            .collect()
    }

    /// As [`Self::take_groups`], for things of which an owner has one or none.
    pub(super) fn take_some(
        &mut self,
        case: Case,
        names: impl IntoIterator<Item = Option<Name>>,
    ) -> Vec<Option<String>> {
        let groups = self.take_groups(case, names).into_iter();
        groups.map(|mut group| group.pop()).collect()
    }

    /// An identifier that is not taken. A reserved one gets `_`, and one that an earlier kind has gets a number.
    fn free(&self, case: Case, words: &str) -> String {
        let wanted = case.apply(words);
        let mut identifier = wanted.clone();
        if self.reserved.contains(wanted.as_str()) {
            identifier.push('_');
        }
        let mut number = 1;
        while self.reserved.contains(identifier.as_str()) || self.taken.contains(&identifier) {
            number += 1;
            identifier = format!("{wanted}{number}");
        }
        identifier
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identifiers(case: Case, names: &[&str]) -> Vec<String> {
        Scope::new(&["type"]).take_all(case, names)
    }

    #[test]
    fn punctuation_only_separates_words() {
        let names = [
            "type",
            "a-b",
            "_id",
            "2nd",
            "größe",
            "svg+xml",
            "Page<Order>",
            "x (y)",
        ];
        assert_eq!(
            identifiers(Case::Snake, &names).join(" "),
            "type_ a_b id n2nd gr_e svg_xml page_order x_y"
        );
    }

    #[test]
    fn symbols_at_the_ends_are_written_out() {
        let names = ["A+", "A", "A-", "-1", "<=", "UTC+1", "UTC-1", "µs", "是"];
        assert_eq!(
            identifiers(Case::Shouty, &names).join(" "),
            "A_PLUS A A_MINUS MINUS_1 LESS_EQUAL UTC_PLUS_1 UTC_1 U00B5_S U662F"
        );
    }

    #[test]
    fn an_identifier_keeps_its_meaning_when_a_name_is_added() {
        let all = ["A", "a", "A+", "a plus", "a2", "a-2", "type", "Type", ""];
        for case in [Case::Snake, Case::GoPascal] {
            for chosen in 0..1 << all.len() {
                let names = (0..all.len()).filter(|bit| chosen >> bit & 1 == 1);
                let names: Vec<_> = names.map(|bit| all[bit]).collect();
                let Some((_, old)) = names.split_first() else {
                    continue;
                };
                let after = identifiers(case, &names).into_iter().zip(&names);
                let after: HashMap<_, _> = after.collect();
                assert_eq!(after.len(), names.len());
                for (identifier, name) in identifiers(case, old).iter().zip(old) {
                    assert!(
                        after.get(identifier).is_none_or(|now| *now == name),
                        "{after:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn go_has_initialisms() {
        assert_eq!(Case::GoPascal.apply("order-id"), "OrderID");
        assert_eq!(Case::GoCamel.apply("id_of_url"), "idOfURL");
    }
}
