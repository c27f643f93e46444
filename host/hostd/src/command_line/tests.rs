//! Flags, variables and the configuration file, from their text to a [`NodeConfig`].

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use clap::{CommandFactory as _, FromArgMatches as _, Parser as _};

use super::file::{self, with_dashes};
use super::flags::Flags;
use super::sources::read_variables;
use super::*;
use crate::config::tls::RequireOption;
use crate::plugins::read_plugin;
use crate::{Formation, Pki};

/// The flags of a command line that parses.
fn flags_of(arguments: &[&str]) -> Flags {
    let parsed = CommandLine::try_parse_from(std::iter::once(&"hostd").chain(arguments));
    parsed.expect("flags parse").flags
}

fn parse(arguments: &[&str]) -> Result<NodeConfig, ConfigError> {
    flags_of(arguments).into_config()
}

#[test]
fn each_flag_counts_in_the_file_and_gives_way_to_the_command_line() {
    let command = CommandLine::command();
    let keys = command
        .get_arguments()
        .filter(|it| !it.is_hide_set() && it.get_id() != "config");
    for flag in keys {
        let key = flag.get_long().unwrap();
        let [one, other] = match key {
            "listen" => ["127.0.0.1:1", "127.0.0.1:2"],
            "require" => ["tls", "certificate"],
            "log-level" => ["warn", "debug"],
            "log-format" => ["text", "json"],
            _ => ["1", "2"],
        };
        let has_value = flag.get_action().takes_values();
        let given = |value| {
            let word = if has_value {
                format!("--{key}={value}")
            } else {
                format!("--{key}")
            };
            CommandLine::try_parse_from(["hostd", &word]).unwrap().flags
        };
        let file = || {
            let forms = [format!("'{one}'"), one.into(), "true".into()];
            forms
                .iter()
                .find_map(|it| Flags::from_toml(&format!("{key} = {it}")).ok())
                .expect(key)
        };
        let text = |flags: Flags| format!("{flags:?}");
        assert_eq!(
            text(Flags::default().or(file(), &|_| None)),
            text(given(one)),
            "{key}"
        );
        assert_eq!(
            text(given(other).or(file(), &|_| None)),
            text(given(other)),
            "{key}"
        );
        if !has_value {
            let with = |value: &str| {
                let variable = |name: &OsStr| (flag.get_env() == Some(name)).then(|| value.into());
                text(Flags::default().or(file(), &variable))
            };
            assert_eq!(with("false"), text(Flags::default()), "{key}");
            assert_eq!(with(" "), text(given(one)), "{key}");
        }
    }
}

#[test]
fn nothing_at_all_is_one_node_on_loopback() {
    let config = parse(&[]).unwrap();
    assert_eq!(
        (config.node_id, config.listen.to_string()),
        (1, "127.0.0.1:11001".into())
    );
    assert!(matches!(config.cluster.formation, Formation::Found));
    assert!(matches!(config.tls.pki, Pki::Directory(path) if path == Path::new("data/pki")));
}

#[test]
fn bad_values_name_the_flag() {
    for (arguments, flag) in [
        (&["-n", "0"][..], "--node-id"),
        (&["-a", "0.0.0.0:1"], "--advertise"),
        (&["-j", "http://a:1"], "--join"),
        (&["--bootstrap-expect", "3"], "--bootstrap-expect"),
        (&["--redis-plugin", "kv.wasm"], "--redis-plugin"),
    ] {
        let error = parse(arguments).unwrap_err().to_string();
        assert!(error.contains(flag), "{arguments:?}: {error}");
    }
}

#[test]
fn an_issuer_and_an_audience_are_enough() {
    let flags = "--jwt-issuer https://a.example --jwt-audience shop --jwt-claim email,name";
    let config = parse(&flags.split(' ').collect::<Vec<_>>()).unwrap();
    let expected = hostd_jwt::Settings {
        claims: vec!["email".into(), "name".into()],
        ..hostd_jwt::Settings::new("https://a.example", "shop")
    };
    assert_eq!(config.access.jwt, Some(expected));
}

#[test]
fn a_wrong_setting_for_tokens_names_its_flag_and_the_next_step() {
    let both = "--jwt-audience shop --jwt-issuer";
    for (flags, error) in [
        (
            "--jwt-issuer https://a.example".into(),
            "--jwt-issuer: needs --jwt-audience",
        ),
        (
            "--jwt-audience shop".into(),
            "--jwt-audience: needs --jwt-issuer",
        ),
        (
            "--jwt-claim email".into(),
            "--jwt-claim: needs --jwt-issuer",
        ),
        (
            format!("{both} http://a.example"),
            "--jwt-issuer: the issuer must begin with https://",
        ),
        (
            format!("{both} me"),
            "--jwt-issuer: the issuer is not a URL",
        ),
        (
            format!("{both} https://a.example/.well-known/openid-configuration"),
            "--jwt-issuer: write it without",
        ),
        (
            format!("{both} me --jwt-keys http://a.example"),
            "--jwt-keys: the URL must begin with https://",
        ),
        (
            format!("{both} me --jwt-keys Cargo.toml"),
            "--jwt-keys: Cargo.toml: it is not JSON",
        ),
        (
            format!("{both} me --jwt-keys no-such.json"),
            "--jwt-keys: no-such.json: No such file",
        ),
        (
            format!("{both} https://a.example --require certificate"),
            "--jwt-issuer: end users have no certificates",
        ),
    ] {
        let refused = parse(&flags.split(' ').collect::<Vec<_>>()).unwrap_err();
        assert!(refused.to_string().starts_with(error), "{refused}");
    }
}

#[test]
fn an_empty_value_in_the_file_is_refused_or_means_none() {
    for argument in CommandLine::command().get_arguments() {
        let key = argument.get_long().unwrap();
        let Ok(file) = Flags::from_toml(&format!("{key} = \"\"")) else {
            continue;
        };
        match file.into_config() {
            Err(error) => assert!(
                error.to_string().starts_with(&format!("--{key}: ")),
                "{key}: {error}"
            ),
            // The node's start refuses it, when it opens the archive.
            Ok(_) if key == "backup-to" => {}
            Ok(config) => {
                let is_list = matches!(argument.get_action(), clap::ArgAction::Append);
                assert!(is_list || key == "token", "{key}");
                assert_eq!(format!("{config:?}"), format!("{:?}", parse(&[]).unwrap()));
            }
        }
    }
    assert!(parse(&["--data", " "]).is_err());
}

#[test]
fn files_that_are_too_large_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let large = directory.path().join("large");
    let file = std::fs::File::create(&large).unwrap();
    file.set_len(1 << 30).unwrap();
    let large = large.to_str().unwrap();
    let password = format!("@{large}");
    for (arguments, limit) in [
        (["--auth", password.as_str()], "more than 16 MiB"),
        (["--policy", large], "more than 64 MiB"),
    ] {
        let refused = parse(&arguments).unwrap_err().to_string();
        assert!(refused.starts_with(arguments[0]), "{refused}");
        assert!(refused.contains(limit), "{refused}");
    }
    let options = flags_of(&["--config", large]);
    let refused = options.with_file().unwrap_err().to_string();
    assert!(refused.contains("more than 16 MiB"), "{refused}");
    let refused = read_plugin(Path::new(large)).unwrap_err().to_string();
    assert!(refused.contains("more than 32 MiB"), "{refused}");
}

#[test]
fn an_error_that_quotes_a_plugin_stays_on_its_line() {
    let error = ConfigError::Plugin {
        path: "x.wasm".into(),
        detail: "imports hostd:plugin/\u{1b}[31m\nERROR".into(),
    };
    assert_eq!(
        error.to_string(),
        r"--plugin x.wasm: imports hostd:plugin/\u{1b}[31m\nERROR"
    );
}

#[test]
fn an_error_in_the_file_shows_no_secret() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (line, key) in [
        ("auth = s31415", "auth"),
        ("auth = 31415", "auth"),
        ("token: 31415", "token"),
        ("backup-to = ['s3://k:31415@b']", "backup-to"),
        ("cluster_secret = ['31415']", "cluster-secret"),
        ("cluster-secrets = '31415'", "unknown field"),
    ] {
        std::fs::write(&file, format!("data = 'a'\n{line}\n")).unwrap();
        let read = file::read(file.path(), Flags::from_toml);
        let error = read.unwrap_err().to_string();
        let is_useful = error.contains("line 2") && error.contains(key);
        assert!(is_useful && !error.contains("31415"), "{error}");
    }
}

#[test]
fn flags_win_over_the_file() {
    let file = Flags::from_toml("node-id = 7\ndata = \"/srv\"\njoin = [\"a:1\"]").unwrap();
    let config = flags_of(&["-n", "3"])
        .or(file, &|_| None)
        .into_config()
        .unwrap();
    assert_eq!((config.node_id, config.data), (3, PathBuf::from("/srv")));
    assert!(matches!(config.cluster.formation, Formation::Join(members) if members == ["a:1"]));
    assert!(
        Flags::from_toml("nodeid = 7").is_err(),
        "misspelt names are refused"
    );
}

#[test]
fn origins_come_from_flags_or_the_file_and_are_checked() {
    let origins = |flags: &[&str]| {
        let file = Flags::from_toml("cors = [\"https://File.example/\"]").unwrap();
        let config = flags_of(flags)
            .or(file, &|_| None)
            .into_config()
            .map_err(|error| error.to_string())?;
        Ok::<Vec<_>, String>(config.web.cors.iter().map(ToString::to_string).collect())
    };
    assert_eq!(origins(&[]).unwrap(), ["https://file.example"]);
    let two = origins(&["--cors", "http://a:1", "--cors", "http://b"]);
    assert_eq!(two.unwrap(), ["http://a:1", "http://b"]);
    let spaced = origins(&["--cors", "http://a:1, http://b"]);
    assert_eq!(spaced.unwrap(), ["http://a:1", "http://b"]);
    assert!(origins(&["--cors", "*"]).unwrap_err().contains("wildcard"));
}

#[test]
fn white_space_around_variables_is_ignored() {
    let read = |variables: &[(&str, &str)], flags: &[&str]| {
        let variable = |name: &OsStr| {
            let found = variables.iter().find(|(known, _)| name == *known);
            found.map(|(_, value)| OsString::from(value))
        };
        let mut command = read_variables(CommandLine::command(), &variable, &mut None);
        let arguments = std::iter::once(&"hostd").chain(flags);
        let matches = command.try_get_matches_from_mut(arguments);
        matches.and_then(|matches| Flags::from_arg_matches(&matches))
    };
    let untidy = [
        ("HOSTD_DATA", "data "),
        ("HOSTD_NODE_ID", "2\n"),
        ("HOSTD_LOG_LEVEL", " Debug"),
        ("HOSTD_LOG_FORMAT", "json\r\n"),
        ("HOSTD_REQUIRE", "tls "),
        ("HOSTD_AUTH", "@/run/password\n"),
        ("HOSTD_PLUGIN", "kv, my votes.wasm,\n"),
        ("HOSTD_CERT", "node.pem\n"),
        ("HOSTD_TOKEN", " \n"),
    ];
    let options = read(&untidy, &["--key", "node-key.pem"]).unwrap();
    assert_eq!(options.node.data, Some("data".into()));
    assert_eq!(options.node.node_id, Some(2));
    assert_eq!(options.log.log_level, Some(LogLevel::Debug));
    assert_eq!(options.log.log_format, Some(LogFormat::Json));
    assert_eq!(options.tls.require, Some(RequireOption::Tls));
    assert_eq!(options.access.auth.as_deref(), Some("@/run/password"));
    assert_eq!(
        options.plugins.plugin,
        ["kv", "my votes.wasm"].map(PathBuf::from)
    );
    assert_eq!(options.tls.cert, Some("node.pem".into()));
    assert_eq!(options.cluster.token, None);

    let flags = ["--data", "other", "--plugin", "ticket"];
    let options = read(&untidy, &flags).unwrap();
    assert_eq!(options.node.data, Some("other".into()), "flags come first");
    assert_eq!(options.plugins.plugin, [PathBuf::from("ticket")]);
    let refused = read(&[("HOSTD_NODE_ID", "two ")], &[]).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::ValueValidation);
}

#[test]
fn a_file_is_read_as_people_write_it() {
    let text =
        "node_id = 2 # a_b = c\njoin = \"a_b:1\"\nlisten = \"10.0.0.1\"\nwatch_history = 1000000\n";
    let file = Flags::from_toml(&with_dashes(text)).unwrap();
    let config = file.into_config().unwrap();
    assert_eq!((config.node_id, config.memory.watch_bytes), (2, 1_000_000));
    assert_eq!(config.listen.to_string(), "10.0.0.1:11001");
    assert!(matches!(config.cluster.formation, Formation::Join(members) if members == ["a_b:1"]));
    let text = "log-format = \"Text\"\nlog-level = \"WARN\"\nrequire = \"TLS\"";
    let file = Flags::from_toml(text).unwrap();
    assert_eq!(file.log.log_format, Some(LogFormat::Text));
    assert_eq!(file.log.log_level, Some(LogLevel::Warn));
    assert_eq!(file.tls.require, Some(RequireOption::Tls));
    let refused = Flags::from_toml("log-format = \"xml\"").unwrap_err();
    let expected = "\"xml\" is none of these: text, json";
    assert!(refused.trim_end().ends_with(expected), "{refused}");
}

#[test]
fn a_port_alone_is_on_loopback() {
    let config = parse(&["-a", ":7002", "-j", ":7001, db1 :7003"]).unwrap();
    assert_eq!(config.listen.to_string(), "127.0.0.1:7002");
    let members = ["127.0.0.1:7001", "db1:11001", "127.0.0.1:7003"];
    assert_eq!(
        config.cluster.formation,
        Formation::Join(members.map(String::from).into())
    );
    let file = Flags::from_toml("listen = \":7002\"").unwrap();
    assert_eq!(file.into_config().unwrap().listen, config.listen);
    let ipv6 = parse(&["-a", "::1"]).unwrap();
    assert_eq!(ipv6.listen.to_string(), "[::1]:11001");
}

#[test]
fn only_an_advertised_node_listens_on_all_networks() {
    let config = parse(&["-a", ":7002", "--advertise", "db2"]).unwrap();
    assert_eq!(config.listen.to_string(), "0.0.0.0:7002");
    assert_eq!(config.advertise.as_deref(), Some("db2:7002"));
    assert!(parse(&["-a", "*:7002"]).is_err());
    assert!(parse(&["-a", ":7002", "--advertise", ":7002"]).is_err());
}
