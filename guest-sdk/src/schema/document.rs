//! Writes the schema that a plugin exports. It leaves out what `describe` says.

use super::json::{Json, hex};
use super::{SettingInfo, Type, Types, stored};
use crate::Watched;
use crate::arguments::{ArgumentType, Errors};
use crate::describe::{ArgumentInfo, CommandInfo, Kind};
use crate::invariants::InvariantInfo;
use crate::migration;
use crate::ownership::OwnershipInfo;
use crate::plugin::Plugin;
use crate::queries::QueryInfo;
use crate::table::TableInfo;

/// The schema as JSON.
#[expect(
    clippy::inline_always,
    reason = "the plugin is a constant of the caller, so the code for parts that it does not have is dropped"
)]
#[inline(always)]
pub(crate) fn document<P: Plugin>(types: &mut Types) -> String {
    let (plugin, errors) = (&P::INFO, P::ERRORS);
    let (settings, invariants, ownership) = (P::SETTINGS, P::INVARIANTS, P::OWNERSHIP);
    let mut json = Json::default();
    let data = &plugin.data;
    json.raw("{").key("commands").raw("[");
    for group in plugin.commands {
        for info in *group {
            command(&mut json, types, info, errors, !data.tables.is_empty());
        }
    }
    json.append("]");
    if !data.tables.is_empty() {
        json.key("tables")
            .array(data.tables, |json, info| table(json, types, info));
    }
    if !data.topics.is_empty() {
        json.key("topics").array(data.topics, |json, topic| {
            json.named(topic.name)
                .key("payload")
                .ty(&(topic.payload)(types))
                .append("}");
        });
    }
    if !data.jobs.is_empty() {
        json.key("jobs").array(data.jobs, |json, job| {
            json.named(job.name).key("key").ty(&(job.key)(types));
            json.key("state").ty(&(job.state)(types)).append("}");
        });
    }
    if let Some(timer) = data.timer {
        json.key("timer").ty(&timer(types));
    }
    if !data.calls.is_empty() {
        json.key("calls").texts(data.calls);
    }
    if !data.handlers.is_empty() {
        json.key("handlers").array(data.handlers, |json, handler| {
            json.named(handler.name).key("context");
            json.ty(&(handler.context)(types)).append("}");
        });
    }
    if !settings.is_empty() {
        json.key("settings")
            .array(settings, |json, info| setting(json, types, info));
    }
    if const { !P::QUERIES.is_empty() } {
        json.key("planner").number(1).key("queries");
        json.array(P::QUERIES, |json, info| query(json, types, info));
    }
    if !invariants.is_empty() {
        list_invariants(&mut json, invariants);
    }
    if !ownership.is_empty() {
        list_ownership(&mut json, ownership);
    }
    json.key("strict").raw("true");
    if !P::NOT_PASSWORDS.is_empty() {
        json.key("not_passwords")
            .array(P::NOT_PASSWORDS, |json, name| _ = json.text(name));
    }
    if plugin.watched.iter().any(|part| part.pieces.is_some()) {
        json.key("pieces").array(plugin.watched, pieces);
    }
    if !plugin.limits.is_empty() {
        json.key("limits").raw("{");
        for (name, value) in plugin.limits {
            json.key(name).raw(&value.to_string());
        }
        json.append("}");
    }
    let stored: Vec<_> = stored::all(types).collect();
    if !stored.is_empty() {
        json.key("stored").raw("{");
        for (name, ty) in &stored {
            json.key(name).ty(ty);
        }
        json.append("}");
    }
    // These come last, so that their types take no names from the plugin's own.
    if const { !P::MIGRATIONS.is_empty() } {
        migration_functions(&mut json, types, P::MIGRATIONS);
    }
    json.key("types").raw("{");
    for named in &types.named {
        json.key(&named.name).ty(&named.ty);
    }
    json.append("}}");
    json.finish()
}

fn command(
    json: &mut Json,
    types: &mut Types,
    info: &CommandInfo,
    errors: Errors,
    has_tables: bool,
) {
    json.named(info.name).key("arguments");
    json.array(info.arguments, |json, info| {
        argument(json, types, info, errors);
    });
    json.key("reply").ty(&(info.reply)(types));
    json.key("rejections").raw("[");
    for code in info.rejects {
        json.text(code);
    }
    if has_tables && info.is_write && !info.rejects.contains(&"duplicate") {
        json.text("duplicate");
    }
    json.append("]");
    let answers = core::mem::take(&mut types.route);
    if !info.schema.is_empty() {
        // The macro writes this first in a route.
        const METHOD: &[u8] = br#""route":{"method""#;
        let mut windows = info.schema.as_bytes().windows(METHOD.len());
        let at = windows
            .position(|it| it == METHOD)
            .map(|at| at + r#""route":{"#.len());
        match at.and_then(|at| info.schema.split_at_checked(at)) {
            Some((before, after)) => json.raw(before).append(&answers).append(after),
            None => json.raw(info.schema),
        };
    }
    json.append("}");
}

fn argument(json: &mut Json, types: &mut Types, info: &ArgumentInfo, errors: Errors) {
    let declared = (info.ty)(types);
    // hostd's errors do not have Redis's wording. But only hostd can read a compound argument.
    let unchecked = declared.is_none() || (errors == Errors::Redis && !info.is_compound);
    let ty = declared.unwrap_or(match info.value {
        ArgumentType::Integer => Type::I64,
        ArgumentType::Double => Type::F64,
        ArgumentType::Text => Type::Text,
        ArgumentType::Bytes => Type::Bytes,
    });
    json.raw("{")
        .key("type")
        .ty(&ty)
        .flag("unchecked", unchecked)
        .flag("optional", matches!(info.kind, Kind::OptionalRepeated))
        .append("}");
}

fn table(json: &mut Json, types: &mut Types, table: &TableInfo) {
    json.named(table.name).key("row").ty(&(table.row)(types));
    let relations = core::mem::take(&mut types.table);
    if !relations.references.is_empty() {
        json.key("references")
            .array(&relations.references, |json, reference| {
                json.raw(reference);
            });
    }
    json.key("key").texts(table.key);
    json.key("indexes").array(table.indexes, |json, index| {
        json.named(index.name).key("fields").texts(index.fields);
        if let Some((_, totals)) = relations.totals.iter().find(|one| one.0 == index.name) {
            json.key("totals").raw(totals);
        }
        if let Some((_, members)) = relations.refinements.iter().find(|one| one.0 == index.name) {
            json.raw(members);
        }
        json.flag("unique", index.unique).append("}");
    });
    json.flag("watchable", table.watchable).append("}");
}

fn setting(json: &mut Json, types: &mut Types, info: &SettingInfo) {
    json.named(info.name).key("type").ty(&(info.ty)(types));
    json.key("default").text(&hex(&(info.default)()));
    json.key("summary").text(info.summary);
    json.flag("secret", info.secret).append("}");
}

fn query(json: &mut Json, types: &mut Types, info: &QueryInfo) {
    json.named(info.name).key("sql").text(info.sql);
    json.key("arguments")
        .ty(&Type::Record((info.arguments)(types)));
    json.key("row").ty(&(info.row)(types));
    json.key("returns").text(info.returns);
    json.key("scans")
        .array(info.scans, |json, table| _ = json.text(table.name))
        .append("}");
}

fn list_ownership(json: &mut Json, groups: &[&[OwnershipInfo]]) {
    json.key("ownership").raw("[");
    for info in groups.iter().copied().flatten() {
        json.raw("{").key("table").text(info.table);
        json.key("action").text(info.action);
        json.key("fields").texts(info.fields);
        json.key("except").texts(info.except).append("}");
    }
    json.append("]");
}

fn list_invariants(json: &mut Json, groups: &[&[InvariantInfo]]) {
    json.key("invariants").raw("[");
    for info in groups.iter().copied().flatten() {
        json.named(info.name).key("summary").text(info.summary);
        if let Some(table) = info.table {
            json.key("table").text(table);
        }
        json.append("}");
    }
    json.append("]");
}

fn migration_functions(json: &mut Json, types: &mut Types, steps: &[migration::Step]) {
    json.key("migration_functions").raw("[");
    for function in migration::functions(steps) {
        json.raw("{").key("step").text(function.step);
        json.key("table").text(function.table);
        json.key("direction").text(function.direction);
        json.key("input").ty(&(function.input)(types));
        json.key("output").ty(&(function.output)(types)).append("}");
    }
    json.append("]");
}

fn pieces(json: &mut Json, part: &Watched) {
    let Some(pieces) = part.pieces else {
        return;
    };
    json.raw("{");
    for (key, bytes) in [
        ("part", &part.describe().prefix[..]),
        ("marker", pieces.marker),
        ("last", pieces.last),
        ("prefix", pieces.prefix),
    ] {
        json.key(key).array(bytes, |json, byte| {
            json.number((*byte).into());
        });
    }
    json.key("piece_bytes")
        .number(pieces.piece_bytes)
        .append("}");
}
