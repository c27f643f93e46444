//! Lets a script have paths, dates and requests, as in `install ../other`. goldenscript takes these only in quotes.

/// Stands between a line with quotes and the line as it was written, which is then a comment.
const MARK: &str = " #\0";

/// The script as goldenscript can read it.
pub(super) fn quote(script: &str) -> String {
    let lines = script.split_inclusive('\n');
    lines
        .map(|line| quoted(line).unwrap_or_else(|| line.to_owned()))
        .collect()
}

/// `None` if the line needs no quotes.
fn quoted(line: &str) -> Option<String> {
    let (name, rest) = line.trim_start_matches(['!', ' ']).split_once(' ')?;
    let mut rest = rest.trim_start();
    let word = match name {
        "install" | "upgrade" | "from" if rest.starts_with(['.', '/']) => {
            rest.split_whitespace().next()?
        }
        "advance" | "outage" => {
            rest = rest.strip_prefix("to ")?.trim_start();
            let date = rest.split(['#', '/']).next()?.trim_end();
            date.starts_with(char::is_numeric).then_some(date)?
        }
        "http" => rest.trim_end(),
        _ => return None,
    };
    let (before, after) = (line.strip_suffix(rest)?, rest[word.len()..].trim_end());
    Some(format!("{before}{word:?}{after}{MARK}{line}"))
}

/// Puts the lines back as they were written.
pub(super) fn restore(script: &str) -> String {
    let lines = script.split_inclusive('\n');
    lines
        .map(|line| line.split_once(MARK).map_or(line, |(_, written)| written))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_after_install_are_quoted_and_all_is_restored() {
        let script = "install ../a # mine\r\ninstall \"../a\"\ninstall kv\n> install ./b\n";
        let quoted = quote(script);
        let (first, rest) = quoted.split_once(MARK).unwrap();
        assert_eq!((first, rest), ("install \"../a\" # mine", script));
        assert_eq!(restore(&quoted), script);
    }
}
