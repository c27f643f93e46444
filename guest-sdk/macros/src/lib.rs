//! Attribute macros of `hostd-sdk`; see its documentation for how they fit together.
//!
//! `#[plugin]` and `#[commands]` read an `impl` block (`methods`), each method's parameters
//! (`parameter`) and documentation (`help`), and write the table of commands, the dispatch
//! and the exports (`expand`). Nothing here knows what hostd does with them.

#![forbid(unsafe_code)]

mod expand;
mod from_reply;
mod help;
mod invariant;
mod methods;
mod migration;
mod ownership;
mod parameter;
mod plugin;
mod query;
mod record;
mod redis;
mod rejections;
mod reply;
mod response;
mod schema;
mod setting;
mod step;
mod trigger;
mod value;

use proc_macro::TokenStream;
use syn::Error;

/// Makes an `impl` block a plugin. A crate has exactly one.
///
/// ```
/// use hostd_sdk::prelude::*;
///
/// struct Greeter;
///
/// /// Greets people.
/// #[plugin(version = "1.2.0")]
/// impl Greeter {
///     /// Greets somebody, and counts it.
///     #[write(example = "greet Ada")]
///     fn greet(ctx: &Context, name: String) -> String {
///         ctx.counter(&name).add(1);
///         format!("Hello, {name}!")
///     }
///
///     /// Tells how often somebody was greeted.
///     #[read(example = "greeted Ada")]
///     fn greeted(view: &View, name: String) -> i64 {
///         view.counter(&name).get()
///     }
/// }
/// # fn main() {}
/// ```
///
/// Arguments, all optional:
///
/// - `name = "…"`: a lowercase letter, then lowercase letters, digits and dashes; by default the
///   package's name;
/// - `version = "…"`: by default the package's version;
/// - `summary = "…"`: what it is for; by default the `impl` block's doc comment, else the
///   package's description;
/// - `tables = [Order, …]`: its tables, each a [`derive@Record`] with `#[key]` fields. Using a table that is not listed
///   does not compile;
/// - `queries = [newest, …]`: its functions with [`macro@query`]. One that is not listed does not compile;
/// - `topics = [sold: Sale, …]`: topics whose events have a type. Each becomes a constant, here `Self::SOLD`, for
///   `Context::topic`;
/// - `settings = [fee: u32 = 250, …]`: values that an operator can change, each with a type that a [`derive@Record`] can
///   hold, and a default. Each can have a doc comment and `#[secret]`, and becomes a constant, here `Self::FEE`, for
///   `View::setting`;
/// - `calls = ["ticket.ticket", …]`: the commands of other plugins that it may run with `Context::call`;
/// - `groups = [path::Type, …]`: further commands, each type with [`macro@commands`] on an `impl`
///   block;
/// - `state_version = N`: the layout of the state that this code writes, by default 1. A version that does not know it
///   cannot take over. Steps of migrations need no new one;
/// - `reads = [N, …]`: other layouts that this code can read;
/// - `databases = 16`: how many states it has for clients to choose from, 1 by default and 64 at most.
/// - `limits = [fuel_per_command = 500_000_000, …]`: limits of which it needs more than the default. An admin can overrule them.
/// - `init = prepare`: a function that runs before the first call, and sees no state, time or random numbers. Each call starts
///   with the statics that it has filled;
/// - `not_passwords = ["smtp_password"]`: arguments of plain text that are named like passwords, and are none;
/// - `keeps_memory = true`: statics live on after a call, until a node drops them. No result may depend on them;
/// - `errors = "redis"`: use Redis's wording for errors about arguments.
///
/// Methods with [`macro@write`] and [`macro@read`] are commands; at most one has [`macro@wake`]. Several can have
/// [`macro@step`], [`macro@response`], [`macro@invariant`], [`macro@may_see`] or [`macro@may_change`]. Other methods stay as
/// they are.
#[proc_macro_attribute]
pub fn plugin(arguments: TokenStream, item: TokenStream) -> TokenStream {
    finish(expand::plugin(arguments.into(), item.into()))
}

/// Makes an `impl` block a group of commands, for the `groups` of [`macro@plugin`].
///
/// ```
/// use hostd_sdk::prelude::*;
///
/// pub struct Sums;
///
/// #[commands]
/// impl Sums {
///     /// Adds numbers.
///     #[read(example = "sum 1 2 3")]
///     fn sum(numbers: Vec<i64>) -> i64 {
///         numbers.iter().sum()
///     }
/// }
/// # fn main() {}
/// ```
#[proc_macro_attribute]
pub fn commands(arguments: TokenStream, item: TokenStream) -> TokenStream {
    finish(expand::commands(arguments.into(), item.into()))
}

/// Marks a method as a command that may write: it runs through the replicated log.
///
/// Its first parameter is usually `ctx: &Context`; the others are its arguments. The command is
/// named as the method is, with dashes for underscores, or by `name = "…"`. Any number of
/// `example = "…"` show calls as one would type them. `waits` adds the argument `WAIT duration`: so long the call
/// blocks while the command replies nil.
///
/// The schema lists the codes with which the command rejects calls. The macro finds the literals of
/// `Rejection::new("…", …)` in the method, and in the methods of the same `impl` block that it calls. Name others with
/// `rejects = ["sold_out"]`. `schema = r#"{"keys": ["any"]}"#` adds members to the command's object in the schema; with
/// `waits`, they have to include `blocks`. `OwnCommand` tells what `redis_reply`, `blocks` and `options` declare.
///
/// hostd also calls the command for HTTP requests or by a schedule:
///
/// | argument | meaning |
/// |---|---|
/// | `route = "PUT /files/{id}"` | Serves `/app/PLUGIN/files/…`. Parameters are filled by name: from the path, `body`, `raw_query`, and all others from the query. The reply is a `hostd_sdk::HttpResponse`, or is sent as JSON. |
/// | `headers = ["content-type"]` | These headers are parameters too, here `content_type`. |
/// | `status = 201` | The status of a success. A `hostd_sdk::TypedResponse` can choose one of several, as in `status = [200, 201]`. |
/// | `errors = [("taken", 409, Errors), ("invalid_argument", 422)]` | Gives rejections a status, and a body for `Rejection::with_body`. |
/// | `style = ["ignore-unknown"]` | The conventions of the API, as `docs/reference/plugins/routes.md` lists them. |
/// | `body_bytes_max = 1_048_576` | A larger body is refused before it enters the log. Unsigned writes have 64 KiB by default. |
/// | `cross_origin = true` | Pages of other origins may post to it, as a login provider's callback does. It ignores the site's cookie. |
/// | `commit_on_error = true` | Its writes stay when it answers with a status of 400 or more, as for a count of failed attempts. A rejection still undoes them. |
/// | `signature = "github", secret_file = "NAME"` | Only signed deliveries reach it, in the style `standard`, `stripe` or `github`. The file is in the directory of `hostd --webhook-secrets`. |
/// | `deduplicate = "body"` | In the style `github`, an equal body is a duplicate whatever its `X-GitHub-Delivery`, which is not signed. That stops replayed requests, and drops events that recur. |
/// | `cron = "0 9 * * *", zone = "Europe/Berlin"` | Runs at these times, in UTC without a zone. The method takes `(ctx)` or `(ctx, due: Timestamp)`. |
/// | `every = "5m"` | Runs at each multiple of this duration since the Unix epoch. |
/// | `missed = "latest"` | After an outage, only the last missed time runs. The default is `"all"`. |
#[proc_macro_attribute]
pub fn write(_: TokenStream, item: TokenStream) -> TokenStream {
    misplaced("write", item)
}

/// Marks a method as a command that only reads: it adds nothing to the log.
///
/// Its first parameter is usually `view: &View`; the others are its arguments. The command is
/// named as the method is, with dashes for underscores, or by `name = "…"`. Any number of
/// `example = "…"` show calls as one would type them. `waits` adds the argument `WAIT duration`: so long the call
/// blocks while the command replies nil. `rejects`, `schema`, `route` and its options are as for [`macro@write`].
#[proc_macro_attribute]
pub fn read(_: TokenStream, item: TokenStream) -> TokenStream {
    misplaced("read", item)
}

/// Marks the method that is called when a timer is due:
/// `fn wake(ctx: &Context, id: &[u8])`. It may return a `Result`; an error drops what it wrote. From cluster
/// version 12 on, hostd keeps a timer whose handler failed, and an admin can run it again.
#[proc_macro_attribute]
pub fn wake(_: TokenStream, item: TokenStream) -> TokenStream {
    misplaced("wake", item)
}

/// Marks a method that does one step of a *job*: work that is too much for one command.
///
/// ```
/// use hostd_sdk::prelude::*;
///
/// struct Folders;
///
/// #[plugin]
/// impl Folders {
///     /// Begins to empty a folder, and replies at once.
///     #[write]
///     fn empty(ctx: &Context, #[key] folder: String) {
///         ctx.job(Self::REMOVE_FILES, &folder).start(&0);
///     }
///
///     #[step]
///     fn remove_files(ctx: &Context, folder: String, removed: u64) -> Option<u64> {
///         let files = ctx.map::<(String, u64), Vec<u8>>("files");
///         let count = files.remove_range((folder.clone(), 0)..=(folder, u64::MAX), 1_000);
///         (count == 1_000).then_some(removed + count)
///     }
/// }
/// # fn main() {}
/// ```
///
/// The method takes `(ctx, key, state)`, with one job for each key, or `(ctx, state)` for a single job. It returns the
/// state for the next step, or `None` when the job is done, or a `Result` of that. If the step starts or cancels its
/// own job, as with `start_after` for a periodic one, that replaces what it returns.
///
/// The macro adds a constant with the method's name in capitals, for `Context::job` and `View::job`. Jobs are stored
/// under the method's name; after renaming it, keep the old one with `#[step(name = "…")]`.
///
/// Each step is atomic and has the fuel of a command. Other commands run between the steps. Jobs are state, so they
/// continue after restarts and upgrades, and under a new leader. Their timers never reach the method with
/// [`macro@wake`], unless the plugin is replaced by a version without any `#[step]`.
///
/// If a step returns an error, panics or runs out of fuel, it has no effect. The job's status is then
/// `JobStatus::Failed`, with the state that this step got, until a command starts or cancels the job. The step also runs
/// again after `hostctl timer retry`, and when another version of the plugin takes over.
#[proc_macro_attribute]
pub fn step(_: TokenStream, item: TokenStream) -> TokenStream {
    misplaced("step", item)
}

/// Marks a method that handles the end of an HTTP request. `hostd_sdk::outbox` has an example.
///
/// The method takes `(ctx, context, response: Result<Response, Undelivered>)`. The context is what the command has passed to
/// `Request::then`, of any type that a [`Record`](derive@Record) can hold. A method that needs none leaves it out. The
/// method returns nothing or `Result<()>`.
///
/// The macro adds a constant with the method's name in capitals, for `Request::then`. Requests are stored with the
/// method's name; after renaming it, keep the old one with `#[response(name = "…")]`.
///
/// The method is atomic, can do all that a write command can, and takes effect exactly once for each request. If it
/// returns an error, panics or runs out of fuel, it has no effect, and hostd keeps the request as a failed one.
/// `hostctl outbox retry` then runs the method again with the same response, or sends the request again if it was
/// undelivered or the error was `bad_status`.
#[proc_macro_attribute]
pub fn response(_: TokenStream, item: TokenStream) -> TokenStream {
    misplaced("response", item)
}

/// Marks a method as an *invariant*: a statement about the state that is true after every call.
///
/// ```no_run
/// use hostd_sdk::prelude::*;
///
/// #[derive(Record)]
/// struct Account {
///     #[key]
///     id: u64,
///     balance: i64,
/// }
///
/// struct Bank;
///
/// #[plugin(tables = [Account])]
/// impl Bank {
///     /// No money is made or lost.
///     #[invariant]
///     fn balanced(view: &View) -> Result<()> {
///         let sum: i64 = view.table::<Account>().all().map(|it| it.balance).sum();
///         let total = view.counter("total").get();
///         ensure!(sum == total, "{sum} is not {total}");
///         Ok(())
///     }
///
///     /// No account is overdrawn.
///     #[invariant]
///     fn solvent(_: &View, account: Account) -> Result<()> {
///         ensure!(account.balance >= 0);
///         Ok(())
///     }
/// }
/// # fn main() {}
/// ```
///
/// The method takes `(view)`, or `(view, row)` to run once for each row of that type's table, which works at any size. It
/// returns `Result<()>` or nothing. Any rejection or panic means that the invariant is broken. It is named as the method
/// is, with dashes for underscores, and can also be in a block with [`macro@commands`].
///
/// It sees what a read sees, including `View::timer` and `View::job`, and also the outbox: see `View::pending`. Script
/// tests, `hostctl plugin fuzz` and `hostctl plugin audit` check it. It never changes the result of a command.
#[proc_macro_attribute]
pub fn invariant(_: TokenStream, item: TokenStream) -> TokenStream {
    misplaced("invariant", item)
}

/// Marks a method as the *ownership check* that says who may see the rows of a table.
///
/// ```no_run
/// use hostd_sdk::prelude::*;
///
/// #[derive(Record)]
/// struct Note {
///     #[key]
///     id: u64,
///     author: String,
///     title: String,
/// }
///
/// struct Notes;
///
/// #[plugin(tables = [Note])]
/// impl Notes {
///     #[may_see(public_fields = ["title"])]
///     fn sees_note(view: &View, note: Note) -> bool {
///         view.subject() == Some(note.author)
///     }
/// }
/// # fn main() {}
/// ```
///
/// The method takes `(view, row)`, and the view has the caller of the checked call. It returns `bool` or `Result<bool>`, where a
/// rejection means no. Everybody may see the `public_fields`, and the commands in `except = ["name"]` are not checked.
///
/// **It refuses nothing**, and never runs in production. Script tests, `hostd dev`, `hostctl plugin fuzz` and dry runs report each
/// call that shows an end user or a visitor what they may not see.
#[proc_macro_attribute]
pub fn may_see(_: TokenStream, item: TokenStream) -> TokenStream {
    misplaced("may_see", item)
}

/// Marks a method as the *ownership check* that says who may insert, update and delete the rows of a table.
///
/// It is written as one with [`macro@may_see`], and can take a `hostd_sdk::Change<Row>` after the row. It must allow the new row of an
/// insert, the old row of a delete, and both rows of an update. Everybody may change the fields in `shared_fields = ["name"]`.
/// Without this check, those who may see a row may change it.
#[proc_macro_attribute]
pub fn may_change(_: TokenStream, item: TokenStream) -> TokenStream {
    misplaced("may_change", item)
}

/// Allows a struct or an enum as a value in the state: its fields one after another, an enum's variant by its place
/// as one byte in front.
///
/// So fields and variants are part of the layout. Adding, removing or reordering them needs a new `state_version`,
/// except for adding variants at the end.
#[proc_macro_derive(StateValue)]
pub fn state_value(item: TokenStream) -> TokenStream {
    finish(value::derive(item.into()))
}

/// Allows a command to return a struct, as a map from field names to values, or an enum, as the value of its variant.
///
/// A variant without a value replies its name in `snake_case`, or ok if it is the only such variant.
///
/// ```
/// use hostd_sdk::prelude::*;
///
/// #[derive(IntoReply)]
/// struct Facts {
///     first: u64,
///     oldest: Option<String>,
/// }
/// ```
#[proc_macro_derive(IntoReply)]
pub fn into_reply(item: TokenStream) -> TokenStream {
    finish(reply::derive(item.into()))
}

/// Allows a struct or an enum as the reply of a call to another plugin. It reads what [`IntoReply`](derive@IntoReply)
/// writes. A [`Record`](derive@Record) can do that already.
///
/// A struct needs only the fields that the caller uses. Of an enum's variants with a value, the first that fits is taken.
///
/// ```
/// use hostd_sdk::prelude::*;
///
/// #[derive(FromReply)]
/// struct Facts {
///     first: u64,
///     oldest: Option<String>,
/// }
/// ```
#[proc_macro_derive(FromReply)]
pub fn from_reply(item: TokenStream) -> TokenStream {
    finish(from_reply::derive(item.into()))
}

/// Gives a struct or an enum a type that hostd knows. It can then be an argument, a reply, an event, a value in any
/// collection and a field of another record. A struct with `#[key]` is also the row of a table.
///
/// ```
/// use hostd_sdk::prelude::*;
///
/// #[derive(Record)]
/// enum Status {
///     Open,
///     SoldOut,
/// }
///
/// #[derive(Record)]
/// #[table(name = "seats", watchable)]
/// #[index(by_status = (status, price), unique(by_code = code))]
/// struct Seat {
///     #[key]
///     row: String,
///     #[key]
///     number: u16,
///     status: Status,
///     /// In cents.
///     #[rename("cost")]
///     price: u32,
///     #[secret]
///     code: Option<String>,
/// }
/// ```
///
/// | attribute | meaning |
/// |---|---|
/// | `#[key]` | The field is part of the primary key, in the order of the struct. It cannot be optional, a float or secret. |
/// | `#[table(name = "…")]` | The name under which rows are stored; by default the struct's, in snake case. |
/// | `#[table(watchable)]` | Clients may watch and read the rows without being admins. |
/// | `#[index(name = (a, b))]` | An index by these fields, with the constant `Self::NAME`. One field needs no parentheses. One may be a `Vec`: each item then finds the row. |
/// | `#[index(unique(name = a))]` | No two rows have the same values, unless one of the values is `None`. |
/// | `#[index(name = (a, lower(b)))]` | The index sorts, finds and compares the text `b` without regard to case. |
/// | `#[index(name = a where b.is_none() && c == 5)]` | The index has only the rows that meet all conditions. There are also `b.is_some()`, and `d` and `!d` for a `bool`. |
/// | `#[secret]` | Watches, `hostctl data`, dry runs and logs leave the field out. A command that returns the record does not. |
/// | `#[rename("…")]` | The name of the field or variant in stored data, arguments and replies. |
/// | `#[default_value(5)]` | What a required field has where stored data or JSON lacks it. It must be the same in every call. |
/// | `#[ordered]` | Keys and indexes sort this enum without values in its declared order, and not by name. |
/// | `#[references(Customer)]` | At the end of each command, the field is `None` or the primary key of a row of that table. For several fields, put `#[references(Seat, fields = (a, b))]` on the struct. |
/// | `#[references(Order, on_delete = cascade)]` | Deleting that row deletes this one. `absent` sets the optional fields to `None`. The default is `refuse`. |
/// | `#[totals(name, sums = (a, b), depth = 1)]` | The index keeps counts, and any `sums`, for the values of its first `depth` fields; by default of all. |
///
/// Fields have the types that `hostd_sdk::Value` lists, and the first paragraph of their doc comments is in the schema.
/// They are stored by name, and variants by their names in snake case. So it needs no migration to reorder them, to add
/// a variant or a field that is optional or has a default, or to widen an integer.
/// For other changes, `hostctl migration new` writes a step.
///
/// As an argument, an enum without values is its name, and a newtype such as `struct Id(u64)` is what it holds. These
/// two can also be fields of keys and indexes. Any other record is one argument with JSON.
///
/// ```compile_fail,E0277
/// # use hostd_sdk::prelude::*;
/// #[derive(Record)]
/// struct Price(f64);
///
/// #[derive(Record)]
/// struct Offer { #[key] price: Price } // a float, also in a newtype
/// ```
///
/// ```compile_fail,E0277
/// # use hostd_sdk::prelude::*;
/// #[derive(Record)]
/// #[index(by_tags = tags)] // a tuple has no order
/// struct Post { #[key] id: u64, tags: Vec<(String, u8)> }
/// ```
#[proc_macro_derive(
    Record,
    attributes(
        table,
        index,
        key,
        secret,
        rename,
        default_value,
        ordered,
        references,
        totals
    )
)]
pub fn record(item: TokenStream) -> TokenStream {
    finish(record::derive(item.into()))
}

/// Declares a query in SQL, which hostd checks, plans and runs. List it in `queries` of [`macro@plugin`].
///
/// The function has no body. Its parameters after the view are the arguments, and it returns a `Vec` of rows, an `Option` of one,
/// a `Page`, or `Encoded` rows. `scans = [Table, …]` after the SQL names the tables that it may read whole.
///
/// ```ignore
/// #[query("select id, title from posts where author = :author order by id desc limit 20")]
/// fn newest(view: &View, author: &str) -> Vec<Headline>;
/// ```
#[proc_macro_attribute]
pub fn query(arguments: TokenStream, item: TokenStream) -> TokenStream {
    finish(query::expand(arguments.into(), item.into()))
}

fn finish(result: syn::Result<proc_macro2::TokenStream>) -> TokenStream {
    result.unwrap_or_else(Error::into_compile_error).into()
}

/// The expansion of an attribute that `#[plugin]` or `#[commands]` should have taken away.
fn misplaced(attribute: &str, item: TokenStream) -> TokenStream {
    let message = format!(
        "#[{attribute}] belongs on a method inside an `impl` block with #[plugin] or #[commands]"
    );
    let error = Error::new(proc_macro2::Span::call_site(), message);
    let mut tokens = TokenStream::from(error.into_compile_error());
    tokens.extend(item);
    tokens
}
