//! Man pages and shell completion, written from the definition of a command line.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, Command};
use clap_complete::Shell;

/// Where each shell looks for completion below the directory `share`.
const COMPLETION: [(Shell, &str); 3] = [
    (Shell::Bash, "bash-completion/completions"),
    (Shell::Zsh, "zsh/site-functions"),
    (Shell::Fish, "fish/vendor_completions.d"),
];

/// Arguments of the hidden command `install-files`, which packaging calls.
#[derive(Debug, Args)]
pub struct InstallFiles {
    /// Directory such as /usr/local/share
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

/// Writes man pages and shell completion of a command line below a directory such as
/// `/usr/local/share`, where `man` and the shells look for them.
///
/// # Errors
/// Those of writing.
pub fn install_files(mut command: Command, to: &InstallFiles) -> io::Result<()> {
    let name = command.get_name().to_owned();
    // Man pages come first, because `clap_complete` adds `help` commands to `command`.
    let pages = without_help(command.clone());
    clap_mangen::generate_to(pages, made(&to.directory, "man/man1")?)?;
    for (shell, directory) in COMPLETION {
        let directory = made(&to.directory, directory)?;
        clap_complete::generate_to(shell, &mut command, &name, directory)?;
    }
    // Bash looks for a file that is named like the program.
    let bash = to.directory.join(COMPLETION[0].1);
    fs::rename(bash.join(format!("{name}.bash")), bash.join(&name))
}

/// Removes the `help` commands, each of which would get a man page.
fn without_help(command: Command) -> Command {
    command
        .disable_help_subcommand(true)
        .mut_subcommands(without_help)
}

fn made(share: &Path, directory: &str) -> io::Result<PathBuf> {
    let directory = share.join(directory);
    fs::create_dir_all(&directory)?;
    Ok(directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_where_man_and_each_shell_look_for_them() {
        let share = tempfile::tempdir().unwrap();
        let command = Command::new("x").subcommand(Command::new("call"));
        let to = InstallFiles {
            directory: share.path().to_owned(),
        };
        install_files(command, &to).unwrap();
        for file in [
            "bash-completion/completions/x",
            "zsh/site-functions/_x",
            "fish/vendor_completions.d/x.fish",
            "man/man1/x.1",
            "man/man1/x-call.1",
        ] {
            let text = fs::read_to_string(share.path().join(file)).unwrap();
            assert!(text.contains('x'), "{file}");
        }
        let pages = fs::read_dir(share.path().join("man/man1")).unwrap();
        assert_eq!(pages.count(), 2);
    }
}
