//! Says what to change in `Cargo.toml` when a dependency takes WebAssembly for a browser.

use super::Package;
use crate::TARGET;
use crate::environment::clean_command;

const UUID: &str = "in Cargo.toml, write uuid = { version = \"1\", features = [\"v4\", \"v7\", \"rng-getrandom\"] }, \
                    without the feature \"js\"";
const GETRANDOM_02: &str = "in Cargo.toml, add getrandom02 = { package = \"getrandom\", version = \"0.2\", features = \
                            [\"custom\"] }, without the feature \"js\"";
const GETRANDOM: &str = "remove getrandom's feature \"wasm_js\" from Cargo.toml, and getrandom_backend from \
                         .cargo/config.toml";
const CHRONO: &str = "in Cargo.toml, write chrono = { version = \"0.4\", default-features = false, features = \
                      [\"std\"] }, and for Utc::now() write DateTime::<Utc>::from(ctx.system_time(ctx.now()))";
const TIME: &str = "remove time's feature \"wasm-bindgen\" from Cargo.toml, and for OffsetDateTime::now_utc() write \
                    OffsetDateTime::from(ctx.system_time(ctx.now()))";

/// Where a build has failed.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Failure {
    /// The compiler has reported an error.
    Compiler,
    /// The module imports JavaScript functions.
    JavaScript,
}

/// Adds a line to the error for each dependency that needs a change.
pub(crate) fn add(error: anyhow::Error, failure: Failure, package: &Package) -> anyhow::Error {
    let mut command = clean_command("cargo", &package.workspace);
    command
        .args(["tree", "--frozen", "--package", &package.id])
        .args(["--target", TARGET, "--edges", "normal,no-proc-macro"])
        .args(["--prefix", "none", "--format", "{p}|{f}|"]);
    // Without the tree, the error stays as it is.
    let tree = command.output().map(|output| output.stdout);
    let lines = lines(&String::from_utf8_lossy(&tree.unwrap_or_default()), failure);
    if lines.is_empty() {
        return error;
    }
    anyhow::anyhow!("{error:#}\nhelp: {}", lines.join("\nhelp: "))
}

/// The advice for a tree with lines such as `uuid v1.18.0|rng,std,v4|`.
fn lines(tree: &str, failure: Failure) -> Vec<&'static str> {
    let mut found: Vec<_> = tree.lines().filter_map(advice).collect();
    // A compiler error has nothing to do with JavaScript. But an author who edits the file anyway wants all changes.
    if !found.iter().any(|(cause, _)| *cause == failure) {
        return Vec::new();
    }
    found.sort_by_key(|(_, line)| *line);
    found.dedup();
    found.into_iter().map(|(_, line)| line).collect()
}

/// How a package with its features makes the build fail, and what to change.
fn advice(line: &str) -> Option<(Failure, &'static str)> {
    let mut parts = line.split('|');
    let (name, version) = parts.next()?.split_once(" v")?;
    let features = parts.next()?;
    let has = |feature| features.split(',').any(|one| one == feature);
    let is_02 = version.starts_with("0.2.");
    Some(match name {
        "uuid" if has("js") => (Failure::JavaScript, UUID),
        "uuid" if has("rng") && !has("rng-getrandom") && !has("rng-rand") => {
            (Failure::Compiler, UUID)
        }
        "getrandom" if is_02 && has("js") => (Failure::JavaScript, GETRANDOM_02),
        "getrandom" if is_02 && !has("custom") => (Failure::Compiler, GETRANDOM_02),
        "getrandom" if has("wasm_js") => (Failure::JavaScript, GETRANDOM),
        "chrono" if has("wasmbind") => (Failure::JavaScript, CHRONO),
        "time" if has("wasm-bindgen") => (Failure::JavaScript, TIME),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_crate_that_needs_a_change_gets_one_line() {
        let tree = "votes v0.1.0 (/votes)||\nuuid v1.18.0|rng,v4|\nuuid v1.18.0|rng,v4| (*)\n\
                    getrandom v0.2.17|std|\ngetrandom v0.4.4||\nchrono v0.4.46|std,wasmbind|";
        assert_eq!(lines(tree, Failure::Compiler), [GETRANDOM_02, CHRONO, UUID]);
    }

    #[test]
    fn crates_that_compile_are_not_blamed_for_a_compiler_error() {
        let tree = "uuid v1.18.0|rng,rng-getrandom|\ngetrandom v0.2.17|custom|\ntime v0.3.44|wasm-bindgen|";
        assert!(lines(tree, Failure::Compiler).is_empty());
        assert_eq!(lines(tree, Failure::JavaScript), [TIME]);
    }
}
