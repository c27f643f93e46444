//! Tables of unusual types compile, and their queries have the expected types.

use hostd_sdk::prelude::*;
use hostd_sdk::table::{Declared, Index, ListOf, Query, Row};

type Byte = u8;
type Levels = Vec<Level>;

#[derive(Record)]
pub(crate) struct Level(u8);

#[derive(Record)]
struct Private(String);

#[derive(Record)]
#[index(by_hash = (hash, r#type), by_level = (levels, hash))]
pub(crate) struct File {
    #[key]
    id: u32,
    hash: Vec<Byte>,
    r#type: Option<Vec<u8>>,
    levels: Levels,
    note: Private,
    parts: Vec<(u8, Self)>,
}

impl Declared for File {}

fn all<R: Row, F>(query: Query<R, F>) -> Vec<R> {
    query.collect()
}

const _: fn(&View) = |view| {
    let _: Index<_, (Vec<u8>, (Option<_>, ()))> = File::BY_HASH;
    let _: Index<_, (Level, (_, ListOf<Level>))> = File::BY_LEVEL;
    let files = view.table::<File>();
    all(files
        .index(File::BY_LEVEL)
        .eq(Level(1))
        .containing(Level(2))
        .starting_with(vec![1]));
    let _: Option<Vec<(u8, File)>> = files.select(|file| file.parts).get(1);
};
