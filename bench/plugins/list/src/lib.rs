//! Pages of 20 articles, each with its author and its number of likes. It is written as a new user would, and not tuned.

#![forbid(unsafe_code)]

use hostd_sdk::Timestamp;
use hostd_sdk::prelude::*;

#[derive(Record)]
#[table(name = "users")]
struct User {
    #[key]
    id: u32,
    name: String,
    bio: String,
}

#[derive(Record)]
#[table(name = "articles")]
struct Article {
    #[key]
    id: u32,
    title: String,
    summary: String,
    tags: Vec<String>,
    created: Timestamp,
    author: u32,
}

#[derive(Record)]
#[table(name = "likes")]
#[index(by_article = article)]
#[totals(by_article)]
struct Like {
    #[key]
    user: u32,
    #[key]
    article: u32,
}

/// An article on a page.
#[derive(Record)]
struct Shown {
    id: u32,
    title: String,
    summary: String,
    tags: Vec<String>,
    created: Timestamp,
    author: User,
    likes: u32,
}

struct List;

#[plugin(
    tables = [User, Article, Like],
    limits = [fuel_per_command = 5_000_000_000, memory_bytes_max = 256 << 20]
)]
impl List {
    /// Adds 1000 articles from this id on, each with its author and three likes.
    #[write]
    fn fill(ctx: &Context, from: u32, created: Timestamp) -> Result<()> {
        for id in from..from + 1000 {
            let author = id % 1000;
            ctx.table::<User>().put(&User {
                id: author,
                name: format!("user {author}"),
                bio: "Gardener in Zürich".into(),
            })?;
            ctx.table::<Article>().put(&Article {
                id,
                title: format!("Notes, part {id}"),
                summary: "What grew this year. ".repeat(8),
                tags: vec!["garden".into(), "soil".into()],
                created,
                author,
            })?;
            for user in 0..3 {
                ctx.table::<Like>().put(&Like { user, article: id })?;
            }
        }
        Ok(())
    }

    /// Returns the 20 latest articles before this id.
    #[read(route = "GET /typed")]
    fn typed(view: &View, before: u32) -> Result<Vec<Shown>> {
        let latest = view.table::<Article>().all().range(..before).reverse();
        let show = |article: Article| {
            let author = view.table::<User>().get(article.author);
            let likes = view.table::<Like>().index(Like::BY_ARTICLE).eq(article.id);
            Ok(Shown {
                id: article.id,
                title: article.title,
                summary: article.summary,
                tags: article.tags,
                created: article.created,
                author: author.ok_or_else(|| Rejection::not_found("the article has no author"))?,
                likes: likes.count() as u32,
            })
        };
        latest.limit(20).map(show).collect()
    }
}
