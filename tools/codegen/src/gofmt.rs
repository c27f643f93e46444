//! Lays out comments and columns of Go as gofmt would.

use super::text::{comment_lines, emit};

/// A line of a struct or of a group of constants: its comment, and cells that gofmt aligns.
pub(super) struct Member {
    pub help: String,
    pub cells: Vec<String>,
}

/// gofmt aligns the lines between two comments.
pub(super) fn members(out: &mut String, members: &[Member]) {
    for block in members.chunk_by(|_, next| comment_lines(&next.help).is_empty()) {
        comment(out, "\t", &block[0].help);
        let width = |column: usize| block.iter().map(|member| member.cells[column].len()).max();
        let widths: Vec<_> = (0..block[0].cells.len()).filter_map(width).collect();
        for member in block {
            let cells = member.cells.iter().zip(&widths);
            let cells: Vec<_> = cells
                .map(|(cell, width)| format!("{cell:width$}"))
                .collect();
            emit!(out, "\t{}", cells.join(" ").trim_end());
        }
    }
}

pub(super) fn comment(out: &mut String, indent: &str, text: &str) {
    // gofmt would make curly quotes of doubled ones, move the definition of a link, and obey a build constraint.
    let text = text
        .replace('`', "")
        .replace("''", "\"")
        .replace("]:", "] :")
        .replace("+build", "+ build");
    let lines = comment_lines(&text);
    for (index, line) in lines.iter().enumerate() {
        // gofmt would make a heading of a paragraph of one line that ends with a word.
        let is_last = lines.get(index + 1).is_none_or(String::is_empty);
        let stop = if is_last && line.ends_with(char::is_alphanumeric) {
            "."
        } else {
            ""
        };
        emit!(out, "{}", format!("{indent}// {line}{stop}").trim_end());
    }
}
