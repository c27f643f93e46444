//! The identity providers of a node, and the check of their settings.

use hostd_protocol::principal::{PROVIDER_BYTES_MAX, is_provider_name};

use crate::settings::{KeySource, Settings, SettingsError};
use crate::source;

/// An issuer whose tokens a node accepts. It needs audiences, clients or both. All nodes of a cluster need the same providers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Provider {
    /// With a name, its users have the subject `:NAME:SUB`. One provider may have none, and its users have the plain `sub`.
    pub name: Option<String>,
    /// The claim `iss` of its tokens, character for character.
    pub issuer: String,
    /// If there are any, the claim `aud` must be or contain one of them.
    pub audiences: Vec<String>,
    /// If there are any, the claim `client_id` or `azp` must be one of them.
    pub clients: Vec<String>,
    /// Where its public keys are.
    pub keys: KeySource,
    /// The claims that plugins see. `a.b` is the claim of that name, or else the member `b` of the claim `a`.
    pub claims: Vec<String>,
}

impl Provider {
    /// Keys by discovery, and nothing else yet.
    pub fn new(issuer: impl Into<String>) -> Self {
        Self {
            name: None,
            issuer: issuer.into(),
            audiences: Vec::new(),
            clients: Vec::new(),
            keys: KeySource::Discovery,
            claims: Vec::new(),
        }
    }

    /// The error has the flag of the wrong value in [`Settings`].
    fn check_values(&self) -> Result<(), (&'static str, String)> {
        for (flag, values) in [
            ("--jwt-issuer", std::slice::from_ref(&self.issuer)),
            ("--jwt-audience", self.audiences.as_slice()),
            ("--jwt-audience", self.clients.as_slice()),
            ("--jwt-claim", self.claims.as_slice()),
        ] {
            if values.iter().any(|it| it.is_empty() || it.trim() != it) {
                let detail = "a value is empty, or begins or ends with a space; write it as the tokens have it";
                return Err((flag, detail.into()));
            }
        }
        source::check(&self.issuer, &self.keys)
    }

    fn check(&self, earlier: &[Self]) -> Result<(), String> {
        if !self.name.as_deref().is_none_or(is_provider_name) {
            return Err(format!(
                "a name has 1 to {PROVIDER_BYTES_MAX} lowercase letters, digits and dashes"
            ));
        }
        self.check_values().map_err(|(_, detail)| detail)?;
        let detail = if self.audiences.is_empty() && self.clients.is_empty() {
            "needs audience=AUDIENCE (the claim aud) or client=CLIENT (client_id or azp). Without one, the issuer's tokens for \
             any other application would be accepted"
        } else if earlier.iter().any(|other| other.issuer == self.issuer) {
            "its issuer is given twice; give it once, by --jwt-provider, and repeat audience= or client= there"
        } else if earlier.iter().any(|other| other.name == self.name) {
            "needs a name of its own, such as name=staff, so that its subjects cannot be those of another issuer"
        } else {
            return Ok(());
        };
        Err(detail.into())
    }
}

/// Checks all providers of a node, and reads their files of keys. It asks no server.
///
/// # Errors
/// The provider that is wrong, and what to do.
pub fn check(providers: &[Provider]) -> Result<(), SettingsError> {
    for (index, provider) in providers.iter().enumerate() {
        provider
            .check(&providers[..index])
            .map_err(|detail| SettingsError {
                flag: "--jwt-provider",
                detail: match &provider.name {
                    Some(name) => format!("'{}': {detail}", name.escape_debug()),
                    None => detail,
                },
            })?;
    }
    Ok(())
}

impl From<Settings> for Provider {
    fn from(settings: Settings) -> Self {
        Self {
            audiences: vec![settings.audience],
            keys: settings.keys,
            claims: settings.claims,
            ..Self::new(settings.issuer)
        }
    }
}

impl Settings {
    /// Checks the settings, and reads the file of keys if there is one. It asks no server.
    ///
    /// # Errors
    /// The flag that is wrong, and what to do.
    pub fn check(&self) -> Result<(), SettingsError> {
        let checked = Provider::from(self.clone()).check_values();
        checked.map_err(|(flag, detail)| SettingsError { flag, detail })
    }
}
