//! The text of a stored hash. Which texts are valid is fixed by the cluster version.
//!
//! The limits keep the time of one verification near a second, also for an imported hash.

use base64::Engine as _;
use base64::alphabet::BCRYPT;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD, STANDARD, STANDARD_NO_PAD};

use crate::scalar::parse_integer;

const TEXT_BYTES_MAX: usize = 256;
const ARGON2_MEMORY_KIB_MAX: u32 = 128 << 10;
/// Limit for memory times passes.
const ARGON2_WORK_KIB_MAX: u32 = 512 << 10;
const BCRYPT_COST_MAX: u32 = 14;
const PBKDF2_ROUNDS_MAX: u32 = 3_000_000;

/// Some libraries leave the unused bits of a salt set.
const BCRYPT_BASE64: GeneralPurpose =
    GeneralPurpose::new(&BCRYPT, NO_PAD.with_decode_allow_trailing_bits(true));

/// A hash of a password.
pub struct StoredHash {
    /// How it was made.
    pub scheme: Scheme,
    /// Its salt.
    pub salt: Vec<u8>,
    /// What the right password gives.
    pub digest: Vec<u8>,
}

/// A function for hashing passwords, with its cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    /// Version 19 of Argon2 (RFC 9106).
    Argon2 {
        /// Whether it is Argon2id. Otherwise it is Argon2i.
        is_hybrid: bool,
        /// The memory that it fills.
        memory_kib: u32,
        /// The number of passes over that memory.
        passes: u32,
        /// The number of lanes.
        lanes: u32,
    },
    /// bcrypt.
    Bcrypt {
        /// The binary logarithm of its rounds.
        cost: u32,
        /// Whether it gets the password's SHA-256 in hexadecimal, as in Django's `bcrypt_sha256`.
        is_of_sha256: bool,
    },
    /// PBKDF2 with HMAC-SHA-256.
    Pbkdf2 {
        /// The number of iterations.
        rounds: u32,
    },
}

impl StoredHash {
    /// Reads a PHC string of Argon2, a hash of bcrypt, or one of Django's forms.
    pub fn parse(text: &str) -> Option<Self> {
        if text.len() > TEXT_BYTES_MAX || !text.bytes().all(|it| it.is_ascii_graphic()) {
            return None;
        }
        match text.split('$').collect::<Vec<_>>()[..] {
            [
                "" | "argon2",
                name @ ("argon2id" | "argon2i"),
                "v=19",
                cost,
                salt,
                digest,
            ] => argon2(name == "argon2id", cost, salt, digest),
            ["", "2a" | "2b" | "2y", cost, rest]
            | [
                "bcrypt" | "bcrypt_sha256",
                "",
                "2a" | "2b" | "2y",
                cost,
                rest,
            ] => bcrypt(text.starts_with("bcrypt_sha256"), cost, rest),
            ["pbkdf2_sha256", rounds, salt, digest] => Some(Self {
                scheme: Scheme::Pbkdf2 {
                    rounds: number(rounds, PBKDF2_ROUNDS_MAX)?,
                },
                salt: salt.into(),
                digest: STANDARD.decode(digest).ok().filter(|it| it.len() == 32)?,
            }),
            _ => None,
        }
    }

    /// The PHC string of a hash in Argon2id with one lane.
    pub fn argon2id_text(memory_kib: u32, passes: u32, salt: &[u8], digest: &[u8]) -> String {
        let [salt, digest] = [salt, digest].map(|it| STANDARD_NO_PAD.encode(it));
        format!("$argon2id$v=19$m={memory_kib},t={passes},p=1${salt}${digest}")
    }
}

/// A number from 1 to `max`.
fn number(digits: &str, max: u32) -> Option<u32> {
    let number = u32::try_from(parse_integer(digits.as_bytes())?).ok()?;
    (1..=max).contains(&number).then_some(number)
}

fn argon2(is_hybrid: bool, cost: &str, salt: &str, digest: &str) -> Option<StoredHash> {
    let parameter = |name, max| number(cost.split(',').find_map(|it| it.strip_prefix(name))?, max);
    let memory_kib = parameter("m=", ARGON2_MEMORY_KIB_MAX)?;
    let passes = parameter("t=", 16.min(ARGON2_WORK_KIB_MAX / memory_kib))?;
    let lanes = parameter("p=", 16.min(memory_kib / 8))?;
    let bytes = |text: &str, min| {
        let bytes = STANDARD_NO_PAD.decode(text).ok();
        bytes.filter(|it| (min..=64).contains(&it.len()))
    };
    let hash = StoredHash {
        scheme: Scheme::Argon2 {
            is_hybrid,
            memory_kib,
            passes,
            lanes,
        },
        salt: bytes(salt, 8)?,
        digest: bytes(digest, 16)?,
    };
    (cost.split(',').count() == 3).then_some(hash)
}

fn bcrypt(is_of_sha256: bool, cost: &str, rest: &str) -> Option<StoredHash> {
    if cost.len() != 2 || rest.len() != 53 {
        return None;
    }
    let cost = number(cost.trim_start_matches('0'), BCRYPT_COST_MAX).filter(|it| *it >= 4)?;
    let (salt, digest) = rest.split_at(22);
    Some(StoredHash {
        scheme: Scheme::Bcrypt { cost, is_of_sha256 },
        salt: BCRYPT_BASE64.decode(salt).ok()?,
        digest: BCRYPT_BASE64.decode(digest).ok()?,
    })
}
