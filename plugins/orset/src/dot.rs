//! Dots: unique names of writes. A set of dots (a context) says which writes a client has seen.
//!
//! They are the dots of "An optimized conflict-free replicated set" (Bieniusa and others, 2012).

use core::fmt;
use std::collections::BTreeSet;

use hostd_sdk::prelude::*;
use hostd_sdk::{Argument, ArgumentType};

/// The name of one write: `7` for the seventh of the cluster itself, `2@1` for the second of writer 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, StateValue)]
pub(crate) struct Dot {
    /// 0 for the cluster.
    pub(crate) writer: u64,
    pub(crate) number: u64,
}

/// A context: the writes that a client has seen, separated by commas. So a comma also joins two contexts.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Seen(pub(crate) BTreeSet<Dot>);

impl Dot {
    fn read(text: &str) -> Option<Self> {
        let number = |text: &str| {
            // Writers and their writes are counted in `i64`.
            let number = i64::parse(text.into()).ok()?;
            (number > 0).then_some(number.unsigned_abs())
        };
        Some(match text.split_once('@') {
            Some((of_writer, writer)) => Self {
                writer: number(writer)?,
                number: number(of_writer)?,
            },
            None => Self {
                writer: 0,
                number: number(text)?,
            },
        })
    }
}

impl Argument for Dot {
    const TYPE: ArgumentType = ArgumentType::Text;

    fn parse(bytes: Vec<u8>) -> Result<Self, &'static str> {
        let dot = Self::read(&String::parse(bytes)?);
        // The cluster names its own writes.
        dot.filter(|dot| dot.writer > 0)
            .ok_or("a write's number and its writer's, such as 2@1")
    }
}

impl Argument for Seen {
    const TYPE: ArgumentType = ArgumentType::Text;

    fn parse(bytes: Vec<u8>) -> Result<Self, &'static str> {
        let text = String::parse(bytes)?;
        let names = text.split(',').filter(|name| !name.is_empty());
        let dots = names.map(Dot::read).collect::<Option<_>>();
        dots.map(Self)
            .ok_or("what VALUES or ADD replied, such as 7,2@1")
    }
}

impl fmt::Display for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.writer {
            0 => write!(f, "{}", self.number),
            writer => write!(f, "{}@{writer}", self.number),
        }
    }
}

impl fmt::Display for Seen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, dot) in self.0.iter().enumerate() {
            let comma = if place > 0 { "," } else { "" };
            write!(f, "{comma}{dot}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contexts_are_joined_by_a_comma() {
        let seen = |text: &str| Seen::parse(text.into()).map(|seen| seen.to_string());
        assert_eq!(seen("").as_deref(), Ok(""));
        assert_eq!(seen("2@1,7,3").as_deref(), Ok("3,7,2@1"));
        assert_eq!(seen(",7,,7,").as_deref(), Ok("7"));
        for text in ["x", "0", "07", "1@0", "@1", "1@", "1@2@3", "1 2", "-1"] {
            assert!(seen(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_disconnected_writer_can_name_only_its_own_writes() {
        assert!(Dot::parse("2@1".into()).is_ok());
        assert!(Dot::parse("2".into()).is_err());
    }
}
