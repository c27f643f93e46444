//! Tells an admin what a new rule allows beyond what it seems to. No outcome depends on these texts.

use hostd_protocol::policy::{READS, SUB, SUBJECT, WRITES};
use hostd_protocol::principal::{JWT_PREFIX, split_subject};
use hostd_protocol::{EVERYBODY, Grant, Policy, ROOT, Rule};
use hostd_schema::{Command, Schema, Type};

/// Whom and what a rule reaches among these plugins, if its words do not say it.
pub fn reach(rule: &Rule, schemas: &[&Schema]) -> Option<String> {
    let mut parts = Vec::new();
    if rule.identity == EVERYBODY {
        parts.push("includes visitors who have not logged in, and plugins".to_owned());
    }
    if let (Some(path), None) = (rule.grant.path(), rule.grant.command()) {
        let all = schemas
            .iter()
            .filter_map(|it| reach_in(&rule.grant, path, it));
        parts.push(match &*all.collect::<Vec<_>>().join(", ") {
            "" => "applies to every plugin".to_owned(),
            all => format!("applies to every plugin, and now reaches {all}"),
        });
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}

/// The standard plugin whose values are all secret.
pub(crate) const SECRETS: &str = "secrets";

/// Refuses a rule for every plugin that reaches both [`SECRETS`] and another one, because it is rarely meant for both.
pub(crate) fn check_scope(rule: &Rule, schemas: &[&Schema]) -> Result<(), String> {
    let (Some(path), None) = (rule.grant.path(), rule.grant.command()) else {
        return Ok(());
    };
    let reached = schemas
        .iter()
        .filter(|it| reach_in(&rule.grant, path, it).is_some());
    let names: Vec<_> = reached.map(|it| it.name.as_str()).collect();
    if names.len() < 2 || !names.contains(&SECRETS) {
        return Ok(());
    }
    let exact = if rule.grant.is_exact() { "exact " } else { "" };
    let writes = matches!(rule.grant, Grant::Write(_) | Grant::ExactWrite(_));
    let group = if writes { WRITES } else { READS };
    Err(format!(
        "`{rule}` would open the plugins {}; in its place, allow `{} {exact}call PLUGIN.{group} {path}` for each that you mean",
        names.join(", "),
        rule.identity
    ))
}

fn reach_in(grant: &Grant, path: &str, schema: &Schema) -> Option<String> {
    let has_keys = |it: &Command| !it.keys.is_empty() || it.arguments.iter().any(|it| it.key);
    let commands = commands(grant, schema).filter(|it| path == ROOT || has_keys(it));
    let mut parts = match commands.count() {
        0 => Vec::new(),
        1 => vec!["1 command".to_owned()],
        count => vec![format!("{count} commands")],
    };
    let first = path.split('/').next().unwrap_or_default();
    let tables = schema.tables.iter();
    let tables = tables.filter(|it| it.watchable && (path == ROOT || it.name == first));
    parts.extend(tables.map(|it| format!("table {}", it.name)));
    (!parts.is_empty()).then(|| format!("{} ({})", schema.name, parts.join(", ")))
}

/// The commands of a plugin that a grant with a path allows on some key.
fn commands<'a>(grant: &'a Grant, schema: &'a Schema) -> impl Iterator<Item = &'a Command> {
    schema
        .commands
        .iter()
        .filter(move |it| match grant.command() {
            Some((plugin, READS)) => plugin == schema.name && !it.writes,
            Some((plugin, name)) => {
                plugin == schema.name && (["*", WRITES].contains(&name) || name == it.name)
            }
            None => !it.writes || matches!(grant, Grant::Write(_) | Grant::ExactWrite(_)),
        })
}

/// Warns where a rule of `policy` lets two end users have the same key.
pub fn shared_keys(rule: &Rule, policy: &Policy, schemas: &[&Schema]) -> Vec<String> {
    let Some(own) = OwnKey::of(rule) else {
        return Vec::new();
    };
    let is_shared = |other: &Rule| {
        let plugins = rule.grant.command().zip(other.grant.command());
        plugins.is_none_or(|(one, other)| one.0 == other.0)
            && OwnKey::of(other).is_some_and(|it| {
                it.issuer != own.issuer && it.start == own.start && it.is_bare && own.is_bare
            })
    };
    let mut warnings = Vec::from_iter(policy.lines().find(is_shared).map(|other| {
        format!(
            "`{rule}` and `{other}` give the users 42 of both issuers the same keys; write {SUBJECT} in place of {SUB}, or \
             give each issuer a path of its own"
        )
    }));
    // An integer has only one spelling, but a fraction has many.
    for schema in schemas
        .iter()
        .filter(|_| own.is_bare && own.start.is_empty())
    {
        let is_fraction =
            |ty: &Type| matches!(schema.resolve(ty), Type::F32 | Type::F64 | Type::Decimal(_));
        let mut all = commands(&rule.grant, schema);
        if let Some(command) =
            all.find(|it| it.arguments.iter().any(|it| it.key && is_fraction(&it.ty)))
        {
            warnings.push(format!(
                "`{rule}` gives the users 7 and 007 the same key, because {}.{} reads it as a fraction; make it text or an integer",
                schema.name, command.name
            ));
        }
    }
    warnings
}

/// The place of the user's name in the path of a rule for end users.
struct OwnKey<'a> {
    issuer: Option<&'a str>,
    /// The path before the placeholder.
    start: &'a str,
    /// Whether the name comes without that of its issuer.
    is_bare: bool,
}

impl<'a> OwnKey<'a> {
    fn of(rule: &'a Rule) -> Option<Self> {
        let (issuer, _) = split_subject(rule.identity.strip_prefix(JWT_PREFIX)?);
        let path = rule.grant.path()?;
        let at = [SUB, SUBJECT]
            .into_iter()
            .filter_map(|it| path.find(it))
            .min()?;
        Some(Self {
            issuer,
            start: &path[..at],
            is_bare: issuer.is_none() || path[at..].starts_with(SUB),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::tests::policy;
    use super::*;

    fn shop() -> Schema {
        let command = |name, writes, ty| {
            let arguments = json!([{"name": "owner", "type": ty, "key": true}]);
            json!({"name": name, "writes": writes, "arguments": arguments})
        };
        let table = |name, watchable| json!({"name": name, "row": "text", "key": [], "watchable": watchable});
        let commands = [
            command("cart", false, "u64"),
            command("pay", true, "f64"),
            json!({"name": "totals"}),
        ];
        let tables = [table("orders", true), table("cards", false)];
        serde_json::from_value(json!({"name": "shop", "commands": commands, "tables": tables}))
            .unwrap()
    }

    #[test]
    fn a_rule_says_whom_and_what_it_reaches() {
        let said = |line: &str| reach(&line.parse().unwrap(), &[&shop()]).unwrap_or_default();
        for (line, end) in [
            (
                "al read orders/7",
                "now reaches shop (1 command, table orders)",
            ),
            ("al write cards", "now reaches shop (2 commands)"),
            ("al write /", "now reaches shop (3 commands, table orders)"),
            ("* call shop.cart", "have not logged in, and plugins"),
        ] {
            assert!(said(line).ends_with(end), "{line}: {}", said(line));
        }
        assert_eq!(said("al call shop.*") + &said("al admin"), "");
    }

    #[test]
    fn users_who_would_share_a_key_get_a_warning() {
        for (lines, expected) in [
            (["jwt::a:* read u/{sub}", "jwt::b:* write u/{sub}/x"], "42"),
            (
                ["jwt::a:* call kv.get u/{sub}", "jwt:* read u/{subject}"],
                "42",
            ),
            (["jwt::a:* read u/{sub}", "jwt::b:* read u/{subject}"], ""),
            (["jwt::a:* read u/{sub}", "jwt::a:* write u/{sub}"], ""),
            (["jwt::a:* read u/{sub}", "jwt::b:* read v/{sub}"], ""),
            (["jwt::a:* call a.* {sub}", "jwt::b:* call b.* {sub}"], ""),
            (["jwt:* exact call shop.pay {subject}", "al admin"], "007"),
            (["jwt:* exact call shop.cart {subject}", "al admin"], ""),
        ] {
            let said =
                shared_keys(&lines[0].parse().unwrap(), &policy(&lines), &[&shop()]).concat();
            let fits = said.contains(expected) && said.is_empty() == expected.is_empty();
            assert!(fits, "{lines:?}: {said}");
        }
    }
}
