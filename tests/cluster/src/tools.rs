//! Programs that tests need besides Rust. A test without its tool is skipped, and says why.
//!
//! If the variable `CI` is `true`, `.ci/run` has installed all tools. There a missing one fails the test, because a skipped
//! test would go unnoticed.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::process::{Command, Stdio};

/// The variable that names a file, to which [`skip`] adds its line. `cargo xtask test` shows them in its summary.
pub const SKIPPED_FILE: &str = "HOSTD_TEST_SKIPPED";

/// A program or library that a machine may lack.
#[derive(Clone, Copy, Debug)]
pub struct Tool {
    name: &'static str,
    /// A command for `sh` that succeeds if it is there.
    probe: &'static str,
    /// How to install it.
    install: &'static str,
}

macro_rules! tools {
    ($($constant:ident: $name:literal, $probe:literal, $install:literal;)*) => {
        impl Tool {
            $(#[doc = $name]
            pub const $constant: Self = Self { name: $name, probe: $probe, install: $install };)*
        }
    };
}

tools! {
    ACTIONLINT: "actionlint", "command -v actionlint", "micromamba install -c conda-forge actionlint";
    CARGO_DENY: "cargo-deny", "cargo deny --version", "cargo install --locked cargo-deny";
    CHROMIUM: "Chromium", "command -v chromium", "apt-get install chromium";
    CLANG: "clang-19 for WebAssembly",
        "command -v clang-19 && command -v wasm-ld-19 && test -e /usr/lib/wasm32-wasi/libc.a",
        "apt-get install clang-19 lld-19 wasi-libc";
    CLIPPY: "clippy", "cargo clippy --version", "rustup component add clippy";
    CURL: "curl", "command -v curl", "apt-get install curl";
    DPKG: "dpkg-deb", "command -v dpkg-deb", "apt-get install dpkg";
    GO: "Go 1.27 or later", "go list uuid", "see https://go.dev/dl";
    HAPROXY: "haproxy", "PATH=$PATH:/usr/sbin; command -v haproxy", "apt-get install haproxy";
    IP: "ip or iptables", "command -v ip && command -v iptables", "apt-get install iproute2 iptables";
    JAVA: "Java 25 or later with Maven", "javac --release 25 -version && command -v mvn", "see https://adoptium.net, and apt-get install maven";
    KUBERNETES: "Kubernetes with etcd, Helm and Compose",
        "for it in kube-apiserver kubectl etcd helm docker-compose ip openssl pgrep python3; do command -v $it || exit; done",
        "micromamba install -c conda-forge kubernetes-server kubernetes-client etcd kubernetes-helm docker-compose";
    MICROMAMBA: "micromamba", "command -v micromamba", "see https://mamba.readthedocs.io";
    NGINX: "nginx", "PATH=$PATH:/usr/sbin; command -v nginx", "apt-get install nginx";
    NODE: "Node.js 26 or later with npm",
        "node -e 'process.exit(+(parseInt(process.versions.node) < 26))' && command -v npm",
        "see https://nodejs.org";
    OLD_GLIBC: "glibc 2.34 to 2.36, with which releases are linked", "getconf GNU_LIBC_VERSION | grep ' 2.3[4-6]$'", "use Debian 12";
    OPENSSL: "openssl", "command -v openssl", "apt-get install openssl";
    PGBOUNCER: "PgBouncer", "PATH=$PATH:/usr/sbin; command -v pgbouncer", "apt-get install pgbouncer";
    POSTGRESQL: "PostgreSQL", "command -v initdb || ls /usr/lib/postgresql/*/bin/initdb", "apt-get install postgresql";
    PRLIMIT: "prlimit", "command -v prlimit", "apt-get install util-linux";
    PYTHON: "Python 3.15 or later with venv",
        "python3 -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 15))'",
        "see https://www.python.org/downloads";
    REDIS_CLI: "redis-cli", "command -v redis-cli && command -v redis-benchmark", "apt-get install redis-tools";
    REDIS_SERVER: "redis-server", "command -v redis-server", "apt-get install redis-server";
    RUBOCOP: "rubocop", "command -v rubocop", "apt-get install rubocop";
    RUSTFMT: "rustfmt", "cargo fmt --version", "rustup component add rustfmt";
    SEAWEEDFS: "SeaweedFS", "command -v weed", "micromamba install -c conda-forge seaweedfs";
    SHELLCHECK: "shellcheck", "command -v shellcheck", "apt-get install shellcheck";
    SIDEKIQ: "Sidekiq", "command -v sidekiq", "apt-get install ruby-sidekiq";
    STRACE: "strace", "command -v strace", "apt-get install strace";
    TCL: "tclsh", "command -v tclsh", "apt-get install tcl";
}

impl Tool {
    fn is_there(self) -> bool {
        let mut shell = Command::new("sh");
        shell.args(["-c", self.probe]).stdin(Stdio::null());
        shell.output().is_ok_and(|output| output.status.success())
    }
}

/// Whether all these tools are there. If not, the test is reported as skipped, and must return.
#[must_use]
pub fn has(tools: &[Tool]) -> bool {
    let lacking = tools.iter().find(|tool| !tool.is_there());
    lacking
        .inspect(|tool| missing(tool.name, tool.install))
        .is_none()
}

/// Reports that the test is skipped for want of a tool. Panics in CI.
pub(crate) fn missing(name: &str, install: &str) {
    let reason = format!("{name} is missing (to install it: {install})");
    let is_ci = std::env::var("CI").is_ok_and(|value| value == "true");
    assert!(!is_ci, "{reason}. With CI=true no test is skipped for that");
    skip(&reason);
}

/// Reports that the test, or a part of it, cannot run on this machine.
pub fn skip(reason: &str) {
    // The test harness gives a thread the name of its test.
    let line = match std::thread::current().name() {
        None | Some("main") => format!("skipped: {reason}\n"),
        Some(test) => format!("skipped {test}: {reason}\n"),
    };
    // The harness would hide `eprint!` for a test that passes.
    let _ = std::io::stderr().write_all(line.as_bytes());
    if let Some(file) = std::env::var_os(SKIPPED_FILE) {
        let file = OpenOptions::new().append(true).open(file);
        let _ = file.and_then(|mut file| file.write_all(line.as_bytes()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The next test runs it in a process without tools.
    #[test]
    #[ignore = "a part of another test"]
    fn needs_curl() {
        assert!(!has(&[Tool::CURL]));
    }

    #[test]
    fn a_missing_tool_skips_a_test_with_the_reason_and_fails_it_in_ci() {
        let run = |ci: &str| {
            let file = tempfile::NamedTempFile::new().unwrap();
            let mut test = Command::new(std::env::current_exe().unwrap());
            test.args(["--ignored", "needs_curl", "--test-threads=2"]);
            test.env("PATH", "/nowhere").env("CI", ci);
            let output = test.env(SKIPPED_FILE, file.path()).output().unwrap();
            let reasons = std::fs::read_to_string(file.path()).unwrap();
            (output.status.success(), reasons)
        };
        let (passed, reasons) = run("");
        assert!(passed);
        let reason = "needs_curl: curl is missing (to install it: apt-get install curl)\n";
        assert!(reasons.ends_with(reason), "{reasons}");
        assert_eq!(run("true"), (false, String::new()));
    }
}
