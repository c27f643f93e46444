//! Requests of the Redis protocol. The gateway's source file is compiled into this crate, because the gateway does not
//! export it.

use arbitrary::Unstructured;

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "resp",
    what: "the pieces of a stream do not change its commands, and memory is limited by their size",
    run,
    seeds,
    bytes_max: 4096,
    inputs: 10_000,
};

use self::decode::{Bounds, Decoder, Malformed, Next};

#[path = "../../../../host/features/gateway/src/resp/wire/decode.rs"]
#[allow(unreachable_pub, dead_code)]
mod decode;

const BOUNDS: Bounds = Bounds {
    words_max: 1_000,
    command_bytes_max: 2_000,
    skip_bytes_max: 10_000,
    line_bytes_max: 100,
};

/// The memory for each byte of input. The shortest word has six bytes.
const FACTOR: usize = 32;

fn run(bytes: &[u8]) {
    let mut choices = Unstructured::new(bytes);
    let Ok(repeat) = choices.int_in_range(0..=2u8) else {
        return;
    };
    let cuts: [u8; 4] = choices.arbitrary().unwrap_or_default();
    let stream = choices.take_rest().repeat(1 << (4 * repeat));
    let whole = decoded(&stream, &[u8::MAX; 4], 1 << 20);
    let mut cut = (Vec::new(), None);
    crate::memory::bounded(&stream, FACTOR, || cut = decoded(&stream, &cuts, 1));
    assert_eq!(cut, whole);
    round_trip(&whole.0);
}

/// The commands in a stream that arrives in pieces. `cuts` has their sizes, in units.
fn decoded(stream: &[u8], cuts: &[u8], unit: usize) -> (Vec<Next>, Option<Malformed>) {
    let mut decoder = Decoder::default();
    let mut found = Vec::new();
    let mut rest = stream;
    let mut cuts = cuts.iter().cycle();
    while !rest.is_empty() {
        let cut = (1 + usize::from(*cuts.next().expect("there are some"))) * unit;
        let (piece, behind) = rest.split_at(cut.min(rest.len()));
        decoder.push(piece);
        rest = behind;
        loop {
            match decoder.next(&BOUNDS) {
                Ok(Next::Partial) => break,
                Ok(next) => found.push(next),
                Err(malformed) => return (found, Some(malformed)),
            }
        }
        assert!(decoder.held() <= FACTOR * stream.len());
    }
    (found, None)
}

/// Checks that the commands are the same after they were encoded and decoded again.
fn round_trip(found: &[Next]) {
    let mut stream = Vec::new();
    let mut sent = Vec::new();
    for next in found {
        let Next::Command(words) = next else { continue };
        assert!(!words.is_empty());
        stream.extend(format!("*{}\r\n", words.len()).bytes());
        for word in words {
            stream.extend(format!("${}\r\n", word.len()).bytes());
            stream.extend(word);
            stream.extend(b"\r\n");
        }
        // In this form, each word counts more than in a line of text, so a command from such a line may now be too
        // large.
        let bytes: usize = words.iter().map(|word| word.len() + 32).sum();
        sent.push(if bytes > BOUNDS.command_bytes_max {
            Next::TooLarge(bytes)
        } else {
            next.clone()
        });
    }
    assert_eq!(decoded(&stream, &[u8::MAX; 4], 1 << 20), (sent, None));
}

fn seeds() -> Vec<Vec<u8>> {
    let with = |repeat: u8, cuts: [u8; 4], stream: &[u8]| [&[repeat], &cuts[..], stream].concat();
    let large = [b"*2\r\n$3\r\nSET\r\n$3000\r\n", &[b'x'; 3_000][..], b"\r\n"].concat();
    vec![
        with(0, [0; 4], b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\nPING\r\n*0\r\n"),
        with(
            1,
            [1, 7, 2, 100],
            b"*1\r\n$4\r\nPING\r\nset k \"a\\x41\\n\" 'b\\''\n",
        ),
        with(2, [60, 0, 9, 1], b"*3\r\n$0\r\n\r\n$0\r\n\r\n$1\r\n\0\r\n"),
        with(0, [250; 4], &large),
        with(0, [3; 4], b"*1\r\n$1073741824\r\n"),
        with(0, [3; 4], &b"*1\r\n".repeat(100)),
    ]
}
