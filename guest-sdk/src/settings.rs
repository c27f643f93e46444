//! Settings: typed values with defaults, which operators change without a build.

use core::fmt;
use core::marker::PhantomData;

use crate::View;
use crate::bindings::hostd::plugin::settings;
use crate::value::Value;

/// Names a setting of type `T`. [`#[plugin]`](macro@crate::plugin) makes a constant of it for each of its `settings`.
///
/// ```no_run
/// use hostd_sdk::prelude::*;
///
/// struct Shop;
///
/// #[plugin(settings = [
///     /// Added to each order, in cents.
///     fee: u32 = 250,
///     #[secret]
///     api_key: Option<String> = None,
/// ])]
/// impl Shop {
///     /// Tells what an order costs.
///     #[read]
///     fn quote(view: &View, cents: u32) -> u32 {
///         cents + view.setting(Self::FEE)
///     }
/// }
/// # fn main() {}
/// ```
pub struct Setting<T> {
    name: &'static str,
    value: PhantomData<fn() -> T>,
}

impl<T> Setting<T> {
    #[doc(hidden)]
    pub const fn new(name: &'static str) -> Self {
        Self {
            name,
            value: PhantomData,
        }
    }
}

impl<T> Clone for Setting<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Setting<T> {}

impl<T> fmt::Debug for Setting<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Setting({})", self.name)
    }
}

impl View {
    /// The value that an operator has given to a [`Setting`], or else its default. A live query that reads it runs again
    /// when it changes.
    pub fn setting<T: Value>(&self, setting: Setting<T>) -> T {
        T::decode(&settings::get(setting.name)).expect("hostd has checked the setting's type")
    }
}
