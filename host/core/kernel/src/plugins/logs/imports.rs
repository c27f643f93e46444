//! The import `wit/log.wit`: messages for this node's log. The plugin gets nothing back, so a command's outcome
//! cannot depend on it.

use crate::sandbox::host::{Interface, charge};
use crate::sandbox::output::Level;

/// The beginning of a message by which an interpreter says where it is: the host sees only the interpreter's own stack.
const SAMPLE: &str = "hostd-stack:";

/// The SDKs of hostd 0.7 only warn of this in a plugin that is not strict, and hostd cannot see it
/// in another way.
const UNEXAMINED: &str = "the command has succeeded without calling `";

pub(crate) fn add(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("write", |mut store, (level, message): (Level, String)| {
        charge(&mut store, message.len())?;
        let scope = &mut store.data_mut().scope;
        if scope.task.is_none() {
            // It may be the text of a panic, which says why the plugin does not start.
            scope.output.note_first_error(&message);
        }
        scope.task()?;
        match (level, message.strip_prefix(SAMPLE)) {
            (Level::Trace, Some(places)) => scope.output.note_sample(places),
            (Level::Warn, _) if message.contains(UNEXAMINED) && !scope.is_strict() && scope.is_guarded() => {
                scope.danger("the command has succeeded without comparing its password attempt, so it accepts any password")?;
            }
            _ => scope.log(level, &message),
        }
        Ok(())
    })
}
