//! JSON bodies. The traits exist without the feature `serde` too, so that the compiler can say what is missing.

/// A type that can be sent as JSON: with the SDK's feature `serde`, any that implements `serde::Serialize`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be sent as JSON",
    note = "in Cargo.toml, give hostd-sdk `features = [\"serde\"]`; run `cargo add serde --features derive`, and put #[derive(serde::Serialize)] on the type"
)]
pub trait ToJson {
    /// The JSON; `None` if the value has none.
    #[doc(hidden)]
    fn to_json_body(&self) -> Option<Vec<u8>>;
}

/// A type that can be read from JSON: with the SDK's feature `serde`, any that implements `serde::Deserialize` and borrows
/// nothing.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be read from JSON",
    note = "in Cargo.toml, give hostd-sdk `features = [\"serde\"]`; run `cargo add serde --features derive`, and put #[derive(serde::Deserialize)] on the type"
)]
pub trait FromJson: Sized {
    /// The value, or what is wrong with the JSON.
    #[doc(hidden)]
    fn from_json_body(json: &[u8]) -> Result<Self, String>;
}

#[cfg(any(feature = "serde", test))]
#[diagnostic::do_not_recommend]
impl<T: serde::Serialize + ?Sized> ToJson for T {
    fn to_json_body(&self) -> Option<Vec<u8>> {
        serde_json::to_vec(self).ok()
    }
}

#[cfg(any(feature = "serde", test))]
#[diagnostic::do_not_recommend]
impl<T: serde::de::DeserializeOwned> FromJson for T {
    fn from_json_body(json: &[u8]) -> Result<Self, String> {
        serde_json::from_slice(json).map_err(|error| {
            // serde's other messages can quote the body, which may be a secret.
            let message = error.to_string();
            if !error.is_data() || message.starts_with("missing field") {
                return message;
            }
            let (line, column) = (error.line(), error.column());
            format!("unexpected value at line {line} column {column}")
        })
    }
}
