//! The words with which advice names code in a plugin's language. Refusals quote them, so they are part of the cluster version.

/// The language of a plugin's SDK.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Language {
    /// Rust, or a plugin without an SDK.
    #[default]
    Rust,
    /// Go.
    Go,
    /// TypeScript.
    TypeScript,
}

impl Language {
    fn choose<T>(self, rust: T, go: T, typescript: T) -> T {
        match self {
            Self::Rust => rust,
            Self::Go => go,
            Self::TypeScript => typescript,
        }
    }

    pub(crate) fn make_optional(self) -> &'static str {
        self.choose(
            "make it an Option",
            "make it a pointer",
            "make it .optional()",
        )
    }

    pub(crate) fn give_default(self) -> &'static str {
        self.choose(
            "give it a #[default_value(…)]",
            "give it hostd:\"default=…\"",
            "give it a .default(…)",
        )
    }

    pub(crate) fn sort_by_name(self) -> &'static str {
        self.choose(
            "remove #[ordered]",
            "remove the method Ordered",
            "remove `ordered: true`",
        )
    }

    pub(crate) fn secret(self) -> &'static str {
        self.choose("#[secret]", "hostd:\"secret\"", ".secret()")
    }

    pub(crate) fn secret_reply(self) -> &'static str {
        self.choose(
            "the option `secret_reply`",
            "the option hostd.SecretReply()",
            "`.secret()` on the type of the reply",
        )
    }

    pub(crate) fn timer_handler(self) -> &'static str {
        self.choose(
            "the method with #[wake]",
            "hostd.OnTimer",
            "the plugin's `wake`",
        )
    }

    pub(crate) fn job_name(self) -> &'static str {
        self.choose("#[step(name = \"…\")]", "hostd.NewJob(\"…\")", "job(\"…\")")
    }

    /// How a field is renamed without losing its values. `migration` is the advice to add one.
    pub(crate) fn rename_field(self, migration: &str) -> String {
        let stored_name = self.choose(
            "keep its stored name with #[rename(\"…\")], or ",
            "keep its stored name with hostd:\"name=…\", or ",
            "",
        );
        format!("{stored_name}{migration}")
    }

    pub(crate) fn conversion(self) -> &'static str {
        self.choose(
            "the function with #[migrate_key]",
            "the migration's function",
            "the conversion's `old`",
        )
    }

    /// `kind` is `table` or `job`.
    pub(crate) fn add_conversion(self, kind: &str, name: &str) -> String {
        match (self, kind) {
            (Self::Rust, _) => {
                format!("add #[migrate_key({kind} = \"{name}\")] fn convert(old: Old) -> New")
            }
            (Self::Go, "table") => {
                format!(
                    "add hostd.MigrateTable(\"{name}\", table, func(old Old) (*New, error) {{…}})"
                )
            }
            (Self::Go, _) => "add hostd.MigrateJob(job, func(old Old) (New, error) {…})".into(),
            (Self::TypeScript, "table") => {
                format!(
                    "add convertTable(table, {{ oldName: \"{name}\", old, convert }}) to its conversions"
                )
            }
            (Self::TypeScript, _) => {
                "add convertJob(job, { old, convert }) to its conversions".into()
            }
        }
    }

    pub(crate) fn raise_state_version(self, present: u32) -> String {
        let next = present.saturating_add(1);
        self.choose(
            format!("set state_version = {next}, migrates = [{present}] in #[plugin]"),
            format!("set StateVersion: {next}, Migrates: []uint32{{{present}}} in hostd.Plugin"),
            format!("set stateVersion: {next}, migrates: [{present}] in plugin()"),
        )
    }

    /// What a plugin needs to run on a state of this version.
    pub fn read_state_version(self, present: u32) -> String {
        self.choose(
            format!("`reads = [{present}]` or a migration in #[plugin]"),
            format!("`Reads: []uint32{{{present}}}` or a migration in hostd.Plugin"),
            format!("`reads: [{present}]` or a migration in plugin()"),
        )
    }

    /// The declaration that a plugin uses this schema version as it is.
    pub fn reads(self, version: u32) -> String {
        self.choose(
            format!("`reads = [{version}]`"),
            format!("`Reads: []uint32{{{version}}}`"),
            format!("`reads: [{version}]`"),
        )
    }

    /// The declaration that a conversion takes this schema version.
    #[expect(clippy::wrong_self_convention, reason = "the option's name is `from`")]
    pub(crate) fn from_versions(self, version: u32) -> String {
        self.choose(
            format!("`from = {version}`"),
            format!("{version} as its last argument"),
            format!("`from: [{version}]`"),
        )
    }

    /// The declaration that a conversion may lose these tables' rows or fields' values.
    pub fn drops(self, places: &[String]) -> String {
        let list = places.join("\", \"");
        self.choose(
            format!("drops = [\"{list}\"]"),
            format!(".Drops(\"{list}\")"),
            format!("drops: [\"{list}\"]"),
        )
    }
}
