//! Counts instructions and allocations with valgrind's callgrind.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::process::Command;
use tokio::time::timeout;

use super::{Counter, Counts, thread_name};
use crate::tool;

/// Keeps `memset` and `memcpy` from `rep` instructions, which callgrind counts once for each byte.
const TUNABLES: &str = "GLIBC_TUNABLES=glibc.cpu.x86_rep_stosb_threshold=0x40000000:glibc.cpu.x86_rep_movsb_threshold=0x40000000";

/// A library that keeps signal handlers on their thread's stack. With an alternate stack, callgrind 3.19 can abort at a
/// plugin's page fault, with a failed assertion in `post_signal`.
const PRELOAD: &str = "int sigaltstack(const void *stack, void *old) { return 0; }\n";

/// Profiles one process into a directory.
pub(super) struct Callgrind {
    valgrind: PathBuf,
    dir: PathBuf,
    dumps: u32,
}

impl Counter for Callgrind {
    const NAME: &str = "callgrind";

    fn new(dir: &Path) -> Result<Self> {
        let valgrind = tool::find("valgrind", &[])
            .context("valgrind is missing: `apt-get install valgrind` installs it")?;
        fs::write(dir.join("preload.c"), PRELOAD)?;
        let mut cc = std::process::Command::new("cc");
        cc.args(["-shared", "-fPIC", "-o", "preload.so", "preload.c"]);
        let status = cc.current_dir(dir).status().context("run cc")?;
        ensure!(status.success(), "cc ended with {status}");
        Ok(Self {
            valgrind,
            dir: dir.to_owned(),
            dumps: 0,
        })
    }

    fn command(&self) -> Vec<String> {
        [
            "env",
            TUNABLES,
            &format!("LD_PRELOAD={}/preload.so", self.dir.display()),
            &self.valgrind.display().to_string(),
            "--tool=callgrind",
            // A write to a protected page of a plugin is repeated after its fault, which needs all registers.
            "--px-default=allregs-at-mem-access",
            "--px-file-backed=allregs-at-mem-access",
            "--instr-atstart=no",
            "--separate-threads=yes",
            "--separate-callers=16",
            &format!("--callgrind-out-file={}/profile", self.dir.display()),
            &self.pipes(),
        ]
        .map(str::to_owned)
        .to_vec()
    }

    async fn start(&mut self, pid: u32) -> Result<()> {
        self.monitor(pid, "instrumentation on").await?;
        self.monitor(pid, "zero").await.map(drop)
    }

    async fn pause(&mut self, pid: u32) -> Result<()> {
        self.monitor(pid, "instrumentation off").await.map(drop)
    }

    async fn take(&mut self, pid: u32, mut add: impl FnMut(&str, &str, Counts)) -> Result<()> {
        self.monitor(pid, "dump").await?;
        self.dumps += 1;
        let threads = self.monitor(pid, "v.info scheduler").await?;
        let threads: HashMap<u32, u32> = threads.lines().filter_map(thread).collect();
        let prefix = format!("profile.{}-", self.dumps);
        for entry in fs::read_dir(&self.dir)? {
            let file = entry?.file_name().to_string_lossy().into_owned();
            let Some(number) = file.strip_prefix(&prefix) else {
                continue;
            };
            let thread = threads.get(&number.parse()?);
            let name = thread.map_or_else(String::new, |id| thread_name(pid, *id));
            let profile = fs::read_to_string(self.dir.join(&file))?;
            for (stack, counts) in
                parse(&profile).with_context(|| format!("{file} is not as expected"))?
            {
                add(&name, stack, counts);
            }
        }
        Ok(())
    }
}

impl Callgrind {
    async fn monitor(&self, pid: u32, command: &str) -> Result<String> {
        let mut vgdb = Command::new(self.valgrind.with_file_name("vgdb"));
        // Without ptrace, which many systems restrict. A node's timers wake it often enough.
        vgdb.args([
            "--max-invoke-ms=0",
            &self.pipes(),
            &format!("--pid={pid}"),
            command,
        ]);
        let answer = timeout(Duration::from_mins(1), tool::run(&mut vgdb)).await;
        answer.with_context(|| format!("callgrind does not answer `{command}`"))?
    }

    fn pipes(&self) -> String {
        format!("--vgdb-prefix={}/vgdb", self.dir.display())
    }
}

/// valgrind's and the kernel's number in a line such as `Thread 2: status = VgTs_WaitSys syscall 202 (lwpid 815)`.
fn thread(line: &str) -> Option<(u32, u32)> {
    let (number, rest) = line.strip_prefix("Thread ")?.split_once(':')?;
    let (id, _) = rest.split_once("(lwpid ")?.1.split_once(')')?;
    Some((number.parse().ok()?, id.parse().ok()?))
}

/// The exclusive counts of each stack in a profile.
fn parse<'a>(profile: &'a str) -> Option<Vec<(&'a str, Counts)>> {
    // A name is `(ID) NAME` the first time, and then `(ID)`.
    let mut names = HashMap::new();
    let mut resolve = |text: &'a str| match text.split_once(' ') {
        Some((id, name)) => Some(*names.entry(id).or_insert(name)),
        None => names.get(text).copied(),
    };
    let (mut all, mut callee, mut lines) = (Vec::new(), "", profile.lines());
    while let Some(line) = lines.next() {
        if let Some(name) = line.strip_prefix("fn=") {
            all.push((resolve(name)?, Counts::default()));
        } else if let Some(name) = line.strip_prefix("cfn=") {
            callee = resolve(name)?;
        } else if let Some(calls) = line.strip_prefix("calls=") {
            let (stack, counts) = all.last_mut()?;
            if allocates(callee) && !stack.split('\'').any(is_mimalloc) {
                counts.allocations += calls.split(' ').next()?.parse::<u64>().ok()?;
            }
            // The inclusive cost of these calls.
            lines.next();
        } else if line.starts_with(|it: char| it.is_ascii_digit() || "+-*".contains(it)) {
            let (_, counts) = all.last_mut()?;
            let cost = line.split_whitespace().nth(1).unwrap_or("0");
            counts.instructions += cost.parse::<u64>().ok()?;
        }
    }
    Some(all)
}

fn is_mimalloc(function: &str) -> bool {
    function.trim_start_matches('_').starts_with("mi_")
}

/// Whether the innermost function is one such as `mi_wmalloc_small` or `mi_realloc`.
fn allocates(stack: &str) -> bool {
    let function = stack.split('\'').next().unwrap_or_default();
    is_mimalloc(function) && function.contains("alloc")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn callees_and_nested_allocations_count_once() {
        let profile = "events: Ir\n\
            fn=(1) grow\n7 10\ncfn=(2) mi_realloc'grow\ncalls=3 0\n* 90\n+1 5\n\n\
            fn=(2)\n0 60\ncfn=(3) mi_malloc'mi_realloc'grow\ncalls=3 0\n0 30\n";
        let counts = |instructions, allocations| Counts {
            instructions,
            allocations,
            ..Counts::default()
        };
        let expected = [("grow", counts(15, 3)), ("mi_realloc'grow", counts(60, 0))];
        assert_eq!(parse(profile).unwrap(), expected);
    }
}
