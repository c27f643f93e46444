//! The accounts of the scenario `transfer`: their names, which ones a transfer takes, and the sum that no transfer changes.

use std::io::{self, Write};

use anyhow::{Result, ensure};
use clap::ValueEnum;

use crate::random::Random;

/// The balance of a new account. It lasts for a billion transfers, so no system gains time by refusing some.
pub(crate) const OPENING_BALANCE: u32 = 1_000_000_000;

/// The largest amount of a transfer. Amounts vary, so that two half-applied transfers seldom cancel out in the sum.
pub(crate) const AMOUNT_MAX: u64 = 10;

/// The command that a load calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Operation {
    /// A write of two accounts
    Transfer,
    /// A linearizable read of one
    Balance,
}

impl Operation {
    pub(crate) fn command(self) -> &'static str {
        match self {
            Self::Transfer => "transfer",
            Self::Balance => "balance",
        }
    }
}

/// An operation with its arguments. The reply to each is a balance.
pub(crate) enum BankCall {
    Transfer([String; 3]),
    Balance([String; 1]),
}

impl BankCall {
    pub(crate) fn operation(&self) -> Operation {
        match self {
            Self::Transfer(_) => Operation::Transfer,
            Self::Balance(_) => Operation::Balance,
        }
    }

    pub(crate) fn arguments(&self) -> &[String] {
        match self {
            Self::Transfer(arguments) => arguments,
            Self::Balance(arguments) => arguments,
        }
    }

    /// Appends the arguments as a JSON object.
    pub(crate) fn write_named(&self, json: &mut Vec<u8>) -> io::Result<()> {
        match self {
            Self::Transfer([from, to, amount]) => {
                write!(json, r#"{{"from":"{from}","to":"{to}","amount":{amount}}}"#)
            }
            Self::Balance([name]) => write!(json, r#"{{"name":"{name}"}}"#),
        }
    }
}

/// The name of an account.
pub(crate) fn name(number: u64) -> String {
    format!("account:{number}")
}

/// Chooses accounts, all equally often. pgbench's script follows the same rules.
#[derive(Clone, Debug)]
pub(crate) struct Picker {
    count: u64,
    random: Random,
}

impl Picker {
    /// Each differs from the earlier ones: a round that repeated the transfers of the round before would find their rows in the caches.
    pub(crate) fn new(count: u64) -> Self {
        Self {
            count,
            random: Random::fresh(),
        }
    }

    pub(crate) fn call(&mut self, operation: Operation) -> BankCall {
        match operation {
            Operation::Transfer => BankCall::Transfer(self.transfer()),
            Operation::Balance => BankCall::Balance([name(self.random.below(self.count))]),
        }
    }

    /// The arguments of the next transfer: from, to and amount.
    fn transfer(&mut self) -> [String; 3] {
        let from = self.random.below(self.count);
        let to = (from + self.random.between(1, self.count - 1)) % self.count;
        [
            name(from),
            name(to),
            self.random.between(1, AMOUNT_MAX).to_string(),
        ]
    }
}

/// Fails if a system with `count` accounts has lost or made money.
pub(crate) fn check_sum(sum: i64, count: u64) -> Result<()> {
    let expected = count as i64 * i64::from(OPENING_BALANCE);
    ensure!(
        sum == expected,
        "the balances add up to {sum} instead of {expected}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_has_two_accounts_that_exist() {
        let mut picker = Picker::new(2);
        for _ in 0..100 {
            let [from, to, amount] = picker.transfer();
            let mut both = [from, to];
            both.sort();
            assert_eq!(both, [name(0), name(1)]);
            assert!((1..=AMOUNT_MAX).contains(&amount.parse().unwrap()));
        }
    }

    #[test]
    fn rounds_do_not_repeat_their_transfers() {
        let first = || Picker::new(1 << 40).transfer();
        assert_ne!(first(), first());
    }
}
