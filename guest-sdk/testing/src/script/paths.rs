//! Lets a script say `install ../other`. goldenscript takes a word that begins with `.` or `/` only in quotes.

/// Stands between a line with quotes and the line as it was written, which is then a comment.
const MARK: &str = " #\0";

/// The script as goldenscript can read it.
pub(super) fn quote(script: &str) -> String {
    let quoted = |line: &str| {
        let (start, rest) = line.split_once("install ")?;
        let path = rest.split_whitespace().next()?;
        let is_needed = matches!(start.trim_end(), "" | "!") && path.starts_with(['.', '/']);
        let (_, after) = rest.split_once(path)?;
        is_needed.then(|| format!("{start}install {path:?}{}{MARK}{line}", after.trim_end()))
    };
    let lines = script.split_inclusive('\n');
    lines
        .map(|line| quoted(line).unwrap_or_else(|| line.to_owned()))
        .collect()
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
