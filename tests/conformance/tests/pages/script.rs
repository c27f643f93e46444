//! Reads the steps of a page: the commands to type, the files to write, and the expected output.

/// A step that the reader of a page does.
pub(super) enum Step {
    /// A command, and its expected output.
    Type { command: String, shown: Vec<String> },
    /// Text for a file.
    Write { file: String, text: Vec<String> },
    /// Changes of a file, for [`changed`].
    Change { file: String, diff: Vec<String> },
}

/// The steps of a page, each with the number of its line.
pub(super) fn steps(page: &str) -> Vec<(usize, Step)> {
    let mut steps = Vec::new();
    let mut lines = page.lines().zip(1..);
    while let Some((line, number)) = lines.next() {
        let Some(kind) = line.strip_prefix("```") else {
            continue;
        };
        let block = lines.by_ref().take_while(|(line, _)| *line != "```");
        if kind == "console" {
            for (line, number) in block {
                read_console(&mut steps, line, number);
            }
        } else {
            let text = block.map(|(line, _)| line.to_owned()).collect();
            if let Some((language, file)) = kind.split_once(' ') {
                let file = file.to_owned();
                let step = match language {
                    "diff" => Step::Change { file, diff: text },
                    _ => Step::Write { file, text },
                };
                steps.push((number, step));
            }
        }
    }
    steps
}

/// Adds a line of a `console` block to the steps.
fn read_console(steps: &mut Vec<(usize, Step)>, line: &str, number: usize) {
    if let Some(command) = line.strip_prefix("$ ") {
        let (command, shown) = (command.to_owned(), Vec::new());
        steps.push((number, Step::Type { command, shown }));
    } else if let Some((_, Step::Type { command, shown })) = steps.last_mut() {
        match line.strip_prefix("> ") {
            Some(more) if shown.is_empty() => *command = format!("{command}\n{more}"),
            _ => shown.push(line.to_owned()),
        }
    }
}

/// The lines of a file after a diff. The error is a hunk's old lines, if the file does not have them exactly once.
pub(super) fn changed(mut lines: Vec<String>, diff: &[String]) -> Result<Vec<String>, String> {
    for hunk in diff.split(|line| line == "…") {
        let side = |sign: char| -> Vec<String> {
            let own = hunk
                .iter()
                .filter_map(|line| line.strip_prefix([sign, ' ']));
            own.map(str::to_owned).collect()
        };
        let old = side('-');
        let mut places = (0..lines.len()).filter(|&place| lines[place..].starts_with(&old));
        let (Some(place), None) = (places.next(), places.next()) else {
            return Err(old.join("\n"));
        };
        lines.splice(place..place + old.len(), side('+'));
    }
    Ok(lines)
}

/// Whether the printed lines match the lines on a page.
pub(super) fn matches(shown: &[String], printed: &[String]) -> bool {
    match shown {
        [] => printed.is_empty(),
        [any, rest @ ..] if any == "…" => {
            (0..=printed.len()).any(|skipped| matches(rest, &printed[skipped..]))
        }
        [first, rest @ ..] => printed
            .split_first()
            .is_some_and(|(line, others)| line_matches(first, line) && matches(rest, others)),
    }
}

fn line_matches(shown: &str, printed: &str) -> bool {
    let Some((before, after)) = shown.split_once('…') else {
        return shown.trim_end() == printed.trim_end();
    };
    let Some(rest) = printed.strip_prefix(before) else {
        return false;
    };
    let mut ends = rest.char_indices().map(|(place, _)| place);
    ends.any(|end| line_matches(after, &rest[end..])) || line_matches(after, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diff_applies_only_where_its_place_is_certain() {
        let lines = |text: &str| text.lines().map(str::to_owned).collect::<Vec<_>>();
        let apply = |diff| changed(lines("a\nb\na\nc"), &lines(diff));
        assert_eq!(apply(" b\n-a\n+x\n…\n c\n+"), Ok(lines("a\nb\nx\nc\n\n")));
        assert_eq!(apply("-a\n+x"), Err("a".into()));
        assert_eq!(apply("-z"), Err("z".into()));
    }

    #[test]
    fn an_ellipsis_on_a_page_matches_any_text() {
        let lines = |text: &str| text.lines().map(str::to_owned).collect::<Vec<_>>();
        let same = |shown, printed| matches(&lines(shown), &lines(printed));
        assert!(same("cluster=…", "cluster=16d9"));
        assert!(same("a … c\n…\nz", "a b c\nx\ny\nz"));
        assert!(same("…", ""));
        assert!(!same("a … c", "a b d"));
        assert!(!same("1", "1\n2"));
        assert!(!same("1\n2", "1"));
    }
}
