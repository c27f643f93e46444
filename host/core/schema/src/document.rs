//! The schema as a document. Its JSON is what a plugin exports, and what `hostctl plugin schema` prints.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Pieces;
use crate::redis::{Blocking, Keys, Options, RedisReply, ScanFallback};

/// Everything that hostd knows about a plugin's commands and data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Schema {
    /// The plugin's name.
    pub name: String,
    /// Its version, for people.
    pub version: String,
    /// What it is for, in one line.
    pub summary: String,
    /// The version of its stored data. A migration changes it.
    pub state_version: u32,
    /// For each table of a plugin with steps, the [`Self::state_version`] after the last step that has
    /// changed its rows. hostd sets it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub table_versions: BTreeMap<String, u32>,
    /// Whether the plugin exports a schema. Otherwise this one is derived from `describe`, and has only commands.
    pub declared: bool,
    /// Its commands.
    pub commands: Vec<Command>,
    /// Its tables.
    pub tables: Vec<Table>,
    /// Topics with typed payloads.
    pub topics: Vec<Topic>,
    /// Its kinds of jobs.
    pub jobs: Vec<Job>,
    /// The type as which it parses the ids of its timers; `None` if it has no handler for timers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timer: Option<Type>,
    /// The commands of other plugins that it may call, each as `plugin.command`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub calls: Vec<String>,
    /// Its handlers of responses to requests of the outbox.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub handlers: Vec<Handler>,
    /// What its migrations convert.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub conversions: Vec<Conversion>,
    /// Packed types that collections without a declaration may hold, by a name that stays the same from version to version.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub stored: BTreeMap<String, Type>,
    /// Watched values that it stores in pieces.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pieces: Vec<Pieces>,
    /// Limits of which the plugin needs more than the default, by their names in [`hostd_protocol::Limits`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: BTreeMap<String, u64>,
    /// Arguments and fields of plain text that are named like passwords, and are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub not_passwords: Vec<String>,
    /// Named types, for [`Type::Ref`].
    pub types: BTreeMap<String, Type>,
}

/// A command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Command {
    /// In lowercase.
    pub name: String,
    /// Whether it goes through the log.
    pub writes: bool,
    /// First line of the help.
    pub summary: String,
    /// The rest of the help.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub details: String,
    /// Calls as one would type them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub examples: Vec<String>,
    /// In the order of the description.
    pub arguments: Vec<Argument>,
    /// The type of its reply.
    pub reply: Type,
    /// The plugin's own codes with which it is known to reject calls.
    pub rejections: Vec<String>,
    /// Its options, if it parses them itself and `keys` or `blocks` refer to them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub options: Option<Options>,
    /// Where its keys are, if [`Argument::key`] cannot say it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<Keys>,
    /// How Redis clients get its reply, if not as the reply's own type.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redis_reply: Option<RedisReply>,
    /// On what it blocks, if it does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocks: Option<Blocking>,
    /// How to read its reply in steps, if that can be too large for one call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scan: Option<ScanFallback>,
    /// The HTTP requests that it handles.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub route: Option<Route>,
    /// Which deliveries are duplicates, if its route is signed in GitHub's style. It is not part of [`Signature`], where
    /// hostd 0.4.0 would refuse it: so a plugin can declare it before the cluster is upgraded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deduplicate: Option<Deduplicate>,
    /// Gives its route [`Style::RefuseNull`], unless that has [`Style::IgnoreNull`]. The SDKs set it for each `PATCH`. It is
    /// not part of [`Route`], where an older hostd would refuse it.
    #[serde(skip_serializing_if = "is_default")]
    pub refuses_null: bool,
    /// Limit for the body of its route. See [`Schema::body_bytes_max`] for the default.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "if_size")]
    pub body_bytes_max: Option<u64>,
    /// Whether its route, a `POST`, takes requests from pages of other origins. What browsers add by themselves, such as
    /// the cookie, then logs nobody in.
    #[serde(skip_serializing_if = "is_default", deserialize_with = "is_true")]
    pub cross_origin: bool,
    /// Whether its writes are meant to stay when its route answers with a status of 400 or more.
    #[serde(skip_serializing_if = "is_default", deserialize_with = "is_true")]
    pub commit_on_error: bool,
    /// Whether its plugin [is strict](Schema::is_strict). hostd copies this from the exported document's `strict`, for which
    /// the released [`Schema`] has no field.
    #[serde(skip_serializing_if = "is_default", deserialize_with = "is_true")]
    pub strict: bool,
    /// When hostd runs it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Schedule>,
}

/// The HTTP requests that a command handles. Its arguments are taken from a request by their names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Route {
    /// `GET`, `POST`, `PUT`, `PATCH` or `DELETE`.
    pub method: String,
    /// What follows `/app/PLUGIN`, such as `/files/{id}` or `/assets/{*path}`.
    pub path: String,
    /// The headers that are arguments, in lowercase.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<String>,
    /// How requests are signed, if they are deliveries of a webhook.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signature: Option<Signature>,
    /// Whether its argument `login-token` gets the caller's token. The host sets it, for a plugin that imports `logins`.
    #[serde(skip_serializing_if = "is_default", deserialize_with = "not_default")]
    pub login_token: bool,
    /// The statuses of a success. The first is the default, and only an `envelope` can choose another.
    #[serde(
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "not_default"
    )]
    pub statuses: Vec<u16>,
    /// Whether the reply is a typed response: a record of an optional `status`, `headers`, and a `body` of any type.
    #[serde(skip_serializing_if = "is_default", deserialize_with = "not_default")]
    pub envelope: bool,
    /// The rejections that have a status of their own.
    #[serde(
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "not_default"
    )]
    pub rejections: Vec<RouteRejection>,
    /// How its requests and its JSON differ from those of other calls.
    #[serde(
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "not_default"
    )]
    pub style: Vec<Style>,
}

/// How a route answers a rejection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RouteRejection {
    /// A code of the plugin's own, `not_found` or `invalid_argument`.
    pub code: String,
    /// From 400 to 499.
    pub status: u16,
    /// The type of the answer's JSON. Without one, the answer is hostd's usual error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body: Option<Type>,
}

/// A convention of an API that a route follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Style {
    /// Unknown fields, unknown parameters of the query and an unexpected body are dropped.
    IgnoreUnknown,
    /// An optional parameter of the query with an empty value is absent.
    IgnoreEmpty,
    /// `null` for an optional field means that it is absent, also in a `PATCH`.
    IgnoreNull,
    /// `null` for an optional field is an error, unless the field is nullable.
    RefuseNull,
    /// Answers have 64-bit integers as numbers, not as strings.
    Int64Numbers,
    /// Timestamps in answers have at least three decimals.
    Milliseconds,
}

/// How the deliveries of a webhook are signed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Signature {
    /// Which headers have the signature, and what it covers.
    pub style: SignatureStyle,
    /// The name of the file in which each node has the secret.
    pub secret: String,
}

/// A scheme of signatures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SignatureStyle {
    /// Standard Webhooks.
    Standard,
    /// `Stripe-Signature`.
    Stripe,
    /// `X-Hub-Signature-256`.
    Github,
}

/// What must be equal for a delivery from GitHub to be a duplicate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Deduplicate {
    /// The body and `X-GitHub-Delivery`. This is the default.
    Delivery,
    /// Only the body, which is all that GitHub signs.
    Body,
}

/// When hostd runs a command. It has either `cron` or `every`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Schedule {
    /// A cron expression, such as `0 9 * * *`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cron: Option<String>,
    /// The time zone of `cron`; UTC without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// A duration, such as `5m`. The due times are its multiples since the Unix epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub every: Option<String>,
    /// Which due times run if several have passed.
    pub missed: Missed,
}

/// Which due times of a schedule run if several have passed, as after an outage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Missed {
    /// Each of them, in their order.
    #[default]
    All,
    /// Only the last one.
    Latest,
}

/// An argument of a command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the properties of the document"
)]
pub struct Argument {
    /// As in the usage line.
    pub name: String,
    /// The type of one value. [`Argument::kind`] says how many values there are.
    #[serde(rename = "type")]
    pub ty: Type,
    /// How often and where it may stand.
    pub kind: Kind,
    /// Whether a repeated argument may have no values. It must be the only repeated one, and the last.
    #[serde(skip_serializing_if = "is_default")]
    pub optional: bool,
    /// Whether it names a key, for access rules.
    #[serde(skip_serializing_if = "is_default")]
    pub key: bool,
    /// Whether logs and traces hide it.
    #[serde(skip_serializing_if = "is_default")]
    pub secret: bool,
    /// The plugin parses it by a grammar of its own, so hostd passes it on as it is.
    #[serde(skip_serializing_if = "is_default")]
    pub unchecked: bool,
}

/// How often and where an argument may stand: see [`hostd_protocol::ArgumentKind`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// Exactly once.
    #[default]
    Required,
    /// At most once.
    Optional,
    /// Once or more often. Several of these in a row alternate.
    Repeated,
    /// After this keyword, at most once.
    Keyword(String),
    /// This keyword alone, at most once.
    Flag(String),
}

/// A table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Table {
    /// Its rows are stored under this name.
    pub name: String,
    /// The type of its rows: a record.
    pub row: Type,
    /// The fields of the primary key.
    pub key: Vec<String>,
    /// Its secondary indexes.
    pub indexes: Vec<Index>,
    /// Whether clients may watch and read its rows without being admins.
    pub watchable: bool,
    /// The rows to which its rows refer.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<ForeignKey>,
}

/// A reference: fields that have the primary key of a row that exists, unless one of them is absent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ForeignKey {
    /// One for each field of the other table's primary key, in that order.
    pub fields: Vec<String>,
    /// The other table. It can be the same one.
    pub table: String,
    /// What a deletion in the other table does.
    pub on_delete: OnDelete,
}

/// What becomes of a row when the one to which it refers is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnDelete {
    /// The command is refused.
    #[default]
    Refuse,
    /// It is deleted too.
    Cascade,
    /// The optional fields of its reference become absent.
    Absent,
}

/// A secondary index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Index {
    /// For people. The stored entries depend only on the table and the other properties.
    pub name: String,
    /// The fields by which it is sorted. One may be a list: then a row has an entry for each item.
    pub fields: Vec<String>,
    /// Whether two rows may not have the same values. Rows in which one of the fields is absent do not count.
    pub unique: bool,
    /// How its entries are made, which hostd decides. 0 is what plugins compute themselves. 1 has the items of a list, and
    /// the same bytes for equal floats.
    #[serde(skip_serializing_if = "is_default")]
    pub encoding: u8,
    /// A hash of the ranks and defaults on which its entries and sums depend, or 0 without any. hostd sets it.
    #[serde(skip_serializing_if = "is_default")]
    pub basis: u32,
    /// The counts and sums that it keeps.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub totals: Option<Totals>,
    /// Those of its fields that it sorts, finds and compares in lowercase. They are text, or a list of text.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ignore_case: Vec<String>,
    /// It has only the rows that meet all of these. With any, it is a *partial* index.
    #[serde(rename = "where", skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

/// What a row must meet to be in a partial index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Condition {
    /// Any field of the row.
    pub field: String,
    /// What holds for that field.
    pub is: Test,
}

/// What a [`Condition`] asks of its field.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Test {
    /// The optional field has no value.
    Absent,
    /// The optional field has a value.
    Present,
    /// The field has exactly this value: the value encoding without the `01` of an option, in hexadecimal.
    Equal(String),
}

/// An index counts its rows: all of them, those with each value of its first field, of its first two fields, and so on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Totals {
    /// For how many leading fields; `None` for all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub depth: Option<u8>,
    /// The fields whose sums it keeps beside each count: integers, decimals or durations.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sums: Vec<String>,
}

/// A topic whose events have a type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Topic {
    /// Its events are published under this name, or under `name/anything`.
    pub name: String,
    /// The type of their payloads.
    pub payload: Type,
}

/// A kind of jobs. Keys and states are packed: see [`Type::PackedRecord`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Job {
    /// Its jobs are stored under this name.
    pub name: String,
    /// The type of their keys.
    pub key: Type,
    /// The type of their states.
    pub state: Type,
}

/// A handler of responses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Handler {
    /// Requests are stored with this name.
    pub name: String,
    /// The type of what the command passes to it, in the value encoding.
    pub context: Type,
}

/// A function of a migration that converts the rows of one table, or the states of one kind of jobs. One that names
/// neither only declares what other code of the migration drops.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Conversion {
    /// The state versions that it converts; empty for all from which the plugin migrates.
    pub from: Vec<u32>,
    /// The table, unless it converts jobs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// In place of `table`: the table, and then those whose rows with the same primary key are joined to its rows.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<String>,
    /// The table of the new rows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub into: Option<String>,
    /// What it may lose: rows of an old table, such as `users`, or values of a field, such as `users.phone`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub drops: Vec<String>,
    /// The kind of jobs, unless it converts a table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    /// The type as which it reads the old rows or states.
    pub old: Type,
}

/// The type of a value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the numbers are named as in Rust")]
pub enum Type {
    /// Not declared.
    #[default]
    Any,
    /// No value.
    Unit,
    Bool,
    U8,
    U16,
    U32,
    U64,
    U128,
    I8,
    I16,
    I32,
    I64,
    I128,
    F32,
    F64,
    /// UTF-8.
    Text,
    Bytes,
    /// Exactly so many bytes.
    FixedBytes(u32),
    /// A point on the cluster's clock, in nanoseconds. Callers see its date.
    Time,
    /// Nanoseconds.
    Duration,
    /// An instant of the years 1 to 9999, in nanoseconds since the Unix epoch. No correction of the clock changes it.
    Timestamp,
    /// A day of the years 1 to 9999 in the Gregorian calendar, in days since 1970-01-01.
    Date,
    /// An exact number of at most 28 digits, of which so many follow the point. It is stored without the point.
    Decimal(u8),
    /// 16 bytes.
    Uuid,
    /// Text that hostd hashes, verifies or keeps secret.
    Password(Box<crate::Password>),
    Option(Box<Type>),
    List(Box<Type>),
    Tuple(Vec<Type>),
    /// The types of keys and values.
    Map(Box<Type>, Box<Type>),
    /// Its fields are stored by name.
    Record(Vec<Field>),
    /// Its variants are stored by name.
    Enum(Vec<Variant>),
    /// Its fields are stored by position, and numbers in a fixed width. It occurs only in jobs, and hostd decodes it only to show it.
    PackedRecord(Vec<Field>),
    /// Its variants are stored by position: see [`Type::PackedRecord`].
    PackedEnum(Vec<Variant>),
    /// One of [`Schema::types`].
    Ref(String),
}

/// A field of a record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Field {
    /// Its name.
    pub name: String,
    /// Its type. It can be absent if that is an option. With an option of an option it is *nullable*: null is a value.
    #[serde(rename = "type")]
    pub ty: Type,
    /// Whether a nullable field cannot be absent.
    #[serde(skip_serializing_if = "is_default")]
    pub required: bool,
    /// Whether watches, `hostctl data`, dry runs and logs leave it out.
    #[serde(skip_serializing_if = "is_default")]
    pub secret: bool,
    /// What a required field has in a record that lacks it: the value encoding, in hexadecimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default: Option<String>,
    /// For people.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub summary: String,
}

/// A variant of an enum.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Variant {
    /// Its name.
    pub name: String,
    /// The type of its value, if it has one.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub ty: Option<Type>,
    /// Its position from 0, if the enum sorts in its declared order and not by name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rank: Option<u32>,
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// An older hostd refuses an unknown property of a route whatever its value is, so one that has no effect is refused too.
fn not_default<'de, T, D>(deserializer: D) -> Result<T, D::Error>
where
    T: Default + PartialEq + Deserialize<'de>,
    D: serde::Deserializer<'de>,
{
    let value = Some(T::deserialize(deserializer)?).filter(|value| !is_default(value));
    value.ok_or_else(|| serde::de::Error::custom("leave out a route's empty or false property"))
}

/// An older plugin may have a property of this name with any value, and must stay valid.
pub(crate) fn is_true<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    Ok(serde_json::Value::deserialize(deserializer)? == true)
}

/// As [`is_true`], for a number of bytes.
fn if_size<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    Ok(serde_json::Value::deserialize(deserializer)?.as_u64())
}
