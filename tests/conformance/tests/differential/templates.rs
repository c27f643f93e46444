//! Reads the table of templates, and generates commands from it. The top of the table explains its notation.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Bytes;

use anyhow::{Context as _, Result, bail, ensure};

use crate::resp::Command;

/// The commands of one template. They belong together, like those of a transaction.
pub(crate) type Step = Vec<Command>;

enum Part {
    Text(Vec<u8>),
    EndOfWord,
    EndOfCommand,
    Mistake,
    Choice(Vec<Vec<Part>>),
    Repeat(u64, Vec<Part>),
    Number(i64, i64),
    Filler(u64),
    Name(String),
}

struct Template {
    parts: Vec<Part>,
    /// Whether it is one command that a script can call, and whose words may be damaged.
    is_plain: bool,
}

pub(crate) struct Table {
    names: BTreeMap<String, Vec<Part>>,
    /// A template is in its group as many times as its weight says.
    groups: Vec<(String, Vec<Template>)>,
}

impl Table {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let mut table = Self {
            names: BTreeMap::new(),
            groups: Vec::new(),
        };
        for line in text.replace("\n    |", "|").replace("\n    ", " ").lines() {
            table.add(line).with_context(|| line.to_owned())?;
        }
        Ok(table)
    }

    fn add(&mut self, line: &str) -> Result<()> {
        let parse = |text: &str| choice(&mut text.bytes().peekable(), None);
        let (first, rest) = line.split_once(' ').unwrap_or((line, ""));
        if first.is_empty() || first == "#" {
            return Ok(());
        }
        if first == "==" {
            self.groups.push((rest.into(), Vec::new()));
        } else if let Some(definition) = rest.strip_prefix("= ") {
            self.names.insert(first.into(), vec![parse(definition)?]);
        } else {
            let (weight, text) = first.parse().map_or((1, line), |weight| (weight, rest));
            let (_, group) = self.groups.last_mut().context("it is in no group")?;
            for _ in 0..weight {
                group.push(Template {
                    parts: vec![parse(text.trim_start_matches('!'))?],
                    is_plain: !text.starts_with('!') && !text.contains(" ;"),
                });
            }
        }
        Ok(())
    }

    pub(crate) fn groups(&self) -> Vec<&str> {
        self.groups.iter().map(|(name, _)| &**name).collect()
    }

    /// Endless steps, most of them from one group, so that its keys get a long history.
    pub(crate) fn steps(&self, seed: u64, group: usize) -> impl Iterator<Item = Step> {
        let mut generator = Generator {
            table: self,
            group,
            random: seed,
            serial: 0,
            step: Vec::new(),
            command: Command::default(),
            word: None,
        };
        std::iter::repeat_with(move || generator.step())
    }
}

/// Parses alternatives up to the closing bracket.
fn choice(text: &mut Peekable<Bytes>, closing: Option<u8>) -> Result<Part> {
    let (mut choices, mut parts) = (Vec::new(), Vec::new());
    loop {
        let byte = text.next();
        if byte == closing {
            choices.push(parts);
            return Ok(Part::Choice(choices));
        }
        let part = match byte.context("a bracket is not closed")? {
            b'|' => {
                choices.push(std::mem::take(&mut parts));
                continue;
            }
            b' ' => Part::EndOfWord,
            b'^' => Part::Mistake,
            b';' => Part::EndOfCommand,
            b'(' => choice(text, Some(b')'))?,
            b'[' => Part::Choice(vec![vec![], vec![choice(text, Some(b']'))?]]),
            b'{' => {
                let most = until(text, b' ')?.parse()?;
                Part::Repeat(most, vec![choice(text, Some(b'}'))?, Part::EndOfWord])
            }
            b'<' => placeholder(&until(text, b'>')?)?,
            b'`' => Part::Text(until(text, b'`')?.into()),
            b'%' => {
                let digits: Vec<_> = text.take(2).collect();
                Part::Text(vec![u8::from_str_radix(str::from_utf8(&digits)?, 16)?])
            }
            b')' | b']' | b'}' => bail!("a bracket is not open"),
            byte => Part::Text(vec![byte]),
        };
        parts.push(part);
    }
}

fn until(text: &mut Peekable<Bytes>, end: u8) -> Result<String> {
    let bytes = std::iter::from_fn(|| text.next_if(|byte| *byte != end)).collect();
    ensure!(text.next().is_some(), "`{}` is missing", end as char);
    Ok(String::from_utf8(bytes)?)
}

fn placeholder(text: &str) -> Result<Part> {
    Ok(if let Some((least, most)) = text.split_once("..") {
        Part::Number(least.parse()?, most.parse()?)
    } else if let Some(length) = text.strip_suffix(" bytes") {
        Part::Filler(length.parse()?)
    } else {
        Part::Name(text.into())
    })
}

struct Generator<'a> {
    table: &'a Table,
    group: usize,
    random: u64,
    serial: u64,
    step: Step,
    command: Command,
    word: Option<Vec<u8>>,
}

impl<'a> Generator<'a> {
    /// SplitMix64, by Steele, Lea and Flood.
    fn below(&mut self, bound: u64) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.random;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (bits ^ (bits >> 31)) % bound
    }

    fn pick<T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.below(items.len() as u64) as usize]
    }

    fn template(&mut self) -> &'a Template {
        let groups = &self.table.groups;
        let (_, templates) = match self.below(5) {
            0 => self.pick(groups),
            _ => &groups[self.group],
        };
        self.pick(templates)
    }

    fn step(&mut self) -> Step {
        let template = self.template();
        let is_wrapped = self.below(12) == 0;
        let wrapped = &self.table.names["wrapped"];
        self.expand(if is_wrapped { wrapped } else { &template.parts });
        self.end_command();
        let mut step = std::mem::take(&mut self.step);
        if template.is_plain && !is_wrapped && self.below(15) == 0 {
            self.damage(&mut step[0]);
        }
        step
    }

    /// Makes a mistake that a client could make.
    fn damage(&mut self, command: &mut Command) {
        let words = &mut command.words;
        let at = 1 + self.below(words.len() as u64) as usize;
        match self.below(4) {
            _ if at == words.len() => words.push("junk".into()),
            0 => words.truncate(at),
            1 => drop(words.remove(at)),
            2 => words[at] = "junk".into(),
            _ => {
                words[0].make_ascii_lowercase();
                return words[at].make_ascii_lowercase();
            }
        }
        // The words after it may be out of place too.
        command.mistakes += 2;
    }

    fn expand(&mut self, parts: &'a [Part]) {
        for part in parts {
            match part {
                Part::Text(text) => self.write(text),
                Part::EndOfWord => self.end_word(),
                Part::EndOfCommand => self.end_command(),
                Part::Mistake => self.command.mistakes += 1,
                Part::Choice(choices) => {
                    let parts = self.pick(choices);
                    self.expand(parts);
                }
                Part::Repeat(most, parts) => {
                    for _ in 0..=self.below(*most) {
                        self.expand(parts);
                    }
                }
                Part::Number(least, most) => {
                    let number = least + self.below(least.abs_diff(*most) + 1) as i64;
                    self.write(number.to_string().as_bytes());
                }
                Part::Filler(length) => self.write(&filler(*length as usize)),
                Part::Name(name) => self.expand_name(name),
            }
        }
    }

    fn expand_name(&mut self, name: &str) {
        match name {
            "plain" => loop {
                let template = self.template();
                if template.is_plain {
                    return self.expand(&template.parts);
                }
            },
            "serial" => {
                self.serial += 1;
                self.write(self.serial.to_string().as_bytes());
            }
            "recent" => {
                let age = self.below(8) * self.below(5);
                self.write(self.serial.saturating_sub(age).to_string().as_bytes());
            }
            _ => match self.table.names.get(name) {
                Some(parts) => self.expand(parts),
                None => panic!("the table does not define <{name}>"),
            },
        }
    }

    fn write(&mut self, text: &[u8]) {
        self.word.get_or_insert_default().extend_from_slice(text);
    }

    fn end_word(&mut self) {
        self.command.words.extend(self.word.take());
    }

    fn end_command(&mut self) {
        self.end_word();
        if !self.command.words.is_empty() {
            self.step.push(std::mem::take(&mut self.command));
        }
    }
}

/// Text that repeats only after a prime number of bytes, so that a part at a wrong offset shows.
fn filler(length: usize) -> Vec<u8> {
    let period = b"abcdefghijklmnopqrstuvwxyz0123456789_";
    let mut text = period.repeat(length / period.len() + 1);
    text.truncate(length);
    text
}
