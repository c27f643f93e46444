//! The imports by which a plugin learns the time.

use std::ops::RangeInclusive;

use hostd_protocol::{Rejection, RejectionCode};
use hostd_schema::Zone;

use crate::sandbox::host::{Interface, Store, charge, charge_bytes};
use crate::time::zones::{self, Found};

/// Fuel for each byte of a zone's rules, which each call parses. Fixed by the cluster version.
const BYTE_FUEL: usize = 16;

/// The years 1 to 9999 and two days on each side.
const SECONDS: RangeInclusive<i64> = -62_135_769_600..=253_402_473_600;

/// The import `wit/clock.wit`: the command's time.
pub(crate) fn add_clock(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("now", |mut store, (): ()| {
        charge(&mut store, 0)?;
        Ok((store.data_mut().scope.task()?.time.now(),))
    })
}

/// The import `wit/deadlines.wit`: whether a time has come.
pub(crate) fn add_deadlines(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("has-passed", |mut store, (time,): (u64,)| {
        charge(&mut store, 0)?;
        Ok((store.data_mut().scope.task()?.time.has_passed(time),))
    })
}

/// The import `wit/zones.wit`: offsets of time zones.
pub(crate) fn add_zones(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("name", |mut store, (zone,): (String,)| {
        Ok((find(&mut store, &zone)?.map(|found| found.name),))
    })?;
    let by_instant: fn(&Zone, i64) -> i32 = Zone::offset;
    for (name, offset) in [("offset", by_instant), ("local-offset", Zone::local_offset)] {
        interface.func_wrap(name, move |mut store, (zone, seconds): (String, i64)| {
            let found = find(&mut store, &zone)?;
            if !SECONDS.contains(&seconds) {
                let message = "time zones cover only the years 1 to 9999";
                return Err(Rejection::new(RejectionCode::InvalidArgument, message).into());
            }
            Ok((found.map(|found| offset(&found.zone, seconds)),))
        })?;
    }
    Ok(())
}

fn find(store: &mut Store<'_>, name: &str) -> wasmtime::Result<Option<Found>> {
    charge(store, name.len())?;
    let found = zones::find(&store.data().scope.readable()?.0.layers, name)?;
    charge_bytes(store, found.as_ref().map_or(0, |it| it.bytes * BYTE_FUEL))?;
    Ok(found)
}
