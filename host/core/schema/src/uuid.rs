//! UUIDs as text, as in RFC 9562. Version and variant can be any.

const HYPHENS: [usize; 4] = [8, 13, 18, 23];

/// Reads the form with hyphens, in either case.
pub fn parse(text: &str) -> Option<[u8; 16]> {
    let text: &[u8; 36] = text.as_bytes().try_into().ok()?;
    let number = text.iter().enumerate().try_fold(0, |number, (at, byte)| {
        if HYPHENS.contains(&at) {
            return (*byte == b'-').then_some(number);
        }
        Some(number << 4 | u128::from(char::from(*byte).to_digit(16)?))
    });
    number.map(u128::to_be_bytes)
}

/// The form with hyphens, in lowercase.
pub fn show(bytes: &[u8; 16]) -> String {
    let mut text = format!("{:032x}", u128::from_be_bytes(*bytes));
    for at in HYPHENS {
        text.insert(at, '-');
    }
    text
}
