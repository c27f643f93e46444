//! Makes the words of a command for a size.
//!
//! | in a template | stands for |
//! |---|---|
//! | `"a b"` | one word |
//! | `[ a b ]`, `[500 a b ]` | these words, as often as the size says, or 500 times |
//! | `<<a b>>` | this part of a word, as often as the size says |
//! | `$n`, `$i` | the size; the number of the repetition, from 1 |
//! | `$(i*7%n+1)` | a number that is computed from left to right |
//! | `$x`, `$x(100-n)` | as many bytes as the size says, or the formula |
//! | `$p` | 100 bytes, as a common prefix or suffix |
//! | `\n` | a line break |

const PREFIX_BYTES: usize = 100;

/// `index` is what `$i` stands for outside of repetitions.
pub(crate) fn words(template: &str, size: u64, index: u64) -> Vec<String> {
    let template = &template.replace("\\n", "\n");
    let mut tokens = tokens(template).into_iter();
    let mut words = Vec::new();
    while let Some(token) = tokens.next() {
        if let Some(times) = repetitions(token, size) {
            let repeated: Vec<_> = tokens.by_ref().take_while(|token| *token != "]").collect();
            for index in 1..=times {
                words.extend(repeated.iter().map(|token| fill(token, size, index)));
            }
        } else {
            words.push(fill(token, size, index));
        }
    }
    words
}

/// How often the words after a token are repeated, if it begins a repetition.
fn repetitions(token: &str, size: u64) -> Option<u64> {
    match token.strip_prefix('[')? {
        "" => Some(size),
        times => times.parse().ok(),
    }
}

fn tokens(template: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    for (index, part) in template.split('"').enumerate() {
        if index % 2 == 0 {
            tokens.extend(part.split_whitespace());
        } else {
            tokens.push(part);
        }
    }
    tokens
}

fn fill(token: &str, size: u64, index: u64) -> String {
    if let Some((before, rest)) = token.split_once("<<") {
        let (repeated, after) = rest.split_once(">>").expect(token);
        let middle: String = (1..=size)
            .map(|index| fill(repeated, size, index))
            .collect();
        return [fill(before, size, index), middle, fill(after, size, index)].concat();
    }
    let mut parts = token.split('$');
    let mut word = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (value, rest) = match part.split_at_checked(1) {
            Some((name @ ("n" | "i"), rest)) => (compute(name, size, index).to_string(), rest),
            Some(("x", rest)) => {
                let given = rest.strip_prefix('(').and_then(|rest| rest.split_once(')'));
                let (formula, rest) = given.unwrap_or(("n", rest));
                ("x".repeat(compute(formula, size, index) as usize), rest)
            }
            Some(("p", rest)) => ("p".repeat(PREFIX_BYTES), rest),
            Some(("(", rest)) => {
                let (formula, rest) = rest.split_once(')').expect(token);
                (compute(formula, size, index).to_string(), rest)
            }
            _ => ("$".into(), part),
        };
        word.extend([&value, rest]);
    }
    word
}

fn compute(formula: &str, size: u64, index: u64) -> u64 {
    let Some(at) = formula.rfind(['+', '-', '*', '/', '%']) else {
        return match formula {
            "n" => size,
            "i" => index,
            number => number.parse().expect(formula),
        };
    };
    let [left, right] = [&formula[..at], &formula[at + 1..]].map(|it| compute(it, size, index));
    match &formula[at..=at] {
        "+" => left + right,
        "-" => left - right,
        "*" => left * right,
        "/" => left / right,
        _ => left % right,
    }
}
