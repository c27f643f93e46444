//! Makes a failing sequence of commands as short as it can.

use anyhow::Result;

use crate::resp::Command;
use crate::templates::Step;

/// Shrinking ends when it has tried so many words. A difference that needs hundreds of elements would take very long.
const WORDS_MAX: usize = 400_000;

/// What it costs to empty the servers before a try, in words.
const WORDS_PER_TRY: usize = 500;

/// Removes steps, then commands, arguments and the ends of long arguments, as long as `fails` holds for the rest.
pub(crate) fn shrink(
    steps: Vec<Step>,
    mut fails: impl FnMut(&[Command]) -> Result<bool>,
) -> Result<Vec<Command>> {
    let mut words = 0;
    let mut fails = |commands: &[Command]| {
        words += WORDS_PER_TRY + commands.iter().map(|it| it.words.len()).sum::<usize>();
        Ok(words <= WORDS_MAX && fails(commands)?)
    };
    // Most differences need only the steps that name the same key, and those are cheap to try.
    let last = steps.last().into_iter().flatten();
    let keys: Vec<_> = last.filter_map(|it| it.words.get(1)).collect();
    let is_related =
        |step: &&Step| (step.iter()).any(|it| keys.iter().any(|key| it.words.contains(key)));
    let related: Vec<_> = steps.iter().filter(is_related).cloned().collect();
    let steps = if fails(&related.concat())? {
        related
    } else {
        steps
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
