//! Puts together a command of the log and what ran inside it. A node sends these as lines with the same index and offset.

use crate::{LogLine, Logged, database};

/// A command with its nested calls, and with the handlers that it ran.
#[derive(Debug)]
pub struct Tree {
    /// The command's own line.
    pub command: LogLine,
    /// In the order in which they began.
    pub inner: Vec<Inner>,
}

/// A line below a command.
#[derive(Debug)]
pub struct Inner {
    /// A nested call, or a handler.
    pub line: LogLine,
    /// 1 directly below the command.
    pub depth: usize,
    /// It succeeded, but one of its callers failed afterwards.
    pub is_rolled_back: bool,
}

/// The commands of a page. A page never ends within an entry.
pub fn trees(lines: Vec<LogLine>) -> Vec<Tree> {
    let mut trees: Vec<Tree> = Vec::new();
    // The command and the calls that wait for another: each plugin, and whether its writes are kept.
    let mut callers: Vec<(String, bool)> = Vec::new();
    for line in lines {
        let succeeded = !matches!(line.outcome, Some(Err(_)));
        let place = (line.index, line.offset);
        let tree = trees.last_mut();
        let Some(tree) = tree.filter(|tree| (tree.command.index, tree.command.offset) == place)
        else {
            // The plugins of other commands, such as `wake`, have lines of their own.
            let is_call = matches!(line.logged, Logged::Call { .. });
            let plugin = if is_call { plugin_of(&line) } else { "" };
            callers = vec![(plugin.to_owned(), succeeded)];
            trees.push(Tree {
                command: line,
                inner: Vec::new(),
            });
            continue;
        };
        let caller = match &line.logged {
            Logged::Call { principal, .. } => principal.strip_prefix("plugin:"),
            Logged::Own { .. } => None,
        };
        // The outermost of that name: a second call of a plugin that waits is refused, and makes no calls.
        let position = callers.iter().position(|(name, _)| Some(&**name) == caller);
        let depth = position.unwrap_or(0) + 1;
        callers.truncate(depth);
        let is_kept = callers[depth - 1].1;
        callers.push((plugin_of(&line).to_owned(), is_kept && succeeded));
        tree.inner.push(Inner {
            is_rolled_back: line.outcome.is_some() && succeeded && !is_kept,
            line,
            depth,
        });
    }
    trees
}

/// The plugin that ran. A handler's details begin with it.
fn plugin_of(line: &LogLine) -> &str {
    match &line.logged {
        Logged::Call { plugin, .. } => database::split(plugin.as_deref().unwrap_or_default()).0,
        Logged::Own { detail, .. } => detail.split(' ').next().unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use crate::{Rejection, RejectionCode, Reply};

    use super::*;

    fn line(offset: u32, principal: &str, plugin: &str, succeeds: bool) -> LogLine {
        let refusal = Rejection::new(RejectionCode::NotFound, "no");
        LogLine {
            index: 7,
            offset,
            term: 1,
            time: None,
            logged: Logged::Call {
                principal: principal.into(),
                plugin: Some(plugin.into()),
                command: "run".into(),
                arguments: Vec::new(),
            },
            outcome: Some(if succeeds {
                Ok(Reply::Ok)
            } else {
                Err(refusal)
            }),
            fuel: None,
        }
    }

    #[test]
    fn depth_and_rollback_follow_from_the_callers() {
        let trees = trees(vec![
            line(0, "ada", "a", true),
            line(0, "plugin:a", "b@2", false),
            line(0, "plugin:b", "c", true),
            line(0, "plugin:b", "a", false),
            line(0, "plugin:a", "c", true),
            line(1, "ada", "a", false),
            line(1, "plugin:a", "c", true),
        ]);
        let shape = |tree: &Tree| -> Vec<_> {
            let inner = tree.inner.iter();
            inner.map(|one| (one.depth, one.is_rolled_back)).collect()
        };
        assert_eq!(trees.len(), 2);
        assert_eq!(
            shape(&trees[0]),
            [(1, false), (2, true), (2, false), (1, false)]
        );
        assert_eq!(shape(&trees[1]), [(1, true)]);
    }
}
