//! Gives existing tables the columns of a plugin's new version, and keeps what users have built on them.

use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use super::stop::Stop;
use super::table::{Table, list};
use crate::exit::Exit;
use crate::output;
use crate::table::format::quoted;

/// The columns of a table, those of the primary key first and in its order.
const COLUMNS: &str = "
    SELECT attname::text, format_type(atttypid, atttypmod), attnotnull, conname::text
    FROM pg_attribute LEFT JOIN pg_constraint ON conrelid = attrelid AND contype = 'p' AND attnum = ANY (conkey)
    WHERE attrelid = to_regclass($1) AND attnum > 0 AND NOT attisdropped
    ORDER BY array_position(conkey, attnum)";

/// A column that PostgreSQL has.
struct Present {
    name: String,
    ty: String,
    is_required: bool,
    /// The name of the primary key, if it is in that.
    key: Option<String>,
}

/// Alters the tables. Each comes with the names of the columns that exports have made, which are updated. Returns the
/// statements to run once the rows are merged.
pub(super) async fn adapt(
    client: &Client,
    tables: &mut [(&Table, Vec<String>)],
) -> Result<String, Stop> {
    let (mut views, mut afterwards) = (Vec::new(), Vec::new());
    for (table, own) in &mut *tables {
        let mut present = Vec::new();
        for row in client.query(COLUMNS, &[&table.path]).await? {
            present.push(Present {
                name: row.try_get(0)?,
                ty: row.try_get(1)?,
                is_required: row.try_get(2)?,
                key: row.try_get(3)?,
            });
        }
        own.retain(|name| present.iter().any(|it| it.name == *name));
        let plan = Plan::new(table, &present, own)?;
        // PostgreSQL changes no type while a view uses the column.
        for view in client
            .query(include_str!("views.sql"), &[&table.path, &plan.retyped])
            .await?
        {
            let name: String = view.try_get(0)?;
            client.batch_execute(&format!("DROP VIEW {name}")).await?;
            views.push((name, view.try_get::<_, String>(1)?));
        }
        client.batch_execute(&plan.now.join("; ")).await?;
        afterwards.extend(plan.afterwards);
    }
    for (name, create) in views.iter().rev() {
        let context = format!(
            "the view {name} cannot be kept with the plugin's new types (drop it, and run this again)"
        );
        client
            .batch_execute(create)
            .await
            .map_err(|error| Stop::of(&context, &error))?;
    }
    for (table, own) in tables {
        let wanted = table.columns.iter().map(|it| it.name.clone()).collect();
        for name in std::mem::replace(own, wanted) {
            if !own.contains(&name) && !drop_column(client, table, &name).await? {
                own.push(name);
            }
        }
    }
    Ok(afterwards.join("; "))
}

/// The statements that add and change the columns of one table.
#[derive(Default)]
struct Plan<'a> {
    now: Vec<String>,
    afterwards: Vec<String>,
    /// The columns that get other types.
    retyped: Vec<&'a str>,
}

impl<'a> Plan<'a> {
    fn new(table: &'a Table, present: &[Present], own: &[String]) -> Result<Self, Exit> {
        let (mut plan, alter) = (Self::default(), format!("ALTER TABLE {}", table.path));
        let old_key = present
            .iter()
            .filter(|it| it.key.is_some())
            .map(|it| (&it.name, &*it.ty));
        let has_new_key = old_key.ne(table.key().into_iter().map(|it| (&it.name, it.ty)));
        if has_new_key {
            let key = present.first().and_then(|it| it.key.as_ref());
            plan.now
                .extend(key.map(|key| format!("{alter} DROP CONSTRAINT {}", quoted(key))));
            plan.now.push(format!("DELETE FROM {}", table.path));
        }
        for column in &table.columns {
            let (name, ty) = (quoted(&column.name), column.ty);
            let old = present.iter().find(|it| it.name == column.name);
            match old {
                None => plan.now.push(format!("{alter} ADD {name} {ty}")),
                Some(_) if !own.contains(&column.name) => {
                    return Err(Exit::Failed(format!(
                        "the plugin has a new field {name}, and {} has such a column that no export has made; rename that",
                        table.path
                    )));
                }
                Some(old) if old.ty != ty => {
                    plan.retyped.push(&column.name);
                    plan.now.push(format!(
                        "{alter} ALTER {name} DROP NOT NULL, ALTER {name} TYPE {ty} USING NULL"
                    ));
                }
                Some(old) if old.is_required && column.is_optional => {
                    plan.now.push(format!("{alter} ALTER {name} DROP NOT NULL"));
                }
                Some(_) => {}
            }
            if !column.is_optional && old.is_none_or(|old| !old.is_required || old.ty != ty) {
                plan.afterwards
                    .push(format!("{alter} ALTER {name} SET NOT NULL"));
            }
        }
        if has_new_key {
            plan.now.push(format!(
                "{alter} ADD PRIMARY KEY ({})",
                list("", table.key())
            ));
        }
        Ok(plan)
    }
}

/// Drops a column that is no longer exported, and returns whether that was possible. Otherwise it loses its values.
async fn drop_column(client: &Client, table: &Table, name: &str) -> Result<bool, Stop> {
    let (path, column) = (&table.path, quoted(name));
    let gone = format!("the column {name} of {} is no longer exported", table.name);
    if try_drop(client, &format!("ALTER TABLE {path} DROP {column}")).await? {
        output::note(&format!("{gone}: it is dropped"));
        return Ok(true);
    }
    output::warn(&format!(
        "{gone}: it stays NULL while a view or another object uses it"
    ));
    let clear = format!(
        "ALTER TABLE {path} ALTER {column} DROP NOT NULL; UPDATE {path} SET {column} = NULL WHERE {column} IS NOT NULL"
    );
    client.batch_execute(&clear).await?;
    Ok(false)
}

/// Runs a statement that drops something, unless another object depends on that.
pub(super) async fn try_drop(client: &Client, statement: &str) -> Result<bool, Stop> {
    match client
        .batch_execute(&format!("SAVEPOINT dropping; {statement}"))
        .await
    {
        Ok(()) => Ok(true),
        Err(error) if error.code() == Some(&SqlState::DEPENDENT_OBJECTS_STILL_EXIST) => {
            client.batch_execute("ROLLBACK TO dropping").await?;
            Ok(false)
        }
        Err(error) => Err(error.into()),
    }
}
