//! The headers with which a client restricts a write. Only the command that writes can check them atomically.

/// The preconditions (RFC 9110, section 13.1), and the mark of a body that is only a part (section 14.5).
const CONDITIONS: [&str; 4] = [
    "if-match",
    "if-none-match",
    "if-unmodified-since",
    "content-range",
];

/// A header that a write would ignore if its handler gets only those in `taken`.
///
/// Such a request is refused as invalid. The status 412 would say that the condition is false: a client would then retry for
/// ever, or believe that its upload exists already.
pub fn unchecked_condition(
    is_sent: impl Fn(&str) -> bool,
    taken: &[String],
) -> Option<&'static str> {
    CONDITIONS.into_iter().find(|name| {
        is_sent(name)
            && !taken.iter().any(|it| it == name)
            // A tag takes the place of a date (section 13.1.4).
            && !(*name == "if-unmodified-since" && is_sent("if-match"))
    })
}
