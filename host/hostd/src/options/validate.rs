//! Checks the options and their combinations, and makes a node's configuration of them.

use std::path::{Path, PathBuf};

use hostd_files::TEXT_BYTES_MAX;
use hostd_gateway::Require;
use hostd_protocol::text::decode;

use super::{Options, RequireOption, address};
use crate::config::{
    CertificateFiles, Config, ConfigError, Formation, Pki, Redirect, Secret, WATCH_BYTES,
};
use crate::{browsers, endpoint_secrets, values};

impl Options {
    /// Refuses empty paths, which templates with a missing value leave. Joined with a name, they would mean the current
    /// directory.
    fn check_paths(&self) -> Result<(), ConfigError> {
        let paths = [
            ("--data", &self.data),
            ("--pki", &self.pki),
            ("--ca", &self.ca),
            ("--cert", &self.cert),
            ("--key", &self.key),
            ("--tls-cert", &self.tls_cert),
            ("--tls-key", &self.tls_key),
            ("--restore", &self.restore),
            ("--policy", &self.policy),
            ("--endpoint-secrets", &self.endpoint_secrets),
        ];
        for (flag, path) in paths {
            let text = path.as_deref().and_then(Path::to_str);
            if text.is_some_and(|text| text.trim().is_empty()) {
                let detail = "the path is empty; write one (\".\" is the current directory), or remove the option".into();
                return Err(ConfigError::Flag { flag, detail });
            }
        }
        Ok(())
    }

    /// The files that can have the password, each with its flag.
    pub(super) fn password_files(&self) -> [(&'static str, Option<&Path>); 2] {
        let password = self.auth.as_deref().and_then(|it| it.strip_prefix('@'));
        [
            ("--config", self.config.as_deref()),
            ("--auth", password.map(Path::new)),
        ]
    }

    /// The node's configuration.
    ///
    /// # Errors
    /// Names the flag and what to do about it.
    pub fn into_config(self) -> Result<Config, ConfigError> {
        let bad = |flag: &'static str, detail: String| ConfigError::Flag { flag, detail };
        self.check_paths()?;
        if let Some(secrets) = &self.endpoint_secrets {
            endpoint_secrets::check_apart(secrets, self.password_files())?;
        }
        if self.jwt_issuer.is_some() && self.require == Some(RequireOption::Certificate) {
            let detail = "end users have no certificates, so --require certificate keeps them out; use --require tls";
            return Err(bad("--jwt-issuer", detail.into()));
        }
        let node_id = self.node_id.unwrap_or(1);
        if node_id == 0 {
            return Err(bad("--node-id", "node numbers start at 1".into()));
        }
        let listen = address::to_bind(self.listen, self.advertise.is_some());
        if listen.ip().is_unspecified() && self.advertise.is_none() {
            return Err(bad(
                "--advertise",
                format!(
                    "needed with --listen {listen}, which other nodes cannot dial: name this machine, such as --advertise db1:{}",
                    listen.port()
                ),
            ));
        }
        let join = address::members(&self.join).map_err(|detail| bad("--join", detail))?;
        let advertise = self.advertise.as_deref();
        let advertise = advertise
            .map(|text| values::address(text, listen.port()))
            .transpose()
            .map_err(|detail| bad("--advertise", detail))?;
        if self.restore.is_some() && (!join.is_empty() || self.recover) {
            let detail = "starts a new cluster: remove --join, --bootstrap-expect and --recover; other nodes join this one \
                          later";
            return Err(bad("--restore", detail.into()));
        }
        let formation = match (join.is_empty(), self.bootstrap_expect) {
            (true, None) => Formation::Found,
            (false, None) => Formation::Join(join),
            (false, Some(expect)) if expect >= 1 => {
                let mut members = join;
                members.sort();
                if members.len() != expect && members.len() + 1 != expect {
                    return Err(bad(
                        "--bootstrap-expect",
                        format!(
                            "expects {expect} nodes, and --join has {} addresses: list all nodes, or all others. Further nodes \
                             join later, without --bootstrap-expect",
                            members.len()
                        ),
                    ));
                }
                Formation::Expect { members, expect }
            }
            _ => {
                let detail = "needs a number of 1 or more, and the same --join list on every node";
                return Err(bad("--bootstrap-expect", detail.into()));
            }
        };
        let data = self.data.unwrap_or_else(|| PathBuf::from("data"));
        let pki = match (self.ca, self.cert, self.key) {
            (Some(ca), Some(cert), Some(key)) => Pki::Files { ca, cert, key },
            (None, None, None) => Pki::Directory(self.pki.unwrap_or_else(|| data.join("pki"))),
            _ => {
                return Err(bad(
                    "--ca, --cert and --key",
                    "must be used together".into(),
                ));
            }
        };
        let client_certificate = match (self.tls_cert, self.tls_key) {
            (Some(cert), Some(key)) => Some(CertificateFiles { cert, key }),
            (None, None) => None,
            _ => {
                return Err(bad(
                    "--tls-cert and --tls-key",
                    "must be used together".into(),
                ));
            }
        };
        Ok(Config {
            node_id,
            listen,
            advertise,
            data,
            formation,
            pki,
            client_certificate,
            plugins: self.plugin,
            sync: !self.no_sync || self.other_systems.sync,
            open_reads: self.open_reads && !self.other_systems.noopenreads,
            restore: self.restore,
            recover: self.recover,
            policy: match self.policy {
                Some(path) => crate::policy::read(&path)?,
                None => Vec::new(),
            },
            token: self
                .token
                .filter(|token| !token.trim().is_empty())
                .map(Secret::from),
            auth: self.auth.map(secret).transpose()?,
            require: match self.require {
                None => Require::Nothing,
                Some(RequireOption::Tls) => Require::Tls,
                Some(RequireOption::Certificate) => Require::Certificate,
            },
            redirect: match (self.try_errors, self.redirect) {
                (true, _) => Some(Redirect::Try),
                (false, true) => Some(Redirect::Moved),
                (false, false) => None,
            },
            cors: browsers::origins(&self.cors)?,
            jwt: browsers::jwt(
                self.jwt_issuer,
                self.jwt_audience,
                self.jwt_keys,
                self.jwt_claim,
            )?,
            redis_plugin: match self.redis_plugin {
                Some(name) if !hostd_machine::is_name(&name) => {
                    let detail = format!(
                        "'{name}' cannot be a plugin's name; write it as `hostctl plugin list` does, such as kv"
                    );
                    return Err(bad("--redis-plugin", detail));
                }
                name => name,
            },
            endpoint_secrets: self.endpoint_secrets,
            watch_bytes: match &self.watch_history {
                Some(size) => {
                    values::size(size).map_err(|detail| bad("--watch-history", detail))?
                }
                None => WATCH_BYTES,
            },
            election_timeout: values::election_timeout(self.election_timeout.as_deref())
                .map_err(|detail| bad("--election-timeout", detail))?,
            rules_max: self.rules_max,
            ..Config::new(PathBuf::new())
        })
    }
}

/// Reads a password: the value itself, or with `@FILE` the first line of a file.
fn secret(given: String) -> Result<Secret, ConfigError> {
    let bad = |detail: String| ConfigError::flag("--auth", detail);
    let secret = match given.strip_prefix('@') {
        None => given,
        Some(path) => {
            let file = hostd_files::read(Path::new(path), TEXT_BYTES_MAX)
                .map_err(|error| bad(format!("{path}: {error}")))?;
            let text = decode(&file).map_err(|error| bad(format!("{path}: {error}")))?;
            if text.lines().skip(1).any(|line| !line.trim().is_empty()) {
                tracing::warn!(
                    "--auth: {path} has several lines, and only the first is the password"
                );
            }
            text.lines().next().unwrap_or_default().to_owned()
        }
    };
    let secret = Secret::from(secret);
    if secret.expose().is_empty() {
        return Err(bad("the password is empty".into()));
    }
    if secret.expose().trim() != secret.expose() {
        tracing::warn!(
            "--auth: the password starts or ends with a space, which clients must send too"
        );
    }
    Ok(secret)
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory as _, Parser as _};

    use super::*;
    use crate::options::{parse, read_plugin};

    #[test]
    fn nothing_at_all_is_one_node_on_loopback() {
        let config = parse(&[]).unwrap();
        assert_eq!(
            (config.node_id, config.listen.to_string()),
            (1, "127.0.0.1:11001".into())
        );
        assert!(matches!(config.formation, Formation::Found));
        assert!(matches!(config.pki, Pki::Directory(path) if path == Path::new("data/pki")));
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
        assert_eq!(config.jwt, Some(expected));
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
        for argument in Options::command().get_arguments() {
            let key = argument.get_long().unwrap();
            let Ok(file) = toml::from_str::<Options>(&format!("{key} = \"\"")) else {
                continue;
            };
            match file.into_config() {
                Err(error) => assert!(
                    error.to_string().starts_with(&format!("--{key}: ")),
                    "{key}: {error}"
                ),
                Ok(config) => {
                    let lists = ["cors", "join", "jwt-claim", "plugin", "token"];
                    assert!(lists.contains(&key), "{key}");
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
        let options = Options::try_parse_from(["hostd", "--config", large]).unwrap();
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
}
