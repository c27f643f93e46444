//! Names of a plugin's databases.
//!
//! Wherever a plugin is named, `kv@3` means its database 3, and `kv` its database 0. `@3` leaves the plugin open. A watch
//! can also name all databases: `kv@*`, or `@*` for those of all plugins.

/// How many databases a plugin can have.
pub const DATABASES_MAX: u32 = 64;

/// For a watch: all databases of all plugins.
pub const EVERY_DATABASE: &str = "@*";

/// The name of a plugin's database. `plugin` may be empty.
pub fn name(plugin: &str, database: u32) -> String {
    match database {
        0 => plugin.to_owned(),
        _ => format!("{plugin}@{database}"),
    }
}

/// The plugin, which may be empty, and the database if the name has one. A name that is not valid is returned whole, and is
/// no plugin's.
pub fn split(name: &str) -> (&str, Option<u32>) {
    let parts = name.split_once('@').and_then(|(plugin, number)| {
        let has_only_digits = number.bytes().all(|byte| byte.is_ascii_digit());
        Some((plugin, number.parse().ok().filter(|_| has_only_digits)?))
    });
    parts.map_or((name, None), |(plugin, number)| (plugin, Some(number)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_its_plugin_and_its_database() {
        assert_eq!((name("kv", 0), name("kv", 3)), ("kv".into(), "kv@3".into()));
        assert_eq!(split("kv"), ("kv", None));
        assert_eq!(split("kv@0"), ("kv", Some(0)));
        assert_eq!(split("@15"), ("", Some(15)));
        for wrong in ["kv@", "kv@x", "kv@+1", "kv@-1", "kv@1@2", "kv@4294967296"] {
            assert_eq!(split(wrong), (wrong, None));
        }
    }
}
