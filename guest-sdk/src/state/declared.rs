//! Collections whose names and types are in the schema, so that hostd can check an upgrade.

use core::fmt;
use core::marker::PhantomData;

use super::{Cell, Counter, List, Map, StateKey, StateValue};
use crate::schema::{Type, Types};
use crate::{Access, Context, ReadOnly, ReadWrite, View};

/// Declares the names and types of counters, cells, maps and lists. hostd refuses an upgrade that changes such a type, and
/// takes one that renames or removes such a collection as breaking, unless a step of a migration does that.
///
/// ```
/// # use hostd_sdk::prelude::*;
/// hostd_sdk::collections! {
///     const BALANCES: Map<String, i64> = "balances";
///     const TRANSFERS: Counter = "transfers";
/// }
///
/// fn balance(view: &View, account: &str) -> i64 {
///     view.collection(BALANCES).get_or_default(account)
/// }
/// ```
#[macro_export]
macro_rules! collections {
    ($($(#[$attribute:meta])* $visibility:vis const $constant:ident: $kind:ident $(<$($type:ty),+>)? = $name:literal;)*) => {$(
        $(#[$attribute])*
        $visibility const $constant: $crate::state::Declared<$crate::state::$kind<'static $($(, $type)+)?>> =
            $crate::state::Declared::new($name);
        $crate::__register_stored_type!(
            @describe <$crate::state::$kind<'static $($(, $type)+)?> as $crate::state::Declarable>::contents,
            ::core::concat!(::core::stringify!($kind), " ", $name)
        );
    )*};
}

/// The name of a collection of the type `C`, from [`collections!`](crate::collections).
pub struct Declared<C>(&'static str, PhantomData<fn() -> C>);

impl<C> Declared<C> {
    #[doc(hidden)]
    pub const fn new(name: &'static str) -> Self {
        Self(name, PhantomData)
    }
}

impl<C> Clone for Declared<C> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<C> Copy for Declared<C> {}

impl<C> fmt::Debug for Declared<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Declared({})", self.0)
    }
}

impl View {
    /// A collection that [`collections!`](crate::collections) declares, to read it.
    pub fn collection<C: Declarable>(&self, declared: Declared<C>) -> C::Opened<'_, ReadOnly> {
        C::open(declared.0.as_bytes())
    }
}

impl Context {
    /// A collection that [`collections!`](crate::collections) declares, to read and write it.
    pub fn collection<C: Declarable>(&self, declared: Declared<C>) -> C::Opened<'_, ReadWrite> {
        C::open(declared.0.as_bytes())
    }
}

/// A [`Counter`], [`Cell`], [`List`] or [`Map`].
pub trait Declarable {
    /// The same collection in a command.
    type Opened<'ctx, A: Access + 'ctx>;

    #[doc(hidden)]
    fn open<'ctx, A: Access + 'ctx>(name: &[u8]) -> Self::Opened<'ctx, A>;

    /// What it holds, for the schema.
    #[doc(hidden)]
    fn contents(types: &mut Types) -> Type;
}

macro_rules! collection {
    ($kind:ident [$($parameter:ident: $bound:ident),*], $contents:expr) => {
        impl<$($parameter: $bound),*> Declarable for $kind<'static, $($parameter),*> {
            type Opened<'ctx, A: Access + 'ctx> = $kind<'ctx, $($parameter,)* A>;

            fn open<'ctx, A: Access + 'ctx>(name: &[u8]) -> Self::Opened<'ctx, A> {
                $kind::new(name)
            }

            fn contents(types: &mut Types) -> Type {
                $contents(types)
            }
        }
    };
}

collection!(Counter [], |_| Type::I64);
collection!(Cell [T: StateValue], T::stored_type);
collection!(List [T: StateValue], T::stored_type);
collection!(Map [K: StateKey, V: StateValue], |types: &mut Types| Type::Tuple(vec![K::key_type(types), V::stored_type(types)]));
