//! Who may use a node: its password, the first access rules, and the issuers of end users.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use hostd_files::TEXT_BYTES_MAX;
use hostd_gateway::Require;
use hostd_protocol::text::{self, decode};
use hostd_protocol::{Grant, RULES_FILE_BYTES_MAX, Rule, read_rules};

use super::error::ConfigError;
use super::flags::{flags, path};
use super::jwt;
use crate::values;

/// Who may use the node.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct AccessConfig {
    /// The password of the RESP and HTTP client [`DEFAULT_IDENTITY`].
    pub auth: Option<Secret>,
    /// Access rules for a new cluster. A node that starts with others than last time applies the difference.
    pub policy: Vec<Rule>,
    /// Whose JSON Web Tokens end users log in with. `None`: there are no end users.
    pub jwt: Option<hostd_jwt::Settings>,
    /// The issuers whose tokens this node accepts, besides that of [`Self::jwt`].
    pub jwt_providers: Vec<hostd_jwt::Provider>,
    /// Earlier issuers, whose users are those of the issuer that has their name now.
    pub jwt_replaces: Vec<String>,
}

impl AccessConfig {
    /// The provider of [`Self::jwt`], and the others.
    pub(crate) fn all_jwt_providers(&self) -> Vec<hostd_jwt::Provider> {
        let short = self.jwt.iter().cloned().map(hostd_jwt::Provider::from);
        short.chain(self.jwt_providers.iter().cloned()).collect()
    }

    /// Checks all issuers, also against each other.
    pub(crate) fn check_providers(&self, require: Require) -> Result<(), ConfigError> {
        if let Some(settings) = &self.jwt {
            settings.check()?;
        }
        if !self.jwt_providers.is_empty() && require == Require::Certificate {
            return Err(ConfigError::flag(jwt::PROVIDER_FLAG, NO_CERTIFICATES));
        }
        let all = self.all_jwt_providers();
        let is_shared = |it: &hostd_jwt::Provider| {
            it.clients.is_empty() && it.audiences.iter().any(|it| it == "account")
        };
        if all.iter().any(is_shared) {
            return Err(ConfigError::flag(jwt::PROVIDER_FLAG, SHARED_AUDIENCE));
        }
        Ok(hostd_jwt::check(&all)?)
    }
}

const SHARED_AUDIENCE: &str = "Keycloak gives the audience 'account' to all applications, so their tokens would work here; use that \
    of an audience mapper, or name your application with --jwt-provider issuer=ISSUER,client=CLIENT-ID";

const NO_CERTIFICATES: &str =
    "end users have no certificates, so --require certificate keeps them out; use --require tls";

/// The identity of RESP and HTTP clients that give no name, as in Redis.
pub const DEFAULT_IDENTITY: &str = "default";

/// A password or token. It is never printed, and the time of a comparison tells nothing about it. Line breaks at its end are
/// ignored.
#[derive(Clone)]
pub struct Secret(Arc<str>);

impl Secret {
    /// Compares with another secret.
    pub fn is(&self, other: &str) -> bool {
        // Comparing hashes takes a time that tells nothing about the secret.
        blake3::hash(self.0.as_bytes()) == blake3::hash(text::secret(other).as_bytes())
    }

    /// The secret itself.
    pub(crate) fn expose(&self) -> &str {
        &self.0
    }
}

impl From<String> for Secret {
    fn from(secret: String) -> Self {
        Self(text::secret(&secret).into())
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Secret(..)")
    }
}

flags! {
    AccessFlags, "Access" {
        /// Password of HTTP and Redis clients; @FILE reads it from a file
        #[arg(
            long,
            value_name = "PASSWORD",
            env = "HOSTD_AUTH",
            hide_env_values = true
        )]
        pub(crate) auth: Option<String>,

        /// Access rules, one on each line: IDENTITY admin | observe | read PATH | …
        #[arg(long, value_name = "FILE", env = "HOSTD_POLICY")]
        pub(crate) policy: Option<PathBuf>,

        /// Let end users log in with the JSON Web Tokens of this issuer, such as `https://login.example.com`, as jwt:SUBJECT
        #[arg(long, value_name = "ISSUER", env = "HOSTD_JWT_ISSUER")]
        pub(crate) jwt_issuer: Option<String>,

        /// The audience (aud) that these tokens must have; for several, use --jwt-provider
        #[arg(long, value_name = "AUDIENCE", env = "HOSTD_JWT_AUDIENCE")]
        #[serde(deserialize_with = "values::de::text")]
        pub(crate) jwt_audience: Option<String>,

        /// The issuer's public keys, as a JSON Web Key Set [default: found by OIDC discovery]
        #[arg(long, value_name = "FILE|URL", env = "HOSTD_JWT_KEYS")]
        pub(crate) jwt_keys: Option<String>,

        /// A claim of these tokens that plugins see, such as email or realm_access.roles; repeatable
        #[arg(
            long,
            value_name = "NAME",
            env = "HOSTD_JWT_CLAIM",
            value_delimiter = ','
        )]
        #[serde(deserialize_with = "values::de::list")]
        pub(crate) jwt_claim: Vec<String>,

        /// An issuer of tokens with all its settings: name, issuer, audience, client (for client_id or azp), keys, claim; such as
        /// `name=staff,issuer=https://sso.example.com,audience=a,audience=b`; repeatable
        #[arg(
            long,
            value_name = "KEY=VALUE,…",
            env = "HOSTD_JWT_PROVIDER",
            value_delimiter = ';'
        )]
        #[serde(deserialize_with = "jwt::ProviderOption::list")]
        pub(crate) jwt_provider: Vec<jwt::ProviderOption>,

        /// An earlier issuer, whose users are the same people as those of the issuer in its place; repeatable
        #[arg(
            long,
            value_name = "ISSUER",
            env = "HOSTD_JWT_REPLACES",
            value_delimiter = ','
        )]
        #[serde(deserialize_with = "values::de::list")]
        pub(crate) jwt_replaces: Vec<String>,
    }
}

impl AccessFlags {
    pub(crate) fn into_config(self, require: Require) -> Result<AccessConfig, ConfigError> {
        if self.jwt_issuer.is_some() && require == Require::Certificate {
            return Err(ConfigError::flag("--jwt-issuer", NO_CERTIFICATES));
        }
        let config = AccessConfig {
            policy: path("--policy", self.policy)?.map_or(Ok(Vec::new()), |it| rules(&it))?,
            auth: self.auth.map(password).transpose()?,
            jwt: jwt::issuer(
                self.jwt_issuer,
                self.jwt_audience,
                self.jwt_keys,
                self.jwt_claim,
            )?,
            jwt_providers: jwt::providers(self.jwt_provider)?,
            jwt_replaces: self.jwt_replaces,
        };
        config.check_providers(require)?;
        Ok(config)
    }
}

/// Reads a password: the value itself, or with `@FILE` the only line of a file.
fn password(given: String) -> Result<Secret, ConfigError> {
    let bad = |detail: String| ConfigError::flag("--auth", detail);
    let secret = match given.strip_prefix('@') {
        None => given,
        Some(path) => {
            let file = hostd_files::read(Path::new(path), TEXT_BYTES_MAX)
                .map_err(|error| bad(format!("{path}: {error}")))?;
            let text = decode(&file).map_err(|error| bad(format!("{path}: {error}")))?;
            if text.lines().skip(1).any(|line| !line.trim().is_empty()) {
                return Err(bad(format!(
                    "{path} has several lines; name a file that has only the password, such as one from `openssl rand -hex 32`"
                )));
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

/// Reads a file of rules, see [`read_rules`].
fn rules(path: &Path) -> Result<Vec<Rule>, ConfigError> {
    let bad =
        |detail: String| ConfigError::flag("--policy", format!("{}: {detail}", path.display()));
    let file =
        hostd_files::read(path, RULES_FILE_BYTES_MAX).map_err(|error| bad(error.to_string()))?;
    let rules = read_rules(&file).map_err(|error| bad(error.to_string()))?;
    if !rules.iter().any(|rule| rule.grant == Grant::Admin) {
        return Err(bad(
            "no line gives anybody the right `admin`, so nobody could change these rules; add the line: admin admin"
                .into(),
        ));
    }
    Ok(rules)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_has_the_password_as_its_only_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |bytes: &[u8]| {
            std::fs::write(&file, bytes).unwrap();
            password(format!("@{}", file.path().display())).map_err(|it| it.to_string())
        };
        for saved in [
            &b"pw"[..],
            b"pw\n\n",
            b"\xef\xbb\xbfpw\r\n",
            b"\xff\xfep\0w\0\r\0\n\0",
        ] {
            assert_eq!(read(saved).unwrap().expose(), "pw", "{saved:?}");
        }
        for saved in [
            &b"-----BEGIN PRIVATE KEY-----\nhush\n-----END PRIVATE KEY-----\n"[..],
            b"[default]\r\nhush",
            b"\nhush",
        ] {
            let refused = read(saved).unwrap_err();
            assert!(
                refused.contains("several lines") && !refused.contains("hush"),
                "{refused}"
            );
        }
    }
}
