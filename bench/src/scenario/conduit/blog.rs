//! The rows of Conduit, and the requests of its users. Both are the same for all systems.
//!
//! As in a real blog, a few authors and tags are much more popular than the others, and new articles more than old ones.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufWriter, Write};
use std::num::NonZeroU32;
use std::path::Path;

use anyhow::Result;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ring::pbkdf2;
use serde_json::json;

use crate::random::Random;
use crate::report::format::count;
use crate::system::site::Request;

/// The tables, each after those that it refers to.
pub(super) const TABLES: [&str; 7] = [
    "users",
    "follows",
    "articles",
    "bodies",
    "tags",
    "favorites",
    "comments",
];

/// Users who log in. hostd hashes the password of each, which takes a twentieth of a second.
pub(super) const LOGINS: usize = 64;

const PASSWORD: &str = "the same for everybody";
const ARTICLES_PER_USER: u64 = 20;
const COMMENTS_PER_ARTICLE: u64 = 2;
const TAGS: u64 = 200;

const WORDS: [&str; 16] = [
    "garden", "soil", "rain", "seeds", "the", "harvest", "of", "compost", "in", "spring", "roots",
    "and", "shade", "tools", "frost", "café",
];

/// A kind of request.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Newest,
    ByTag,
    ByAuthor,
    ByFan,
    Feed,
    Article,
    Comments,
    Favorite,
    Comment,
    Publish,
}

impl Kind {
    /// The reads, and how many of 30 requests each is. An article's page takes two: the article and its comments.
    pub(super) const READS: [(Self, u64); 7] = [
        (Self::Newest, 6),
        (Self::ByTag, 3),
        (Self::ByAuthor, 2),
        (Self::ByFan, 2),
        (Self::Feed, 6),
        (Self::Article, 4),
        (Self::Comments, 4),
    ];

    /// Each is one of 30 requests.
    pub(super) const WRITES: [Self; 3] = [Self::Favorite, Self::Comment, Self::Publish];

    pub(super) fn choose(random: &mut Random) -> Self {
        let mut rest = random.below(30);
        for (kind, share) in Self::READS {
            if rest < share {
                return kind;
            }
            rest -= share;
        }
        Self::WRITES[rest as usize]
    }
}

/// A blog of some size.
pub(super) struct Blog {
    articles: u64,
    users: u64,
    /// About 110 bytes each.
    sentences: Vec<String>,
}

impl Blog {
    pub(super) fn new(articles: u64) -> Self {
        let mut random = Random::new(0);
        let sentences = (0..1_000).map(|_| {
            let words = (0..random.between(10, 30))
                .map(|_| WORDS[random.below(WORDS.len() as u64) as usize]);
            words.collect::<Vec<_>>().join(" ") + "."
        });
        Self {
            articles,
            users: (articles / ARTICLES_PER_USER).max(LOGINS as u64),
            sentences: sentences.collect(),
        }
    }

    /// Writes a CSV file for each of the [`TABLES`] into `dir`. Returns their numbers of rows, in words.
    pub(super) fn write(&self, dir: &Path) -> Result<String> {
        let (random, mut sizes) = (&mut Random::new(1), Vec::new());
        let mut write = |table: &str, header: &str, rows: &mut dyn Iterator<Item = String>| {
            let mut file = BufWriter::new(File::create(dir.join(table).with_extension("csv"))?);
            writeln!(file, "{header}")?;
            let mut written = 0;
            for row in rows {
                writeln!(file, "{row}")?;
                written += 1;
            }
            sizes.push(format!("{} {table}", count(f64::from(written))));
            file.flush()
        };
        let (users, articles, hash) = (1..=self.users, 1..=self.articles, cheap_hash());
        let mut rows = users.clone().map(|id| {
            // Every fourth user has no bio and no image.
            let profile = (!id.is_multiple_of(4)).then(|| {
                format!(
                    "{},https://example.com/faces/{id}.jpg",
                    self.text(1, random)
                )
            });
            format!(
                "{id},user{id},user{id}@example.com,{hash},{}",
                profile.as_deref().unwrap_or(",")
            )
        });
        write("users", "id,username,email,password,bio,image", &mut rows)?;
        let mut rows = users
            .clone()
            .flat_map(|id| pairs(id, random.between(5, 35), || self.author(random)));
        write("follows", "follower,author", &mut rows)?;
        let mut uses = BTreeMap::<String, u64>::new();
        let mut rows = articles.clone().map(|id| {
            let (tags, time) = (tags(random), time(id));
            for tag in &tags {
                *uses.entry(tag.clone()).or_default() += 1;
            }
            let (author, description, tags) =
                (self.author(random), self.text(1, random), tags.join(","));
            format!(
                "{id},{author},{},{},{description},\"{{{tags}}}\",{time},{time}",
                slug(id),
                title(id)
            )
        });
        write(
            "articles",
            "id,author,slug,title,description,tagList,createdAt,updatedAt",
            &mut rows,
        )?;
        write(
            "bodies",
            "article,text",
            &mut articles.map(|id| format!("{id},{}", self.body(random))),
        )?;
        write(
            "tags",
            "name,uses",
            &mut uses.iter().map(|(name, uses)| format!("{name},{uses}")),
        )?;
        let mut rows =
            users.flat_map(|id| pairs(id, random.between(10, 70), || self.article(random)));
        write("favorites", "user,article", &mut rows)?;
        let mut rows = (1..=COMMENTS_PER_ARTICLE * self.articles).map(|id| {
            let (article, author) = (self.article(random), random.between(1, self.users));
            format!(
                "{id},{article},{author},{},{}",
                self.text(1, random),
                time(self.articles + id)
            )
        });
        write("comments", "id,article,author,body,createdAt", &mut rows)?;
        Ok(sizes.join(", "))
    }

    /// The name of one of the [`LOGINS`] users, who are spread evenly from the most popular author to the least.
    pub(super) fn username(&self, login: usize) -> String {
        format!("user{}", 1 + login as u64 * self.users / LOGINS as u64)
    }

    pub(super) fn login(&self, login: usize) -> Request {
        let email = format!("{}@example.com", self.username(login));
        Request {
            path: "/users/login".to_owned(),
            body: Some(json!({"user": {"email": email, "password": PASSWORD}}).to_string()),
        }
    }

    /// With equal generators, requests of all kinds are about the same article and the same tags.
    pub(super) fn request(&self, kind: Kind, random: &mut Random) -> Request {
        let (article, tags) = (self.article(random), tags(random));
        // Half of the readers stay on the first of four pages.
        let offset = 20 * popular(4, random);
        let (path, body) = match kind {
            Kind::Newest => (format!("?limit=20&offset={offset}"), None),
            Kind::ByTag => (format!("?tag={}&limit=20&offset={offset}", tags[0]), None),
            Kind::ByAuthor => (
                format!("?author=user{}&limit=20", self.author(random)),
                None,
            ),
            Kind::ByFan => (
                format!("?favorited=user{}&limit=20", self.author(random)),
                None,
            ),
            Kind::Feed => (format!("/feed?limit=20&offset={offset}"), None),
            Kind::Article => (format!("/{}", slug(article)), None),
            Kind::Comments => (format!("/{}/comments", slug(article)), None),
            Kind::Favorite => (format!("/{}/favorite", slug(article)), Some(String::new())),
            Kind::Comment => {
                let body = json!({"comment": {"body": self.text(1, random)}});
                (
                    format!("/{}/comments", slug(article)),
                    Some(body.to_string()),
                )
            }
            Kind::Publish => {
                let (description, body) = (self.text(1, random), self.body(random));
                let new = json!({"title": title(article), "description": description, "body": body, "tagList": tags});
                (String::new(), Some(json!({"article": new}).to_string()))
            }
        };
        Request {
            path: format!("/articles{path}"),
            body,
        }
    }

    fn author(&self, random: &mut Random) -> u64 {
        1 + popular(self.users, random)
    }

    fn article(&self, random: &mut Random) -> u64 {
        self.articles - popular(self.articles, random)
    }

    /// About 1 KB.
    fn body(&self, random: &mut Random) -> String {
        self.text(random.between(3, 15), random)
    }

    fn text(&self, sentences: u64, random: &mut Random) -> String {
        let sentences = (0..sentences)
            .map(|_| &*self.sentences[random.below(self.sentences.len() as u64) as usize]);
        sentences.collect::<Vec<_>>().join(" ")
    }
}

/// A number below `bound`. A tenth of the results are in the lowest hundredth.
fn popular(bound: u64, random: &mut Random) -> u64 {
    (random.fraction().powi(2) * bound as f64) as u64
}

/// The rows that relate a user to up to `most` other rows.
fn pairs(user: u64, most: u64, mut other: impl FnMut() -> u64) -> Vec<String> {
    let others: BTreeSet<u64> = (0..most).map(|_| other()).collect();
    others
        .iter()
        .map(|other| format!("{user},{other}"))
        .collect()
}

/// One to four, sorted.
fn tags(random: &mut Random) -> Vec<String> {
    let tags = (0..random.between(1, 4)).map(|_| format!("topic{}", popular(TAGS, random)));
    tags.collect::<BTreeSet<_>>().into_iter().collect()
}

fn title(article: u64) -> String {
    // The last word is not ASCII, so a path would have to escape it.
    let [first, second] = [article, article / 15].map(|it| WORDS[(it % 15) as usize]);
    format!("Notes on {first} after a year with {second}")
}

fn slug(article: u64) -> String {
    format!(
        "{}-{article}",
        title(article).to_lowercase().replace(' ', "-")
    )
}

/// A time this many minutes after the start of 2020, in a calendar whose months have 28 days.
fn time(minutes: u64) -> String {
    let (hours, days, months) = (minutes / 60, minutes / 1_440, minutes / 1_440 / 28);
    let date = format!(
        "{}-{:02}-{:02}",
        2020 + months / 12,
        1 + months % 12,
        1 + days % 28
    );
    format!(
        "{date}T{:02}:{:02}:00.{:03}Z",
        hours % 24,
        minutes % 60,
        minutes % 1_000
    )
}

/// The hash of [`PASSWORD`] in Django's form, which hostd imports, with one iteration.
fn cheap_hash() -> String {
    let mut hash = [0; 32];
    pbkdf2::derive(
        pbkdf2::PBKDF2_HMAC_SHA256,
        NonZeroU32::MIN,
        b"benchmark",
        PASSWORD.as_bytes(),
        &mut hash,
    );
    format!("pbkdf2_sha256$1$benchmark${}", BASE64.encode(hash))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_request_in_ten_is_a_write() {
        let (blog, mut random) = (Blog::new(1_000), Random::new(0));
        let requests = (0..10_000).map(|_| blog.request(Kind::choose(&mut random), &mut random));
        let writes = requests.filter(|request| request.body.is_some()).count();
        assert!((900..1_100).contains(&writes), "{writes}");
    }
}
