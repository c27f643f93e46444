//! The deliveries of webhooks that have taken effect, with their replies. Senders retry for days, so they are rows, and
//! not in memory as idempotency keys are.
//!
//! It must not know: signatures, HTTP, how a handler runs.

use hostd_kernel::time::Moment;
use hostd_protocol::{Claims, Limits, Rejection, RejectionCode, Reply, TimeNs};
use hostd_store::{Key, Layers, Revision, Span, Table, decode, encode};
use serde::{Deserialize, Serialize};

use crate::Fault;

/// How long a delivery is remembered. Stripe retries for three days, and Standard Webhooks suggests 76 hours.
const KEPT_DAYS: u64 = 7;
const KEPT_NS: TimeNs = KEPT_DAYS * 24 * 3_600 * 1_000_000_000;

/// Bytes of a reply that count as one more delivery.
const UNIT_BYTES: usize = 1 << 10;

/// Expired deliveries that one new delivery removes at most, and one checkpoint.
pub(crate) const SWEPT_BY_DELIVERY: usize = 16;
pub(crate) const SWEPT_BY_CHECKPOINT: usize = 1_024;

/// Leading bytes of a digest that depend only on the content, so that the rows of all its ids are adjacent.
const CONTENT_BYTES: usize = 16;

/// The kinds of rows in [`Table::Delivery`].
#[derive(Clone, Copy)]
enum Row {
    /// The key at which the next sweep begins, so that it need not pass removed rows.
    Swept = 0,
    /// The units that count against the limit, by plugin.
    Units = 1,
    /// A [`First`], by digest.
    First = 2,
    /// A [`Delivery`] and its units, by the time at which it expires. No two commands have the same time.
    Expiry = 3,
}

impl Row {
    fn key(self, rest: &[u8]) -> Key {
        Table::Delivery.key(&[&[self as u8], rest])
    }
}

/// Signed content for one plugin.
#[derive(Serialize, Deserialize)]
pub(crate) struct Delivery {
    plugin: u32,
    digest: [u8; 32],
}

/// What became of a delivery when it took effect.
#[derive(Serialize, Deserialize)]
pub(crate) struct First {
    pub(crate) command: String,
    pub(crate) reply: Reply,
}

impl Delivery {
    /// The caller has the name of the secret and the style of the signature.
    pub(crate) fn new(plugin: u32, identity: &str, claims: Option<&Claims>, content: &str) -> Self {
        let caller = (identity, claims.map(|it| &it.json));
        let parts = encode(&(plugin, caller, content));
        let digest = blake3::hash(&parts).into();
        Self { plugin, digest }
    }

    /// One of several events that have this content.
    #[hostd_planted::site("recurring-event-is-duplicate")]
    pub(crate) fn with_id(&self, id: &str) -> Self {
        let (plugin, mut digest) = (self.plugin, self.digest);
        let both = blake3::keyed_hash(&digest, id.as_bytes());
        digest[CONTENT_BYTES..].copy_from_slice(&both.as_bytes()[CONTENT_BYTES..]);
        Self { plugin, digest }
    }

    /// `None` unless this content has taken effect, with any id or with none.
    pub(crate) fn first_with_any_id(&self, layers: &Layers) -> Result<Option<First>, Fault> {
        let content = &self.digest[..CONTENT_BYTES];
        let start = Row::First.key(content);
        let end = Row::First.key(&[content, &[u8::MAX; 32]].concat());
        let found = layers.rows(Span::new(&start, &end))?.next().transpose()?;
        found.map(|(_, row)| decode(&row.value)).transpose()
    }

    /// `None` unless this one is a duplicate.
    pub(crate) fn first(&self, layers: &Layers) -> Result<Option<First>, Fault> {
        layers.value(&Row::First.key(&self.digest))
    }

    /// Why it must not run, if it could not be remembered.
    pub(crate) fn over_limit(
        &self,
        layers: &Layers,
        limits: &Limits,
    ) -> Result<Option<Rejection>, Fault> {
        Ok((self.units(layers)? >= limits.once_keys_max).then(|| {
            let message = format!(
                "the plugin remembers as many deliveries of the last {KEPT_DAYS} days as once_keys_max allows; raise it: \
                 hostctl plugin limits once_keys_max=NUMBER"
            );
            Rejection::new(RejectionCode::NoSpace, message)
        }))
    }

    #[hostd_planted::site("forget-deliveries-early")]
    pub(crate) fn remember(
        &self,
        first: &First,
        layers: &mut Layers,
        moment: &Moment<'_>,
    ) -> Result<(), Fault> {
        let units = 1 + (first.reply.size_bytes() / UNIT_BYTES) as u64;
        let expiry = Row::Expiry.key(&moment.now.saturating_add(KEPT_NS).to_be_bytes());
        layers.set_value(expiry, &(self, units), moment.revision);
        layers.set_value(Row::First.key(&self.digest), first, moment.revision);
        self.set_units(self.units(layers)? + units, layers, moment.revision);
        Ok(())
    }

    fn units(&self, layers: &Layers) -> Result<u64, Fault> {
        let units = layers.value(&Row::Units.key(&self.plugin.to_be_bytes()))?;
        Ok(units.unwrap_or(0))
    }

    fn set_units(&self, units: u64, layers: &mut Layers, revision: Revision) {
        let key = Row::Units.key(&self.plugin.to_be_bytes());
        match units {
            0 => layers.set(key, None, revision),
            _ => layers.set_value(key, &units, revision),
        }
    }
}

fn unswept(layers: &Layers) -> Result<Key, Fault> {
    let swept = layers.get(&Row::Swept.key(&[]))?;
    Ok(swept.map_or_else(|| Row::Expiry.key(&[]), |row| Key::from(&row.value[..])))
}

/// When the oldest delivery took effect, and when it expires.
pub(crate) fn oldest(layers: &Layers) -> Result<Option<std::ops::Range<TimeNs>>, Fault> {
    let (start, end) = (
        unswept(layers)?,
        Row::Expiry.key(&TimeNs::MAX.to_be_bytes()),
    );
    let first = layers.rows(Span::new(&start, &end))?.next().transpose()?;
    let expiry = first.and_then(|(key, _)| key.last_chunk().copied().map(TimeNs::from_be_bytes));
    Ok(expiry.map(|expiry| expiry.saturating_sub(KEPT_NS)..expiry))
}

/// Removes at most so many deliveries that have expired, the oldest first.
pub(crate) fn sweep(
    layers: &mut Layers,
    now: TimeNs,
    most: usize,
    revision: Revision,
) -> Result<(), Fault> {
    let start = unswept(layers)?;
    let end = Row::Expiry.key(&now.to_be_bytes());
    let expired = layers.rows(Span::new(&start, &end))?.take(most);
    let expired: Vec<_> = expired.collect::<Result<_, _>>()?;
    if let Some((last, _)) = expired.last() {
        layers.set(Row::Swept.key(&[]), Some(last[..].into()), revision);
    }
    for (key, row) in expired {
        let (delivery, units): (Delivery, u64) = decode(&row.value)?;
        layers.set(key, None, revision);
        layers.set(Row::First.key(&delivery.digest), None, revision);
        delivery.set_units(
            delivery.units(layers)?.saturating_sub(units),
            layers,
            revision,
        );
    }
    Ok(())
}
