//! A live list that is loaded page by page, with one live query for each. It must not know nodes.

mod chain;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::marker::PhantomData;

use hostd_protocol::{Outcome, Reply};

use self::chain::Chain;
use crate::live::Live;
use crate::typed::{Decode, Error, Input, Mismatch};

/// The first rows of a query at one revision.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct PagedList<T> {
    /// None is missing, and none comes twice.
    pub rows: Vec<T>,
    /// Whether [`LivePages::load_more`] may find further ones.
    pub has_more: bool,
}

/// A live list of the rows of a command that replies with a page. `T` is a generated type, or [`Reply`].
///
/// ```no_run
/// # use hostd_client::{Client, LivePages, Reply, typed::Error};
/// # async fn show(client: Client) -> Result<(), Error> {
/// let mut orders = LivePages::<Reply>::new(|after| client.live("orders", ["ada"].into_iter().chain(after)));
/// while orders.next().await??.has_more {
///     orders.load_more();
/// }
/// # Ok(()) }
/// ```
pub struct LivePages<'a, T> {
    open: Open<'a>,
    chain: Chain,
    /// Each page's query and its last outcome, by its cursor.
    queries: BTreeMap<String, (Live, Option<Outcome>)>,
    returned: Option<List<Reply>>,
    ended: Option<Error>,
    rows: PhantomData<fn() -> T>,
}

type Open<'a> = Box<dyn FnMut(Option<&str>) -> Live + Send + 'a>;
type List<T> = Result<PagedList<T>, Error>;

impl<T> std::fmt::Debug for LivePages<'_, T> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("LivePages").finish_non_exhaustive()
    }
}

impl<'a, T: Decode> LivePages<'a, T> {
    /// `open` makes the live query for a cursor, typed or not, always with the same client.
    pub fn new<L: Into<Live>>(mut open: impl FnMut(Option<&str>) -> L + Send + 'a) -> Self {
        Self {
            open: Box::new(move |cursor| open(cursor).into()),
            chain: Chain::new(),
            queries: BTreeMap::new(),
            returned: None,
            ended: None,
            rows: PhantomData,
        }
    }

    /// Adds a page to the next list. It does nothing while one is being loaded, or after the last row.
    pub fn load_more(&mut self) {
        if self.chain.extend() {
            self.returned = None;
        }
    }

    /// Returns the newest list, as soon as it differs from the last one. The list goes on after the inner error, which is
    /// a page's rejection. Dropping the future loses nothing.
    ///
    /// # Errors
    /// The outer error ends the list: one of [`Live::next`], or `unsupported` for a plugin of an SDK before 0.4.
    pub async fn next(&mut self) -> Result<Result<PagedList<T>, Error>, Error> {
        loop {
            if let Some(error) = &self.ended {
                self.queries.clear();
                return Err(error.clone());
            }
            match self.round().await {
                Ok(Some(list)) if self.returned.as_ref() != Some(&list) => {
                    self.returned = Some(list.clone());
                    return Ok(list.and_then(|PagedList { rows, has_more }| {
                        let rows = Vec::decode(Reply::Array(rows).into())?;
                        Ok(PagedList { rows, has_more })
                    }));
                }
                Ok(_) => {}
                Err(Error::Call(error))
                    if error.code() == "invalid_argument" && !self.queries.contains_key("") =>
                {
                    self.ended = self.chain.restart().err().map(Error::Call);
                }
                Err(error) => self.ended = Some(error),
            }
        }
    }

    /// Waits for a change of any page, and returns the list unless it has a gap.
    async fn round(&mut self) -> Result<Option<List<Reply>>, Error> {
        let cursors = self.chain.cursors();
        for cursor in &cursors {
            let after = Some(cursor.as_str()).filter(|it| !it.is_empty());
            let query = self.queries.entry(cursor.clone());
            query.or_insert_with(|| ((self.open)(after), None));
        }
        self.queries.retain(|cursor, _| cursors.contains(cursor));
        match self.queries.get_mut("") {
            // Only the first reply has a time limit.
            Some((live, outcome)) if self.returned.is_none() => *outcome = Some(live.next().await?),
            _ => poll_fn(|context| Live::poll_together(self.queries.values_mut(), context)).await?,
        }
        let mut pages = Vec::new();
        for cursor in &cursors {
            match self.queries[cursor].1.clone().expect("all have replied") {
                Ok(reply) => pages.push(page(reply)?),
                Err(rejection) => return Ok(Some(Err(Error::Call(rejection.into())))),
            }
        }
        let ends = pages.iter().map(|(rows, next)| (rows.len(), next.as_str()));
        let shown = self.chain.advance(&ends.collect::<Vec<_>>())?;
        pages.truncate(shown);
        let has_more = pages.last().map(|(_, next)| !next.is_empty());
        let rows = pages.into_iter().flat_map(|(rows, _)| rows).collect();
        Ok(has_more.map(|has_more| Ok(PagedList { rows, has_more })))
    }
}

fn page(reply: Reply) -> Result<(Vec<Reply>, String), Mismatch> {
    let mut fields = Input::from(reply).fields()?;
    let next: Option<String> = fields.take("next")?;
    Ok((fields.take("rows")?, next.unwrap_or_default()))
}
