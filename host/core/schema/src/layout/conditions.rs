//! The conditions of a partial index, prepared for each write.

use super::types::Node;
use crate::{Test, value};

/// Steps of testing one condition, on top of the bytes of its constant. Fixed by the cluster version.
const CONDITION_STEPS: usize = 16;

/// What the value of a field must be.
#[derive(Debug)]
pub(super) enum Wanted {
    Absent,
    Present,
    /// An integer has several encodings, which differ in their length.
    Integer(i128),
    Bytes(Vec<u8>),
}

impl Wanted {
    /// `ty` is the type of the field, without its option.
    pub(super) fn new(test: &Test, ty: &Node) -> Self {
        let constant = test.constant().unwrap_or_default();
        match (test, ty, value::any_integer(&constant)) {
            (Test::Absent, ..) => Self::Absent,
            (Test::Present, ..) => Self::Present,
            (Test::Equal(_), Node::Integer(_), Ok(number)) => Self::Integer(number),
            (Test::Equal(_), ..) => Self::Bytes(constant),
        }
    }

    pub(super) fn accepts(&self, value: Option<&[u8]>) -> bool {
        match self {
            Self::Absent => value.is_none(),
            Self::Present => value.is_some(),
            Self::Integer(number) => {
                value.and_then(|it| value::any_integer(it).ok()) == Some(*number)
            }
            Self::Bytes(bytes) => value == Some(bytes),
        }
    }

    pub(super) fn steps(&self) -> usize {
        match self {
            Self::Bytes(bytes) => CONDITION_STEPS + bytes.len(),
            _ => CONDITION_STEPS,
        }
    }
}
