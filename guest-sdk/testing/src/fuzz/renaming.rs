//! The names of the second tenant: `ada2` for `ada`, also in `ada@example.com`.

use std::collections::BTreeMap;

use hostd_schema::uuid;

use super::dictionary::Dictionary;
use super::step::Caller;

/// How a word becomes another.
#[derive(Clone, Copy)]
pub(super) enum Style {
    Longer,
    /// For a plugin that takes only letters, or a fixed length.
    SameLength,
}

/// The words that have been replaced, in lowercase.
#[derive(Default)]
pub(super) struct Renaming(BTreeMap<String, Style>);

fn is_separator(c: char) -> bool {
    !c.is_alphanumeric() && c != '_' && c != '-'
}

/// A text before, in and after the word that tells it from others of its kind: the last, or that before the `@` of an address.
fn split(text: &str) -> [&str; 3] {
    let start = text
        .split('@')
        .next()
        .unwrap_or(text)
        .trim_end_matches(is_separator);
    let word = start.rsplit(is_separator).next().unwrap_or(start);
    [
        &start[..start.len() - word.len()],
        word,
        &text[start.len()..],
    ]
}

impl Style {
    /// Another value like this one.
    pub(super) fn value(self, text: &str) -> String {
        let [before, word, after] = split(text);
        format!("{before}{}{after}", self.word(word))
    }

    fn word(self, word: &str) -> String {
        let Some(first) = word.chars().next() else {
            return String::new();
        };
        if matches!(self, Self::Longer) && uuid::parse(word).is_none() {
            // A script that has `evt_1` may have `evt_12` too.
            let end = if word.ends_with(char::is_numeric) {
                "02"
            } else {
                "2"
            };
            return format!("{word}{end}");
        }
        // A hexadecimal digit stays one.
        let other = match u8::try_from(first) {
            Ok(last @ (b'9' | b'f' | b'F' | b'z' | b'Z')) => last - 5,
            Ok(byte) if byte.is_ascii_alphanumeric() => byte + 1,
            _ => b'x',
        };
        format!("{}{}", char::from(other), &word[first.len_utf8()..])
    }
}

impl Renaming {
    /// Whether a text can be a name, unlike a date or an amount.
    pub(super) fn is_name(text: &str) -> bool {
        text.starts_with(char::is_alphabetic)
    }

    /// Replaces a user's name from now on, and those of its claims that are no constants, as a role is.
    pub(super) fn add_user(&mut self, user: &Caller, dictionary: &Dictionary) {
        let claims = user.claims.iter().flatten().map(|it| &it.1);
        let claims = claims
            .filter(|it| !dictionary.has(it))
            .map(|it| split(it)[1]);
        for word in claims
            .filter(|it| !dictionary.has(it))
            .chain([split(user.user())[1]])
        {
            self.0.insert(word.to_lowercase(), Style::Longer);
        }
    }

    /// Notes that a value has got a new name. The words of a sentence may mean something else elsewhere.
    pub(super) fn note(&mut self, old: &str, new: &str) {
        let mut styles = [Style::Longer, Style::SameLength].into_iter();
        if let Some(style) = styles.find(|it| it.value(old) == new)
            && !old.contains(' ')
        {
            self.0.entry(split(old)[1].to_lowercase()).or_insert(style);
        }
    }

    /// A text with all the replacements so far.
    pub(super) fn known(&self, text: &str) -> String {
        let replace = |part: &str| {
            let word = part.trim_end_matches(is_separator);
            let style = self.0.get(&word.to_lowercase());
            style.map_or_else(|| part.to_owned(), |it| it.word(word) + &part[word.len()..])
        };
        text.split_inclusive(is_separator).map(replace).collect()
    }

    /// The second tenant's user in place of this one, with the same issuer.
    pub(super) fn user(&self, user: &Caller) -> Caller {
        let mut other = user.clone();
        other.name = Style::Longer.value(&user.name);
        for (_, value) in other.claims.iter_mut().flatten() {
            *value = self.known(value);
        }
        other
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_name_keeps_the_form_of_the_old() {
        let id = "f0000000-0000-4000-8000-000000000001";
        for (old, longer, same_length) in [
            ("Ada@example.com", "Ada2@example.com", "Bda@example.com"),
            ("evt_1", "evt_102", "fvt_1"),
            ("Größe zählt!", "Größe zählt2!", "Größe uählt!"),
            (id, &id.replace('f', "a"), &id.replace('f', "a")),
            ("", "", ""),
        ] {
            assert_eq!(Style::Longer.value(old), longer);
            assert_eq!(Style::SameLength.value(old), same_length);
        }
    }

    #[test]
    fn a_name_is_replaced_inside_other_values_in_any_case() {
        let mut renaming = Renaming::default();
        renaming.note("ada@example.com", "ada2@example.com");
        renaming.note("On size", "On size2");
        assert_eq!(
            renaming.known("ADA/size, adam and ada"),
            "ADA2/size, adam and ada2"
        );
    }
}
