//! Decodes bytes of any content, as a broken peer or disk may send them: the result is a value or an error, never a
//! panic, and a value that was decoded has the same encoding again.

use hostd_protocol::codec::{DecodeError, decode, encode, encode_frame, find_frame};
use hostd_protocol::{
    Batch, Call, CallError, Command, Consistency, Entry, MemberChange, Once, Request, Response,
};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};
use serde::{Serialize, de::DeserializeOwned};

/// Every run has the same numbers.
struct Random(SplitMix64);

impl Random {
    fn new(seed: u64) -> Self {
        Self(SplitMix64::seed_from_u64(seed))
    }

    fn below(&mut self, bound: usize) -> usize {
        (self.0.next_u64() % bound as u64) as usize
    }
}

fn requests() -> Vec<(u64, Request)> {
    let call = |once| {
        Request::Call(Call {
            plugin: Some("kv".into()),
            command: "set".into(),
            arguments: vec![b"key".to_vec().into(), vec![7; 300].into()],
            consistency: Consistency::Linearizable,
            once,
            timeout_ms: 10_000,
        })
    };
    let session = Once::Session {
        session: 3,
        sequence: 12,
        acknowledged: 9,
    };
    let requests = [
        call(None),
        call(Some(session)),
        call(Some(Once::Key("a-key".into()))),
        Request::OpenSession,
        Request::CloseSession { session: 3 },
        Request::Status { all: true },
        Request::Member(MemberChange::Transfer(Some(2))),
    ];
    (1..).zip(requests).collect()
}

fn entries() -> Vec<Entry> {
    let commands = vec![
        Command::OpenSession {
            principal: "alice".into(),
        },
        Command::Call {
            principal: "alice".into(),
            plugin: None,
            command: "ticket".into(),
            arguments: vec![],
            once: None,
        },
        Command::Wake,
    ];
    vec![
        Entry::Batch(Batch {
            time: 1,
            seed: [9; 16],
            commands,
        }),
        Entry::Checkpoint {
            time: 2,
            previous: None,
        },
    ]
}

/// Decodes `bytes`. This must not panic, and a decoded value must come back from its encoding.
fn survive<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(bytes: &[u8]) {
    if let Ok(value) = decode::<T>(bytes) {
        assert_eq!(decode::<T>(&encode(&value)).as_ref(), Ok(&value));
    }
}

/// Damages real messages: flips bits, cuts the end off, repeats a part, or inserts bytes.
fn damaged(random: &mut Random, whole: &[u8]) -> Vec<u8> {
    let mut bytes = whole.to_vec();
    for _ in 0..=random.below(4) {
        let at = random.below(bytes.len().max(1));
        match random.below(4) {
            0 if !bytes.is_empty() => bytes[at] ^= 1 << random.below(8),
            1 => bytes.truncate(at),
            2 => bytes.extend_from_within(at.min(bytes.len())..),
            // Nine bytes `ff`: the largest number, in case a length is read there.
            _ => bytes
                .splice(at.min(bytes.len()).., [0xff; 9])
                .for_each(drop),
        }
    }
    bytes
}

#[test]
fn damaged_messages_are_errors_or_other_messages() {
    let mut random = Random::new(1);
    let requests: Vec<_> = requests().iter().map(encode).collect();
    let entries: Vec<_> = entries().iter().map(encode).collect();
    for _ in 0..20_000 {
        let request = &requests[random.below(requests.len())];
        survive::<(u64, Request)>(&damaged(&mut random, request));
        let entry = &entries[random.below(entries.len())];
        survive::<Entry>(&damaged(&mut random, entry));
    }
}

#[test]
fn random_bytes_are_an_error_or_a_message() {
    let mut random = Random::new(2);
    for _ in 0..50_000 {
        let length = random.below(64);
        let bytes: Vec<u8> = (0..length).map(|_| random.below(256) as u8).collect();
        survive::<(u64, Request)>(&bytes);
        survive::<Entry>(&bytes);
        survive::<(u64, Result<Response, CallError>)>(&bytes);
    }
}

/// Small bytes make short lists and the first variants of enums, so each kind of response is found with some content.
#[test]
fn every_response_is_the_same_after_the_tagged_encoding() {
    let mut random = Random::new(4);
    let tagged = encode(&Response::Tagged(Vec::new().into()))[0];
    let retired = [8, 22, 24, 33, 43, 49];
    for variant in (0..tagged).filter(|it| !retired.contains(it)) {
        let mut found = 0;
        for _ in 0..2_000 {
            let ones = 1 + random.below(6);
            let mut bytes: Vec<u8> = (0..400)
                .map(|_| u8::from(random.below(8) < ones) * (1 + u8::from(random.below(9) == 0)))
                .collect();
            bytes[0] = variant;
            let Ok(response) = hostd_protocol::codec::decode_prefix::<Response>(&bytes) else {
                continue;
            };
            let sent: Response = decode(&encode(&response.clone().into_tagged())).unwrap();
            assert_eq!(
                encode(&sent.untagged().unwrap()),
                encode(&response),
                "{response:?}"
            );
            found += 1;
        }
        assert!(found >= 20, "only {found} of the variant {variant}");
    }
}

#[test]
fn a_frame_in_damaged_bytes_never_ends_beyond_them() {
    let mut random = Random::new(3);
    let mut stream = Vec::new();
    for request in requests() {
        encode_frame(&request, &mut stream);
    }
    const LIMIT: usize = 1_000;
    for _ in 0..20_000 {
        let bytes = damaged(&mut random, &stream);
        let mut rest = &bytes[..];
        loop {
            match find_frame(rest, LIMIT) {
                Ok(Some(frame)) => {
                    assert!(frame.end <= rest.len() && frame.len() <= LIMIT);
                    survive::<(u64, Request)>(&rest[frame.clone()]);
                    rest = &rest[frame.end..];
                }
                Ok(None) => break,
                Err(error) => {
                    assert!(
                        matches!(error, DecodeError::FrameTooLarge { .. }),
                        "{error}"
                    );
                    break;
                }
            }
        }
    }
}
