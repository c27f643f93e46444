//! Points on Earth as scores: geohashes of 52 bits, as Redis computes them, so that near points have near scores.

use core::f64::consts::PI;
use core::ops::RangeInclusive;

pub(super) const LONGITUDES: RangeInclusive<f64> = -180.0..=180.0;
/// Of the Mercator projection that Redis's geohashes divide.
pub(super) const LATITUDES: RangeInclusive<f64> = -85.051_128_78..=85.051_128_78;
/// Of the usual geohashes, which `GEOHASH` shows.
const ALL_LATITUDES: RangeInclusive<f64> = -90.0..=90.0;

/// Bits for each of longitude and latitude.
const BITS: u32 = 26;

const EARTH_RADIUS_METERS: f64 = 6_372_797.560_856;

/// A point, in degrees.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Point {
    pub(super) longitude: f64,
    pub(super) latitude: f64,
}

impl Point {
    pub(super) fn to_hash(self) -> u64 {
        self.hash_within(&LATITUDES)
    }

    /// The middle of the cell that a hash stands for.
    pub(super) fn from_hash(hash: u64) -> Self {
        Self {
            longitude: middle(gather(hash >> 1), &LONGITUDES),
            latitude: middle(gather(hash), &LATITUDES),
        }
    }

    /// The usual geohash, in 11 letters. 52 bits make 10 of them, and the last one is always 0, as in Redis.
    pub(super) fn to_text(self) -> String {
        const LETTERS: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        let hash = self.hash_within(&ALL_LATITUDES);
        let letter = |position: u32| LETTERS[(hash >> (2 * BITS - 5 * position) & 31) as usize];
        let mut text: String = (1..=10)
            .map(|position| char::from(letter(position)))
            .collect();
        text.push('0');
        text
    }

    fn hash_within(self, latitudes: &RangeInclusive<f64>) -> u64 {
        spread(cell(self.latitude, latitudes, BITS))
            | spread(cell(self.longitude, &LONGITUDES, BITS)) << 1
    }

    /// The distance in meters, by the haversine formula.
    pub(super) fn distance(self, other: Self) -> f64 {
        let half_sine = |one: f64, other: f64| ((other - one).to_radians() / 2.0).sin();
        let u = half_sine(self.latitude, other.latitude);
        let v = half_sine(self.longitude, other.longitude);
        let cosines = self.latitude.to_radians().cos() * other.latitude.to_radians().cos();
        2.0 * EARTH_RADIUS_METERS * (u * u + cosines * v * v).sqrt().asin()
    }
}

/// What `GEOSEARCH` looks for around a point, in meters.
#[derive(Clone, Copy)]
pub(super) enum Shape {
    Circle { radius: f64 },
    Box { width: f64, height: f64 },
}

impl Shape {
    /// The distance of a point from the center, if the shape has the point.
    pub(super) fn distance(self, center: Point, point: Point) -> Option<f64> {
        let distance = center.distance(point);
        let is_inside = match self {
            Self::Circle { radius } => distance <= radius,
            Self::Box { width, height } => {
                let beside = Point {
                    longitude: center.longitude,
                    ..point
                };
                beside.distance(center) <= height / 2.0 && beside.distance(point) <= width / 2.0
            }
        };
        is_inside.then_some(distance)
    }

    /// Ranges of hashes, from the first to before the last, that together have all points of the shape. They are few,
    /// and have about as many points outside of it.
    pub(super) fn cover(self, center: Point) -> Vec<(u64, u64)> {
        let (width, height) = match self {
            Self::Circle { radius } => (radius, radius),
            Self::Box { width, height } => (width / 2.0, height / 2.0),
        };
        // A little more than the shape, because computing with doubles is not exact.
        let degrees = |meters: f64| 1.000_001 * meters / EARTH_RADIUS_METERS * 180.0 / PI + 1e-9;
        let high = degrees(height);
        // The circles of latitude are shortest at the end that is nearest to a pole.
        let shortest = (center.latitude.abs() + high).min(90.0).to_radians().cos();
        let wide = (degrees(width) / shortest).min(360.0);
        // Half a circle around the pole is shorter than along the circle of latitude.
        let wide = if wide > 60.0 { 360.0 } else { 1.2 * wide };
        let mut bits = BITS;
        while bits > 0
            && (wide > 360.0 / f64::from(1 << bits) || high > 170.0 / f64::from(1 << bits))
        {
            bits -= 1;
        }
        let rows = cells(
            center.latitude - high,
            center.latitude + high,
            &LATITUDES,
            bits,
        );
        let mut columns = cells(
            center.longitude - wide,
            center.longitude + wide,
            &LONGITUDES,
            bits,
        );
        // What goes over the date line continues at the other end.
        for turned in [center.longitude - 360.0, center.longitude + 360.0] {
            if turned + wide >= -180.0 && turned - wide <= 180.0 {
                columns.extend(cells(turned - wide, turned + wide, &LONGITUDES, bits));
            }
        }
        columns.sort_unstable();
        columns.dedup();
        let mut ranges = Vec::with_capacity(rows.len() * columns.len());
        for row in rows {
            for column in &columns {
                let hash = spread(row) | spread(*column) << 1;
                let shift = 2 * (BITS - bits);
                ranges.push((hash << shift, (hash + 1) << shift));
            }
        }
        ranges.sort_unstable();
        ranges
    }
}

/// The number of the cell that has a coordinate, if a range is divided into 2 to the power of `bits` cells.
fn cell(degrees: f64, range: &RangeInclusive<f64>, bits: u32) -> u64 {
    let share = (degrees - range.start()) / (range.end() - range.start());
    (share * f64::from(1 << bits)) as u64
}

/// The cells between two coordinates.
fn cells(from: f64, to: f64, range: &RangeInclusive<f64>, bits: u32) -> Vec<u64> {
    let last = (1 << bits) - 1;
    let cell = |degrees: f64| cell(degrees.clamp(*range.start(), *range.end()), range, bits);
    // A point on the edge is in a cell of its own behind the last one.
    (cell(from).min(last)..=cell(to)).collect()
}

/// The middle of a cell of the smallest size.
fn middle(cell: u64, range: &RangeInclusive<f64>) -> f64 {
    let size = range.end() - range.start();
    let edge = |cell: u64| range.start() + cell as f64 / f64::from(1 << BITS) * size;
    f64::midpoint(edge(cell), edge(cell + 1)).clamp(*range.start(), *range.end())
}

/// Puts a 0 before each bit.
fn spread(bits: u64) -> u64 {
    (0..32).fold(0, |spread, bit| spread | (bits >> bit & 1) << (2 * bit))
}

/// Takes every second bit, from the last on.
fn gather(bits: u64) -> u64 {
    (0..32).fold(0, |gathered, bit| gathered | (bits >> (2 * bit) & 1) << bit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_those_of_redis() {
        let palermo = Point {
            longitude: 13.361_389,
            latitude: 38.115_556,
        };
        assert_eq!(palermo.to_hash(), 3_479_099_956_230_698);
        assert_eq!(palermo.to_text(), "sqc8b49rny0");
        assert!(Point::from_hash(palermo.to_hash()).distance(palermo) < 1.0);
    }
}
