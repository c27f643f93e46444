//! Puts several strings of bytes into one, and takes them out again.

/// The first byte of a length that does not fit one byte. Four bytes with the length follow.
const LONG: u8 = 255;

/// Adds an item: its length, then its bytes. No packed item is the beginning of another one, so keys can begin with it.
pub(super) fn pack(item: &[u8], out: &mut Vec<u8>) {
    match u8::try_from(item.len()) {
        Ok(length) if length != LONG => out.push(length),
        _ => {
            out.push(LONG);
            out.extend_from_slice(&(item.len() as u32).to_le_bytes());
        }
    }
    out.extend_from_slice(item);
}

pub(super) fn pack_all(items: &[Vec<u8>]) -> Vec<u8> {
    let mut out = Vec::with_capacity(items.iter().map(|item| item.len() + 5).sum());
    for item in items {
        pack(item, &mut out);
    }
    out
}

pub(super) fn unpack_all(mut packed: &[u8]) -> Vec<Vec<u8>> {
    let mut items = Vec::new();
    while let Some((length, rest)) = packed.split_first() {
        let (length, rest) = if *length == LONG {
            let (length, rest) = rest.split_first_chunk().expect("a long item has a length");
            (u32::from_le_bytes(*length) as usize, rest)
        } else {
            (usize::from(*length), rest)
        };
        let (item, rest) = rest.split_at(length);
        items.push(item.to_vec());
        packed = rest;
    }
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_of_any_length_come_back() {
        let items: Vec<_> = [0, 1, 254, 255, 256, 70_000]
            .map(|length| vec![length as u8; length])
            .into();
        assert_eq!(unpack_all(&pack_all(&items)), items);
        assert_eq!(unpack_all(&[]), Vec::<Vec<u8>>::new());
    }
}
