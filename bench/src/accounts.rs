//! The accounts of the scenario `transfer`: their names, which ones a transfer takes, and the sum that no transfer changes.

use std::io::{self, Write};
use std::sync::Arc;

use anyhow::Result;
use clap::ValueEnum;
use serde::Serialize;

use crate::random::Random;

/// The balance of a new account. It lasts for a billion transfers, so no system gains time by refusing some.
pub(crate) const OPENING_BALANCE: u32 = 1_000_000_000;

/// The largest amount of a transfer. Amounts vary, so that two half-applied transfers seldom cancel out in the sum.
pub(crate) const AMOUNT_MAX: u64 = 10;

/// Account `k`, counted from 1, is chosen with a probability proportional to `1 / k^ZIPF_EXPONENT`.
pub(crate) const ZIPF_EXPONENT: f64 = 1.5;

/// How often each account is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Distribution {
    /// All accounts equally often
    Uniform,
    /// Zipf 1.5: the first account is part of six transfers in ten
    Zipf,
}

impl Distribution {
    /// The name in the tables.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Distribution::Uniform => "uniform",
            Distribution::Zipf => "Zipf 1.5",
        }
    }
}

/// The accounts of a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub(crate) struct Accounts {
    /// How many; at least two.
    pub(crate) count: u64,
    /// How often each is chosen.
    pub(crate) distribution: Distribution,
}

impl Accounts {
    pub(crate) fn uniform(count: u64) -> Self {
        Self {
            count,
            distribution: Distribution::Uniform,
        }
    }
}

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

/// Chooses transfers. The load generators of etcd and PostgreSQL follow the same rules.
#[derive(Clone, Debug)]
pub(crate) struct Picker {
    count: u64,
    /// For Zipf: the sum of the weights of all accounts up to each.
    cumulative: Option<Arc<[f64]>>,
    random: Random,
}

impl Picker {
    /// Pickers without end, one for each client. Each call makes other ones: a round that repeated the transfers of the round
    /// before would find their rows in the caches.
    pub(crate) fn many(accounts: Accounts) -> impl Iterator<Item = Self> {
        let cumulative = (accounts.distribution == Distribution::Zipf).then(|| {
            let sums = (1..=accounts.count).scan(0.0, |sum, rank| {
                *sum += (rank as f64).powf(-ZIPF_EXPONENT);
                Some(*sum)
            });
            sums.collect::<Arc<[f64]>>()
        });
        std::iter::repeat_with(move || Self {
            count: accounts.count,
            cumulative: cumulative.clone(),
            random: Random::fresh(),
        })
    }

    /// The same seed gives the same calls.
    pub(crate) fn seed(&mut self, seed: u64) {
        self.random = Random::new(seed);
    }

    pub(crate) fn call(&mut self, operation: Operation) -> BankCall {
        match operation {
            Operation::Transfer => BankCall::Transfer(self.transfer()),
            Operation::Balance => BankCall::Balance([name(self.account())]),
        }
    }

    /// The arguments of the next transfer: from, to and amount.
    fn transfer(&mut self) -> [String; 3] {
        let (from, mut to) = (self.account(), self.account());
        // pgbench has no loop in which it could draw again.
        if from == to {
            to = (to + 1) % self.count;
        }
        let amount = 1 + self.random.below(AMOUNT_MAX);
        [name(from), name(to), amount.to_string()]
    }

    fn account(&mut self) -> u64 {
        let Some(cumulative) = &self.cumulative else {
            return self.random.below(self.count);
        };
        let point = self.random.fraction() * cumulative[cumulative.len() - 1];
        cumulative.partition_point(|sum| *sum < point) as u64
    }
}

/// The sum of all balances of one system after its loads.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Sum {
    /// The system, and when it was read.
    pub(crate) of: String,
    /// The sum of the opening balances.
    pub(crate) expected: i64,
    /// The sum that the system has, or why it could not be read.
    pub(crate) found: Result<i64, String>,
}

impl Sum {
    /// What was found in a system with `count` accounts.
    pub(crate) fn new(of: String, count: u64, found: Result<i64>) -> Self {
        Self {
            of,
            expected: count as i64 * i64::from(OPENING_BALANCE),
            found: found.map_err(|error| format!("{error:#}")),
        }
    }

    /// Whether no money was lost or made.
    pub(crate) fn is_right(&self) -> bool {
        self.found == Ok(self.expected)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn picker(count: u64, distribution: Distribution) -> Picker {
        let accounts = Accounts {
            count,
            distribution,
        };
        Picker::many(accounts).next().unwrap()
    }

    #[test]
    fn zipf_follows_its_law() {
        let mut picker = picker(100_000, Distribution::Zipf);
        let drawn: Vec<u64> = (0..100_000).map(|_| picker.account()).collect();
        let share = |numbers: std::ops::Range<u64>| {
            drawn.iter().filter(|it| numbers.contains(it)).count() as f64 / drawn.len() as f64
        };
        // The weights add up to ζ(1.5) − 2/√100 000 = 2.606.
        for (numbers, expected) in [(0..1, 0.384), (1..2, 0.136), (100..100_000, 0.074)] {
            let share = share(numbers.clone());
            assert!((share - expected).abs() < 0.01, "{numbers:?}: {share}");
        }
        assert!(drawn.iter().all(|number| *number < 100_000));
    }

    #[test]
    fn a_transfer_has_two_accounts_that_exist() {
        for distribution in [Distribution::Uniform, Distribution::Zipf] {
            let mut picker = picker(2, distribution);
            for _ in 0..100 {
                let [from, to, amount] = picker.transfer();
                let mut both = [from, to];
                both.sort();
                assert_eq!(both, [name(0), name(1)]);
                assert!((1..=AMOUNT_MAX).contains(&amount.parse().unwrap()));
            }
        }
    }

    #[test]
    fn rounds_do_not_repeat_their_transfers() {
        let first = || picker(1 << 40, Distribution::Uniform).transfer();
        assert_ne!(first(), first());
    }
}
