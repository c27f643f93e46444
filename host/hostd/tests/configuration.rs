//! The tables of docs/reference/configuration.md list every flag, short form, variable, key and default, and nothing that does
//! not exist.
#![allow(missing_docs)]

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use clap::{Command, CommandFactory as _, Parser as _};
use hostd::ConfigError;
use hostd::command_line::CommandLine;

/// How an option can be set.
#[derive(Debug, PartialEq, Eq)]
struct Names {
    short: Option<char>,
    variable: Option<String>,
    key: Option<String>,
}

/// Options by their long flags.
type ByFlag<T> = BTreeMap<String, T>;

/// A file of the repository.
fn read(path: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    std::fs::read_to_string(root.join(path)).expect("it is there")
}

/// The parts of a text that are set as code.
fn code(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// Reads the tables under a heading: the options' names, and the column `default`.
fn documented(heading: &str) -> (ByFlag<Names>, ByFlag<String>) {
    let page = read("docs/reference/configuration.md");
    let section = page
        .lines()
        .skip_while(|line| *line != heading)
        .skip(1)
        .take_while(|line| !line.starts_with("## "));
    let mut columns = Vec::new();
    let (mut names, mut defaults) = (ByFlag::new(), ByFlag::new());
    for line in section.filter(|line| line.starts_with('|')) {
        let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
        if cells[0] == "flag" {
            columns = cells;
            continue;
        }
        let Some(flag) = code(cells[0]).find_map(|flag| flag.strip_prefix("--")) else {
            continue;
        };
        let flag = flag.split(' ').next().unwrap_or(flag).to_owned();
        let cell = |name| {
            let column = columns.iter().position(|column| *column == name);
            column.map_or("", |column| cells[column])
        };
        let name = |column| code(cell(column)).next().map(str::to_owned);
        let short = code(cells[0]).find(|flag| !flag.starts_with("--"));
        let own = Names {
            short: short.and_then(|flag| flag.chars().nth(1)),
            variable: name("variable"),
            key: name("TOML key"),
        };
        assert_eq!(names.insert(flag.clone(), own), None, "twice: {line}");
        defaults.insert(flag, cell("default").to_owned());
    }
    (names, defaults)
}

/// The options of a command. A key of the configuration file belongs to the flag of the same name.
fn offered(command: &Command, keys: &BTreeSet<String>) -> ByFlag<Names> {
    let shown = command.get_arguments().filter(|flag| !flag.is_hide_set());
    let flags = shown.filter_map(|argument| {
        let flag = argument.get_long()?.to_owned();
        let variable = argument.get_env();
        let names = Names {
            short: argument.get_short(),
            variable: variable.map(|name| name.to_string_lossy().into_owned()),
            key: keys.get(&flag).cloned(),
        };
        (!["help", "version"].contains(&flag.as_str())).then_some((flag, names))
    });
    flags.collect()
}

/// The options of a configuration file with this text, or what is wrong with it.
fn from_file(text: &str) -> Result<CommandLine, String> {
    let file = tempfile::NamedTempFile::new().expect("a file can be made");
    std::fs::write(&file, text).expect("it can be written");
    let path = file.path().to_str().expect("its path is text");
    let options = CommandLine::try_parse_from(["hostd", "--config", path]).expect("flags parse");
    options.with_file().map_err(|error| match error {
        ConfigError::File { detail, .. } => detail,
        other => panic!("{other}"),
    })
}

/// The keys that the configuration file may have, read from the error about an unknown key.
fn keys() -> BTreeSet<String> {
    let refused = from_file("no-such-key = 1").expect_err("it is refused");
    let known = refused.split_once("expected one of ");
    let (_, known) = known.expect("the keys are listed");
    // These are uhaha's spellings of other keys.
    let own = code(known).filter(|key| !["nosync", "openreads"].contains(key));
    own.map(str::to_owned).collect()
}

/// The configuration that a node makes of its flags, as text.
fn configured(flags: &[&str]) -> String {
    let options = CommandLine::try_parse_from([&["hostd"], flags].concat()).expect("flags parse");
    let (level, format) = options.logging();
    let config = options.into_config().expect("values are valid");
    format!("{level:?} {format:?} {config:?}")
}

/// Fails with the options that differ between the page and the program.
fn compare(documented: &ByFlag<Names>, offered: &ByFlag<Names>) {
    let flags: BTreeSet<&String> = documented.keys().chain(offered.keys()).collect();
    let both = flags
        .into_iter()
        .map(|flag| (flag, documented.get(flag), offered.get(flag)));
    let different: Vec<_> = both.filter(|(_, page, program)| page != program).collect();
    assert!(
        different.is_empty(),
        "flag, on the page, in the program: {different:#?}"
    );
}

#[test]
fn every_option_of_a_node_is_documented_with_its_default() {
    let (names, defaults) = documented("## hostd");
    let keys = keys();
    compare(&names, &offered(&CommandLine::command(), &keys));
    for key in keys {
        assert!(names.contains_key(&key), "the key {key} has no flag");
    }
    for (flag, default) in defaults {
        if let Some(value) = code(&default).next() {
            let explicit = configured(&[&format!("--{flag}={value}")]);
            assert!(
                explicit == configured(&[]),
                "--{flag} is not {value} by default"
            );
        }
    }
}

#[test]
fn every_option_of_other_commands_is_documented_with_its_default() {
    let hostd = CommandLine::command();
    for name in ["recover-cluster", "recover-entry", "dev"] {
        let (names, defaults) = documented(&format!("## hostd {name}"));
        let command = hostd.find_subcommand(name).expect("there is one");
        compare(&names, &offered(command, &BTreeSet::new()));
        for argument in command.get_arguments() {
            if let (Some(flag), [value]) = (argument.get_long(), argument.get_default_values()) {
                let told = code(&defaults[flag]).next();
                assert_eq!(told, value.to_str(), "the default of {name} --{flag}");
            }
        }
    }
}

#[test]
fn every_global_option_of_hostctl_is_documented_with_its_default() {
    // The snapshot test of hostctl makes sure that this file is what the program prints.
    let help = read("hostctl/tests/cmd/help.trycmd");
    let (_, options) = help.split_once("Global options:\n").expect("it has some");
    let options = options.split("\n\n").next().expect("the first part");
    let mut shown: Vec<(&str, String)> = Vec::new();
    for line in options.lines() {
        let text = line.trim_start();
        // A description's further lines are indented below the first one.
        let is_first = line.len() - text.len() < 10;
        match shown.last_mut() {
            Some((_, description)) if !is_first => {
                description.push(' ');
                description.push_str(text);
            }
            _ => {
                let (flags, description) = text.split_once("  ").expect("two columns");
                shown.push((flags, description.to_owned()));
            }
        }
    }
    let (names, defaults) = documented("## hostctl");
    let mut offered = ByFlag::new();
    for (flags, description) in shown {
        let after = |mark| {
            let (_, rest) = description.split_once(mark)?;
            Some(rest.split(']').next().unwrap_or(rest).to_owned())
        };
        let (short, long) = flags.split_once("--").expect("a long flag");
        let flag = long.split(' ').next().unwrap_or(long).to_owned();
        let told = code(&defaults[&flag]).next().map(str::to_owned);
        assert_eq!(told, after("[default: "), "the default of --{flag}");
        let own = Names {
            short: short.chars().nth(1),
            variable: after("[env: "),
            key: None,
        };
        offered.insert(flag, own);
    }
    compare(&names, &offered);
}

#[test]
fn providers_are_the_same_by_flags_and_in_the_file() {
    let staff = "name=staff, issuer=https://a.example,audience=a,audience=b,keys=https://a.example/k?p=1,claim=a_b.c";
    let shop = "issuer=https://b.example,client=c";
    let tables = r#"
        [[jwt-provider]]
        name = "staff"
        issuer = "https://a.example"
        audience = ["a", "b"]
        keys = "https://a.example/k?p=1"
        claim = "a_b.c"
        [[jwt-provider]]
        issuer = "https://b.example"
        client = "c"
    "#;
    let inline = r#"jwt-provider = [
        { name = "staff", issuer = "https://a.example", audience = ["a", "b"], keys = "https://a.example/k?p=1", claim = "a_b.c" },
        { issuer = "https://b.example", client = "c" },
    ]"#;
    let by_flags = configured(&["--jwt-provider", staff, "--jwt-provider", shop]);
    assert_eq!(
        configured(&["--jwt-provider", &format!("{staff};{shop}")]),
        by_flags
    );
    for file in [
        tables,
        inline,
        &format!("jwt-provider = ['{staff}', '{shop}']"),
    ] {
        let config = from_file(file).unwrap().into_config().unwrap();
        assert_eq!(config.access.jwt_providers[0].audiences, ["a", "b"]);
        assert_eq!(config.access.jwt_providers[1].clients, ["c"]);
        assert!(by_flags.ends_with(&format!("{config:?}")), "{config:?}");
    }
}

#[test]
fn providers_that_would_accept_too_much_are_refused() {
    for (provider, reason) in [
        ("name=b,issuer=https://b", "needs audience="),
        ("name=b,issuer=https://b,client=", "is empty"),
        ("issuer=https://b,client=c", "a name of its own"),
        ("name=s,issuer=https://b,client=c", "a name of its own"),
        ("name=s:b,issuer=https://b,client=c", "lowercase letters"),
        ("name=b,issuer=https://a,client=c", "issuer is given twice"),
        (
            "name=b,issuer=http://b,client=c",
            "must begin with https://",
        ),
        ("name=b,issuer=https://b,client=c,aud=d", "'aud' is none"),
        ("name=b,issuer=https://b,audience=c,d", "repeat a key"),
        ("issuer=https://b,issuer=https://c", "repeat --jwt-provider"),
        ("name=b,client=c", "needs issuer="),
    ] {
        let file = format!(
            "jwt-issuer = 'https://a'\njwt-audience = 'a'\njwt-provider = ['name=s,issuer=https://s,client=c', '{provider}']"
        );
        let refused = from_file(&file).unwrap().into_config();
        let refused = refused.unwrap_err().to_string();
        assert!(
            refused.starts_with("--jwt-provider: ") && refused.contains(reason),
            "{provider}: {refused}"
        );
    }
}

#[test]
fn mistakes_about_providers_in_a_file_name_their_line() {
    for (file, advice) in [
        ("\njwt-audience = ['a', 'b']", "--jwt-provider"),
        ("\njwt-issuer = ['a', 'b']", "--jwt-provider"),
        ("[[jwt-provider]]\naudiense = 'a'", "'audiense' is none"),
        ("\njwt-provider = { isuer = 'a' }", "'isuer' is none"),
        ("[[jwt-provider]]\nauth = 'secret'", "move it up"),
        ("[[jwt-provider]]\nnode-id = 2", "move it up"),
    ] {
        let error = from_file(file).unwrap_err();
        assert!(
            error.starts_with("line 2: ") && error.contains(advice),
            "{error}"
        );
        assert!(!error.contains("secret"), "{error}");
    }
}

#[test]
fn memory_is_a_size_that_is_large_enough() {
    let read = |value: &str| {
        let options = from_file(&format!("memory = {value}")).unwrap();
        options.into_config().map_err(|error| error.to_string())
    };
    for value in ["'1GiB'", "'1Gi'", "1073741824"] {
        let config = read(value).unwrap();
        assert_eq!(config.memory.budget_bytes, Some(1 << 30));
        assert!(configured(&["--memory", "1GiB"]).ends_with(&format!("{config:?}")));
    }
    for (value, advice) in [
        ("512", "256MiB or more"),
        ("'50%'", "not a size"),
        ("''", "not a size"),
    ] {
        let error = read(value).unwrap_err();
        assert!(
            error.starts_with("--memory: ") && error.contains(advice),
            "{error}"
        );
    }
}
