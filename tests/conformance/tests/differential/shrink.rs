//! Makes a failing sequence of commands as short as it can.

use anyhow::Result;

use crate::resp::Command;
use crate::templates::Step;

/// How many sequences are tried at most. A difference that needs hundreds of elements would take thousands.
const TRIES_MAX: usize = 600;

/// Removes steps, then commands, arguments and the ends of long arguments, as long as `fails` holds for the rest.
pub(crate) fn shrink(
    steps: Vec<Step>,
    mut fails: impl FnMut(&[Command]) -> Result<bool>,
) -> Result<Vec<Command>> {
    let mut tries = 0;
    let mut fails = |commands: &[Command]| {
        tries += 1;
        Ok(tries <= TRIES_MAX && fails(commands)?)
    };
    let steps = fewest(steps, |steps| fails(&steps.concat()))?;
    let mut commands = fewest(steps.concat(), &mut fails)?;
    for index in (0..commands.len()).rev() {
        let mut changed = commands.clone();
        let mut fails_with = |words: &[Vec<u8>]| {
            changed[index].words.splice(1.., words.iter().cloned());
            fails(&changed)
        };
        let mut words = fewest(commands[index].words[1..].to_vec(), &mut fails_with)?;
        for at in 0..words.len() {
            while words[at].len() > 200 {
                let mut shorter = words.clone();
                shorter[at].truncate(words[at].len() / 2);
                if !fails_with(&shorter)? {
                    break;
                }
                words = shorter;
            }
        }
        commands[index].words.splice(1.., words);
    }
    fewest(commands, fails)
}

/// Removes runs of items, long ones first. Their lengths are powers of two, so pairs such as a field and its value go
/// together.
fn fewest<T: Clone>(
    mut items: Vec<T>,
    mut fails: impl FnMut(&[T]) -> Result<bool>,
) -> Result<Vec<T>> {
    let mut length = items.len().next_power_of_two() / 2;
    while length > 0 {
        let mut end = items.len();
        while end > 0 {
            let start = end.saturating_sub(length);
            let rest = [&items[..start], &items[end..]].concat();
            if fails(&rest)? {
                items = rest;
            }
            end = start;
        }
        length /= 2;
    }
    Ok(items)
}
