//! The calls of a terminal: the mix of transactions, and their random inputs.

use crate::random::Random;

/// Districts of a warehouse.
pub(super) const DISTRICTS: u64 = 10;

/// The size of the database.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scale {
    pub(super) warehouses: u64,
    pub(super) items: u64,
    /// In each district, which begins with as many orders.
    pub(super) customers: u64,
}

impl Scale {
    /// Warehouses with this percentage of the specified items and customers.
    pub(crate) fn new(warehouses: u64, percent: u64) -> Self {
        Self {
            warehouses,
            items: 1_000 * percent,
            customers: 30 * percent,
        }
    }

    /// Different last names in a district.
    pub(super) fn names(self) -> u64 {
        self.customers / 3
    }

    /// All districts, each after its warehouse.
    pub(super) fn districts(self) -> impl Iterator<Item = (u64, u64)> {
        (1..=self.warehouses).flat_map(|w| (1..=DISTRICTS).map(move |d| (w, d)))
    }
}

/// A command of the plugin, or the SQL function with that name.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) command: &'static str,
    pub(crate) arguments: Vec<String>,
    /// Whether it is an order with an unused item.
    pub(crate) rolls_back: bool,
}

impl Call {
    pub(crate) fn new(command: &'static str, numbers: &[u64]) -> Self {
        Self {
            command,
            arguments: numbers.iter().map(u64::to_string).collect(),
            rolls_back: false,
        }
    }

    pub(crate) fn and(mut self, argument: String) -> Self {
        self.arguments.push(argument);
        self
    }

    /// For the Redis protocol.
    pub(crate) fn words(&self) -> Vec<&[u8]> {
        let arguments = self.arguments.iter().map(String::as_bytes);
        std::iter::once(self.command.as_bytes())
            .chain(arguments)
            .collect()
    }

    pub(super) fn adds_order(&self) -> bool {
        self.command == "new-order" && !self.rolls_back
    }
}

/// One client, which belongs to a warehouse.
#[derive(Debug)]
pub(crate) struct Terminal {
    scale: Scale,
    warehouse: u64,
    /// The district whose stock level it checks.
    district: u64,
    random: Random,
}

impl Terminal {
    /// The same number and seed give the same calls.
    pub(crate) fn new(scale: Scale, number: u64, seed: u64) -> Self {
        Self {
            scale,
            warehouse: number % scale.warehouses + 1,
            district: number / scale.warehouses % DISTRICTS + 1,
            random: Random::new(((seed + 1) << 32) + number),
        }
    }

    pub(super) fn call(&mut self) -> Call {
        let (w, d) = (self.warehouse, self.random.between(1, DISTRICTS));
        match self.random.below(100) {
            0..45 => self.new_order(),
            45..88 => {
                let c_w = self.warehouse_or_other(15);
                let c_d = if c_w == w {
                    d
                } else {
                    self.random.between(1, DISTRICTS)
                };
                let cents = self.random.between(100, 500_000).to_string();
                Call::new("payment", &[w, d, c_w, c_d])
                    .and(self.name_or_id())
                    .and(cents)
            }
            88..92 => Call::new("order-status", &[w, d]).and(self.name_or_id()),
            92..96 => Call::new("delivery", &[w, self.random.between(1, 10)]),
            _ => Call::new(
                "stock-level",
                &[w, self.district, self.random.between(10, 20)],
            ),
        }
    }

    pub(crate) fn new_order(&mut self) -> Call {
        let mut lines = Vec::new();
        for _ in 0..self.random.between(5, 15) {
            let item = skewed(&mut self.random, 8_191, 4_099, self.scale.items) + 1;
            lines.push([item, self.warehouse_or_other(1), self.random.between(1, 10)]);
        }
        let rolls_back = self.random.below(100) == 0;
        if rolls_back {
            lines[0][0] = self.scale.items + 1;
        }
        // The unused item comes last, and PostgreSQL takes all locks in one order.
        lines.sort_unstable();
        lines.insert(
            0,
            [
                self.warehouse,
                self.random.between(1, DISTRICTS),
                self.customer(),
            ],
        );
        Call {
            rolls_back,
            ..Call::new("new-order", lines.as_flattened())
        }
    }

    fn customer(&mut self) -> u64 {
        skewed(&mut self.random, 1_023, 600, self.scale.customers) + 1
    }

    fn name_or_id(&mut self) -> String {
        if self.random.below(100) < 60 {
            // The shift differs from the population's, so that the most wanted names are not the most common ones.
            last_name(skewed(&mut self.random, 255, 100, self.scale.names()))
        } else {
            self.customer().to_string()
        }
    }

    fn warehouse_or_other(&mut self, other_percent: u64) -> u64 {
        let all = self.scale.warehouses;
        if all > 1 && self.random.below(100) < other_percent {
            (self.warehouse + self.random.below(all - 1)) % all + 1
        } else {
            self.warehouse
        }
    }
}

/// The specification's NURand, below `bound`.
pub(super) fn skewed(random: &mut Random, mask: u64, shift: u64, bound: u64) -> u64 {
    ((random.between(0, mask) | random.below(bound)) + shift) % bound
}

/// A syllable for each of three digits.
pub(super) fn last_name(number: u64) -> String {
    let syllables = [
        "BAR", "OUGHT", "ABLE", "PRI", "PRES", "ESE", "ANTI", "CALLY", "ATION", "EING",
    ];
    format!("{number:03}")
        .bytes()
        .map(|digit| syllables[usize::from(digit - b'0')])
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mix_is_that_of_the_specification() {
        let mut terminal = Terminal::new(Scale::new(2, 100), 0, 0);
        let calls: Vec<Call> = (0..10_000).map(|_| terminal.call()).collect();
        for (command, expected) in [
            ("new-order", 4_500),
            ("payment", 4_300),
            ("order-status", 400),
            ("delivery", 400),
            ("stock-level", 400),
        ] {
            let count = calls.iter().filter(|call| call.command == command).count();
            assert!(count.abs_diff(expected) < 130, "{count} of {command}");
        }
        let undone: Vec<_> = calls.iter().filter(|call| call.rolls_back).collect();
        assert!((25..70).contains(&undone.len()));
        for call in undone {
            assert_eq!(call.arguments[call.arguments.len() - 3], "100001");
        }
    }
}
