//! The flags of uhaha, distkv and YzmaDB, and the syntax of Go's package `flag`. `--help` shows none of them.

use std::ffi::OsString;

use clap::{Arg, Args, Command};

use crate::values;

/// Flags that hostd has under another name.
const RENAMED: [(&str, &str); 6] = [
    ("nosync", "no-sync"),
    ("openreads", "open-reads"),
    ("raddr", "listen"),
    ("raftsocket", "listen"),
    ("raftjoin", "join"),
    ("raftdir", "data"),
];

/// Flags that hostd does not have, and what to do instead.
#[rustfmt::skip]
const REFUSED: [(&str, &str); 6] = [
    ("backend", "it has one storage engine, always on disk; remove the flag. For tests, there is --no-sync"),
    ("init-run-quit", "start the node, wait for its line `ready` on standard output, and stop it with SIGTERM"),
    ("nonvoter", "join without it, then run `hostctl member demote N` to make the node a learner"),
    ("t", "for -t 2, write -n 2 -a :11002 -j :11001"),
    ("c", "write the options in TOML, and name that file with --config"),
    ("haddr", "HTTP is served at the address of --listen, together with all other protocols"),
];

/// Switches of uhaha that ask for what hostd does by default.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct OtherSwitches {
    /// Overrides --no-sync
    #[arg(long, hide = true)]
    pub sync: bool,

    /// Overrides --open-reads
    #[arg(long, hide = true)]
    pub noopenreads: bool,

    /// Changes nothing: cluster time always follows the leader's clock, never a server on the internet
    #[arg(long, hide = true)]
    pub localtime: bool,
}

/// Rewrites a node's command line in hostd's spelling. What is not a known flag stays as it is, for clap to judge.
///
/// # Errors
/// A flag has no equivalent. The message says what to do instead.
pub(super) fn translate(
    command: &Command,
    arguments: impl IntoIterator<Item = OsString>,
) -> Result<Vec<OsString>, String> {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    let first = arguments.get(1);
    if first.is_some_and(|first| command.find_subcommand(first).is_some()) {
        return Ok(arguments);
    }
    // No value begins with a dash: clap refuses that.
    let translated = arguments.into_iter().map(|word| match word.to_str() {
        Some(flag) if flag.starts_with('-') => {
            Ok(translate_flag(command, flag)?.map(OsString::from))
        }
        _ => Ok(Some(word)),
    });
    translated.filter_map(Result::transpose).collect()
}

/// In Go, one dash is as good as two, and a switch can have a value. `None` for a switch that is turned off.
fn translate_flag(command: &Command, word: &str) -> Result<Option<String>, String> {
    let (typed, value) = match word.split_once('=') {
        Some((typed, value)) => (typed, Some(value)),
        None => (word, None),
    };
    let name = typed.strip_prefix("--").unwrap_or(&typed[1..]);
    if let Some((_, advice)) = REFUSED.iter().find(|(refused, _)| *refused == name) {
        return Err(format!("hostd has no {typed}: {advice}"));
    }
    let renamed = RENAMED.iter().find(|(old, _)| *old == name);
    let name = renamed.map_or(name, |(_, new)| new);
    let found = command.get_arguments().find(|flag| is_named(flag, name));
    let Some((flag, long)) = found.and_then(|flag| Some((flag, flag.get_long()?))) else {
        let word = match name {
            "v" | "version" => "--version",
            "help" => "--help",
            _ => word,
        };
        return Ok(Some(word.to_owned()));
    };
    Ok(match value {
        None => Some(format!("--{long}")),
        Some(value) if flag.get_action().takes_values() => Some(format!("--{long}={value}")),
        Some(value) => values::switch(value)
            .map_err(|advice| format!("{typed}: {advice}"))?
            .then(|| format!("--{long}")),
    })
}

fn is_named(flag: &Arg, name: &str) -> bool {
    let is_short = |short| name.chars().eq([short]);
    flag.get_long() == Some(name) || flag.get_short().is_some_and(is_short)
}

#[cfg(test)]
mod tests {
    use clap::error::ErrorKind;
    use clap::{CommandFactory as _, Parser as _};

    use super::*;
    use crate::command_line::{CommandLine, Flags};

    fn translated(line: &str) -> Result<Vec<OsString>, String> {
        let words = std::iter::once("hostd").chain(line.split_whitespace());
        translate(&CommandLine::command(), words.map(OsString::from))
    }

    /// All that a node makes of its options, as text.
    fn meaning(options: Flags) -> String {
        let level = options.log.log_level;
        format!("{level:?} {:?}", options.into_config().unwrap())
    }

    #[test]
    fn each_spelling_means_what_hostds_own_does() {
        for (other, own) in [
            ("--nosync", "--no-sync"),
            ("-nosync", "--no-sync"),
            ("-nosync=true", "--no-sync"),
            ("-nosync=false", ""),
            ("--openreads", "--open-reads"),
            ("--nosync --sync", ""),
            ("--openreads --noopenreads", ""),
            ("--localtime", ""),
            ("-try-errors", "--try-errors"),
            ("-l verb", "-l debug"),
            ("-l verbose", "-l debug"),
            ("-l notice", "-l info"),
            ("-l warning", "-l warn"),
            ("-l silent", "-l off"),
            ("-l quiet", "-l off"),
            ("--n 2 --d=a=b", "-n 2 -d a=b"),
            ("-n2 -dnosync", "-n 2 -d nosync"),
            ("-join a:1 -advertise=b:2", "-j a:1 --advertise b:2"),
            ("-restore file", "--restore file"),
            ("-tls-cert c -tls-key k", "--tls-cert c --tls-key k"),
            ("-raddr :1", "-a 127.0.0.1:1"),
            ("-raftsocket :1 -raftjoin :2", "-a :1 -j :2"),
            ("-raftdir raft", "-d raft"),
        ] {
            let translated = CommandLine::try_parse_from(translated(other).unwrap()).unwrap();
            let own = std::iter::once("hostd").chain(own.split_whitespace());
            let own = CommandLine::try_parse_from(own).unwrap();
            assert_eq!(meaning(translated.flags), meaning(own.flags), "{other}");
        }
    }

    #[test]
    fn the_file_takes_uhahas_spellings() {
        let read = |text| meaning(Flags::from_toml(text).unwrap());
        assert_eq!(
            read("nosync = true\nopenreads = true\nlog-level = \"verb\""),
            read("no-sync = true\nopen-reads = true\nlog-level = \"debug\"")
        );
    }

    #[test]
    fn version_and_help_are_shown_and_the_help_is_hostds_own() {
        for (line, kind) in [
            ("-v", ErrorKind::DisplayVersion),
            ("-version", ErrorKind::DisplayVersion),
            ("-help", ErrorKind::DisplayHelp),
        ] {
            let shown = CommandLine::try_parse_from(translated(line).unwrap()).unwrap_err();
            assert_eq!(shown.kind(), kind, "{line}");
        }
        let help = CommandLine::command().render_long_help().to_string();
        assert!(help.starts_with("Runs WebAssembly"), "{help}");
        assert!(help.contains("starts a cluster of one node"), "{help}");
        assert!(!help.contains("localtime") && !help.contains("uhaha"));
    }

    #[test]
    fn a_flag_without_an_equivalent_is_refused_with_advice() {
        for (line, advice) in [
            ("--backend=bolt", "no --backend: it has one storage engine"),
            ("--init-run-quit", "SIGTERM"),
            ("-j :1 -nonvoter", "hostctl member demote"),
            ("-t 2", "-n 2 -a :11002"),
            ("-c yzma.json", "--config"),
            ("-haddr :8080", "--listen"),
            ("-nosync=maybe", "-nosync: write true or false"),
        ] {
            let refused = translated(line).unwrap_err();
            assert!(refused.contains(advice), "{line}: {refused}");
        }
    }

    #[test]
    fn values_and_other_commands_stay_as_they_are() {
        for line in [
            "--auth=-nosync=x",
            "--data - -- --unknown",
            "dev -t -nosync",
        ] {
            let words: Vec<&str> = line.split(' ').collect();
            assert_eq!(translated(line).unwrap()[1..], words);
        }
    }
}
