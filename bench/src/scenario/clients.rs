//! Writes through the client of each language, beside etcd's Go client.

use crate::case::{Case, Contender, Language};
use crate::shape::Shape;
use crate::system::Work;

/// The loads. Go is next to etcd, because their ratio has a target.
pub(crate) fn cases() -> Vec<Case> {
    [
        Contender::Client(Language::Rust),
        Contender::Client(Language::Python),
        Contender::Client(Language::TypeScript),
        Contender::Client(Language::Go),
        Contender::Etcd,
    ]
    .map(|contender| Case::new(Work::Set, Shape::MANY, contender))
    .to_vec()
}
