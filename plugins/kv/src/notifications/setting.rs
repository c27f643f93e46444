//! Which keyspace notifications subscribers get: Redis's setting `notify-keyspace-events`.

use core::cell::Cell;

use hostd_sdk::prelude::*;

use crate::errors;
use crate::store::{EVENTS, common};

/// The row with the letters of the setting. There is none by default.
const ROW: &[u8] = &[EVENTS];

/// The letters, in the order in which Redis shows them. `A` stands for those before `n`.
const LETTERS: &[u8] = b"g$lshzxetdnKEm";
const IN_ALL: usize = 10;

/// The letters that come closest to the host's own events: `set`, `del` and `expired`, on both channels.
const DEFAULT: &[u8] = b"g$xKE";

pub(crate) struct Settings;

#[commands]
impl Settings {
    /// Selects the key events that Redis clients can subscribe to, as `CONFIG SET notify-keyspace-events` does.
    ///
    /// K selects the channels `__keyspace@0__:KEY`, and E `__keyevent@0__:EVENT`. The other letters select events: g those
    /// of all types, such as `del`; $ those of strings, l of lists, s of sets, h of hashes, z of sorted sets, t of streams;
    /// x `expired`; A all of these; n `new`. Without letters, each change is `set`, `del` or `expired`, as by default.
    ///
    /// The cost is small. While events are selected, each write costs a little more.
    #[write(example = "setkeyevents KEA")]
    fn setkeyevents(ctx: &Context, letters: &[u8]) -> Result<()> {
        let setting = Setting::parse(letters).ok_or_else(errors::unknown_event_class)?;
        KNOWN.set(Known::Changing);
        common(ctx, || match letters {
            [] => ctx.state().delete(ROW),
            _ => ctx.state().put(ROW, setting.letters()),
        });
        Ok(())
    }

    /// The letters of the selected key events, as `CONFIG GET notify-keyspace-events` shows them.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "getkeyevents")]
    fn getkeyevents(view: &View) -> Vec<u8> {
        common(view, || view.state().get(ROW)).unwrap_or_else(|| DEFAULT.to_vec())
    }
}

/// The selected letters, a bit for each of [`LETTERS`].
#[derive(Clone, Copy)]
pub(crate) struct Setting(u16);

/// What this instance of the plugin knows about the row.
#[derive(Clone, Copy)]
enum Known {
    Nothing,
    Row(Option<Setting>),
    /// A command has written it. That command may still fail, so the row is read each time from now on.
    Changing,
}

thread_local! {
    /// Saves each write a read. One instance runs all writes, and every node replaces it at the same commands, so all nodes
    /// use the same fuel.
    static KNOWN: Cell<Known> = const { Cell::new(Known::Nothing) };
}

impl Setting {
    /// The setting; `None` by default.
    #[inline]
    pub(crate) fn present(ctx: &Context) -> Option<Self> {
        match KNOWN.get() {
            Known::Row(setting) => setting,
            Known::Nothing | Known::Changing => Self::read(ctx),
        }
    }

    #[cold]
    fn read(ctx: &Context) -> Option<Self> {
        let setting = common(ctx, || ctx.state().get(ROW)).and_then(|row| Self::parse(&row));
        if matches!(KNOWN.get(), Known::Nothing) {
            KNOWN.set(Known::Row(setting));
        }
        setting
    }

    fn parse(letters: &[u8]) -> Option<Self> {
        let add = |bits, letter: &u8| Some(bits | bits_of(*letter)?);
        letters.iter().try_fold(0, add).map(Self)
    }

    pub(super) fn has(self, letter: u8) -> bool {
        bits_of(letter).is_some_and(|bits| self.0 & bits == bits)
    }

    /// The letters of the selected channels.
    pub(super) fn channels(self) -> &'static str {
        match (self.has(b'K'), self.has(b'E')) {
            (true, true) => "KE",
            (true, false) => "K",
            (false, true) => "E",
            (false, false) => "",
        }
    }

    fn letters(self) -> Vec<u8> {
        let (mut letters, others) = if self.has(b'A') {
            (vec![b'A'], &LETTERS[IN_ALL..])
        } else {
            (Vec::new(), LETTERS)
        };
        letters.extend(others.iter().filter(|letter| self.has(**letter)));
        letters
    }
}

fn bits_of(letter: u8) -> Option<u16> {
    if letter == b'A' {
        return Some((1 << IN_ALL) - 1);
    }
    let position = LETTERS.iter().position(|known| *known == letter)?;
    Some(1 << position)
}
