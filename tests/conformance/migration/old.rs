//! The version from which `new.rs`, `new.go` and `new.ts` migrate with the steps in `steps`.
//! `tests/sdks.rs` builds each in a template.

use hostd_sdk::Argument as _;
use hostd_sdk::prelude::*;
use hostd_sdk::table::Cursor;

#[derive(Record)]
#[table(name = "users")]
#[index(by_name = name)]
struct User {
    #[key]
    id: u64,
    name: String,
    phone: Option<String>,
    fax: Option<String>,
}

#[derive(Record)]
#[table(name = "issues")]
struct Issue {
    #[key]
    id: u64,
    title: String,
}

#[derive(Record)]
#[table(name = "archive")]
struct Archived {
    #[key]
    id: u64,
    title: String,
}

struct Tracker;

#[plugin(state_version = 2, tables = [User, Issue, Archived])]
impl Tracker {
    /// Adds users, the issues 1 and 2, and the archived issue 3. Starts both jobs.
    #[write]
    fn fill(ctx: &Context, users: u32) -> Result<()> {
        for _ in 0..users {
            let id = ctx.table::<User>().next_id();
            Self::user(ctx, id, format!("user{id}"))?;
        }
        let (issues, archive) = (ctx.table::<Issue>(), ctx.table::<Archived>());
        for title in ["first", "second"].map(String::from) {
            let id = issues.next_id();
            issues.put(&Issue { id, title })?;
            archive.next_id();
        }
        let (id, title) = (archive.next_id(), "closed".into());
        ctx.job(Self::WALK, &()).start("");
        ctx.job(Self::OWN, "old").start_after(Duration::from_hours(1), "abc");
        archive.put(&Archived { id, title })
    }

    /// Writes a user. Those with an odd id have a phone.
    #[write]
    fn user(ctx: &Context, id: u64, name: String) -> Result<()> {
        let (phone, fax) = ((id % 2 == 1).then(|| format!("+{id}")), Some("0".into()));
        ctx.table::<User>().put(&User {
            id,
            name,
            phone,
            fax,
        })
    }

    /// The state counts the steps in letters.
    #[step]
    fn own(_: &Context, _how: String, state: String) -> Option<String> {
        Some(state)
    }

    #[step]
    fn walk(ctx: &Context, cursor: String) -> Option<String> {
        let after = Cursor::parse(cursor.into()).ok();
        let page = ctx.table::<User>().index(User::BY_NAME).page(after, 100);
        ctx.counter("walked").add(page.rows.len() as i64);
        page.next.map(|next| next.to_string())
    }
}
