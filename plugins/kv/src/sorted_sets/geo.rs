//! Commands for points on Earth. They are members of sorted sets, with geohashes as their scores.

use hostd_sdk::{Argument as _, prelude::*};

use super::geohash::{LATITUDES, LONGITUDES, Point, Shape};
use super::scores::{AddOptions, add};
use super::{find, in_order, replace, score};
use crate::errors;
use crate::store::{Elements, Entry, Span, sort_key};

pub(crate) struct Geo;

#[commands]
impl Geo {
    /// Adds places to a sorted set, each with its longitude, its latitude and its name.
    ///
    /// NX, XX and CH are as in ZADD, and come first. Other commands for sorted sets work with places, too.
    ///
    /// Same cost as ZADD.
    #[write(example = "geoadd towns 13.361389 38.115556 Palermo 15.087269 37.502669 Catania")]
    fn geoadd(ctx: &Context, key: Key, arguments: Vec<Vec<u8>>) -> Result<i64> {
        if arguments.len() < 3 {
            return Err(errors::wrong_arity("geoadd"));
        }
        let (options, rest) = AddOptions::split(arguments, &["NX", "XX", "CH"]);
        if rest.is_empty() || rest.len() % 3 != 0 || (options.only_new && options.only_existing) {
            return Err(errors::syntax());
        }
        let mut entries = Vec::with_capacity(rest.len() / 3);
        let mut rest = rest.into_iter();
        while let (Some(longitude), Some(latitude), Some(member)) =
            (rest.next(), rest.next(), rest.next())
        {
            let score = point(&longitude, &latitude)?.to_hash() as f64;
            entries.push(Entry { score, member });
        }
        let added = add(ctx, key, options, entries)?;
        Ok(added.new
            + if options.counts_changed {
                added.changed
            } else {
                0
            })
    }

    /// The longitudes and latitudes of places, with nil for those that are not there.
    ///
    /// Cost grows with the number of places given.
    #[read(
        example = "geopos towns Palermo Catania",
        schema = r#"{"redis_reply": "coordinates"}"#
    )]
    fn geopos(view: &View, key: Key, #[optional] members: Vec<Vec<u8>>) -> Result<Vec<Reply>> {
        let points = points(view, &key, &members)?.into_iter();
        Ok(points
            .map(|point| point.map_or(Reply::Nil, reply_point))
            .collect())
    }

    /// The distance between two places, or nil if one of them is not there.
    ///
    /// The unit is `m`, `km`, `ft` or `mi`; meters by default.
    ///
    /// The cost is small and does not depend on the number of places.
    #[read(example = "geodist towns Palermo Catania km")]
    fn geodist(
        view: &View,
        key: Key,
        one: Vec<u8>,
        other: Vec<u8>,
        unit: Option<Vec<u8>>,
    ) -> Result<Option<String>> {
        let unit = unit.map_or(Ok(1.0), |unit| meters_in(&unit))?;
        let points = points(view, &key, &[one, other])?;
        let [Some(one), Some(other)] = points[..] else {
            return Ok(None);
        };
        Ok(Some(distance_text(one.distance(other), unit)))
    }

    /// The geohashes of places, as text of 11 letters, with nil for those that are not there.
    ///
    /// Places whose geohashes begin with the same letters are near to each other.
    ///
    /// Cost grows with the number of places given.
    #[read(example = "geohash towns Palermo Catania")]
    fn geohash(
        view: &View,
        key: Key,
        #[optional] members: Vec<Vec<u8>>,
    ) -> Result<Vec<Option<String>>> {
        let points = points(view, &key, &members)?.into_iter();
        Ok(points.map(|point| point.map(Point::to_text)).collect())
    }

    /// The places in a circle or a rectangle.
    ///
    /// The center is FROMMEMBER with a place, or FROMLONLAT with longitude and latitude. The area is BYRADIUS with radius
    /// and unit, or BYBOX with width, height and unit. ASC and DESC sort by distance. COUNT selects the nearest places,
    /// and with ANY the first ones that are found. WITHDIST, WITHHASH and WITHCOORD add the distance, the score and the
    /// coordinates to each place.
    ///
    /// Cost grows with the number of places in and near the area.
    #[read(
        example = "geosearch towns FROMLONLAT 15 37 BYRADIUS 200 km ASC WITHDIST",
        example = "geosearch towns FROMMEMBER Catania BYBOX 400 400 km COUNT 3",
        schema = r#"{"redis_reply": "coordinates"}"#
    )]
    fn geosearch(view: &View, key: Key, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        let search = Search::parse("GEOSEARCH", arguments)?;
        if search.stores_distances {
            return Err(errors::syntax());
        }
        search.reply_all(view, &key)
    }

    /// Stores the places that GEOSEARCH finds in another key, and replies with how many there are.
    ///
    /// With STOREDIST their scores are the distances from the center, in the unit of the area.
    ///
    /// Same cost as GEOSEARCH.
    #[write(example = "geosearchstore near towns FROMLONLAT 15 37 BYRADIUS 200 km")]
    fn geosearchstore(
        ctx: &Context,
        destination: Key,
        source: Key,
        arguments: Vec<Vec<u8>>,
    ) -> Result<usize> {
        let search = Search::parse("GEOSEARCHSTORE", arguments)?;
        if search.has_details() {
            return Err(errors::no_details_when_stored("GEOSEARCHSTORE"));
        }
        search.store(ctx, &source, destination, "geosearchstore")
    }

    /// The places in a circle: GEOSEARCH with FROMLONLAT and BYRADIUS.
    ///
    /// After the key follow longitude, latitude, radius and unit, then options as in GEOSEARCH. `STORE key` and
    /// `STOREDIST key` store the places as GEOSEARCHSTORE does.
    ///
    /// Same cost as GEOSEARCH.
    #[write(
        example = "georadius towns 15 37 200 km ASC WITHDIST",
        schema = r#"{
            "options": {"from": 5, "values": {"STORE": 1, "STOREDIST": 1}},
            "keys": [{"at": 0}, {"keyword": ["STORE", "STOREDIST"]}],
            "redis_reply": "coordinates"
        }"#
    )]
    fn georadius(ctx: &Context, key: Vec<u8>, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        let (search, destination) = Search::parse_circle("georadius", 2, arguments)?;
        search.reply_or_store(ctx, &key, destination)
    }

    /// The places in a circle around a place: GEOSEARCH with FROMMEMBER and BYRADIUS.
    ///
    /// After the key follow the place, radius and unit. Otherwise as GEORADIUS.
    #[write(
        example = "georadiusbymember towns Catania 200 km",
        schema = r#"{
            "options": {"from": 4, "values": {"STORE": 1, "STOREDIST": 1}},
            "keys": [{"at": 0}, {"keyword": ["STORE", "STOREDIST"]}],
            "redis_reply": "coordinates"
        }"#
    )]
    fn georadiusbymember(ctx: &Context, key: Vec<u8>, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        let (search, destination) = Search::parse_circle("georadiusbymember", 1, arguments)?;
        search.reply_or_store(ctx, &key, destination)
    }

    /// As GEORADIUS without STORE and STOREDIST, so that it only reads.
    #[read(
        name = "georadius_ro",
        example = "georadius_ro towns 15 37 200 km",
        schema = r#"{"redis_reply": "coordinates"}"#
    )]
    fn georadius_ro(view: &View, key: Key, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        match Search::parse_circle("georadius_ro", 2, arguments)? {
            (search, None) => search.reply_all(view, &key),
            (_, Some(_)) => Err(errors::syntax()),
        }
    }

    /// As GEORADIUSBYMEMBER without STORE and STOREDIST, so that it only reads.
    #[read(
        name = "georadiusbymember_ro",
        example = "georadiusbymember_ro towns Catania 200 km",
        schema = r#"{"redis_reply": "coordinates"}"#
    )]
    fn georadiusbymember_ro(view: &View, key: Key, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        match Search::parse_circle("georadiusbymember_ro", 1, arguments)? {
            (search, None) => search.reply_all(view, &key),
            (_, Some(_)) => Err(errors::syntax()),
        }
    }
}

fn point(longitude: &[u8], latitude: &[u8]) -> Result<Point> {
    let parse = |text| score::parse(text).ok_or_else(errors::not_a_float);
    let (longitude, latitude) = (parse(longitude)?, parse(latitude)?);
    if !LONGITUDES.contains(&longitude) || !LATITUDES.contains(&latitude) {
        return Err(errors::invalid_coordinates(longitude, latitude));
    }
    Ok(Point {
        longitude,
        latitude,
    })
}

/// Where members are, `None` for those that are not there.
fn points(view: &View, key: &[u8], members: &[Vec<u8>]) -> Result<Vec<Option<Point>>> {
    let Some(set) = find(view, key)? else {
        return Ok(vec![None; members.len()]);
    };
    let point = |member: &Vec<u8>| Some(point_at(set.score(view, member)?));
    Ok(members.iter().map(point).collect())
}

fn point_at(score: f64) -> Point {
    Point::from_hash(score as u64)
}

fn reply_point(point: Point) -> Reply {
    let text = |degrees: f64| {
        let text = format!("{degrees:.17}");
        Reply::Text(score::without_zeros(&text).to_owned())
    };
    Reply::Array(vec![text(point.longitude), text(point.latitude)])
}

fn distance_text(meters: f64, unit: f64) -> String {
    format!("{:.4}", meters / unit)
}

fn meters_in(unit: &[u8]) -> Result<f64> {
    match unit.to_ascii_lowercase().as_slice() {
        b"m" => Ok(1.0),
        b"km" => Ok(1000.0),
        b"ft" => Ok(0.3048),
        b"mi" => Ok(1609.34),
        _ => Err(errors::unknown_unit()),
    }
}

enum Center {
    Member(Vec<u8>),
    Point(Point),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Nearest,
    Farthest,
}

/// What `GEOSEARCH` asks for.
struct Search {
    center: Center,
    shape: Shape,
    /// Meters in the unit of the area.
    unit: f64,
    order: Option<Order>,
    count: Option<usize>,
    any: bool,
    with_distance: bool,
    with_hash: bool,
    with_point: bool,
    stores_distances: bool,
}

/// A point in the area.
struct Found {
    entry: Entry,
    point: Point,
    distance: f64,
}

impl Search {
    fn parse(command: &str, arguments: Vec<Vec<u8>>) -> Result<Self> {
        if arguments.len() < 5 {
            return Err(errors::wrong_arity(&command.to_ascii_lowercase()));
        }
        let (mut center, mut area) = (None, None);
        let (mut order, mut count) = (None, None);
        let [
            mut any,
            mut with_distance,
            mut with_hash,
            mut with_point,
            mut stores_distances,
        ] = [false; 5];
        let mut arguments = arguments.into_iter();
        while let Some(option) = arguments.next() {
            let mut next = || arguments.next().ok_or_else(errors::syntax);
            match option.to_ascii_uppercase().as_slice() {
                b"WITHDIST" => with_distance = true,
                b"WITHHASH" => with_hash = true,
                b"WITHCOORD" => with_point = true,
                b"STOREDIST" => stores_distances = true,
                b"ANY" => any = true,
                b"ASC" => order = Some(Order::Nearest),
                b"DESC" => order = Some(Order::Farthest),
                b"COUNT" => {
                    let given = i64::parse(next()?).map_err(|_| errors::not_an_integer())?;
                    let given = (given > 0).then(|| usize::try_from(given).unwrap_or(usize::MAX));
                    count = Some(given.ok_or_else(errors::search_count_not_positive)?);
                }
                b"FROMMEMBER" if center.is_none() => center = Some(Center::Member(next()?)),
                b"FROMLONLAT" if center.is_none() => {
                    center = Some(Center::Point(point(&next()?, &next()?)?));
                }
                b"BYRADIUS" if area.is_none() => {
                    let radius = length(&next()?, "radius", "radius")?;
                    let unit = meters_in(&next()?)?;
                    let radius = radius * unit;
                    area = Some((Shape::Circle { radius }, unit));
                }
                b"BYBOX" if area.is_none() => {
                    let width = length(&next()?, "width", "height or width")?;
                    let height = length(&next()?, "height", "height or width")?;
                    let unit = meters_in(&next()?)?;
                    let (width, height) = (width * unit, height * unit);
                    area = Some((Shape::Box { width, height }, unit));
                }
                _ => return Err(errors::syntax()),
            }
        }
        let center = center.ok_or_else(|| errors::no_center(command))?;
        let (shape, unit) = area.ok_or_else(|| errors::no_area(command))?;
        if any && count.is_none() {
            return Err(errors::any_needs_count());
        }
        Ok(Self {
            center,
            shape,
            unit,
            order: order.or((count.is_some() && !any).then_some(Order::Nearest)),
            count,
            any,
            with_distance,
            with_hash,
            with_point,
            stores_distances,
        })
    }

    /// Reads the arguments of `GEORADIUS` and its relatives, whose center has one word or two. Also returns the key in
    /// which to store the points.
    fn parse_circle(
        command: &str,
        center_words: usize,
        mut arguments: Vec<Vec<u8>>,
    ) -> Result<(Self, Option<Key>)> {
        if arguments.len() < center_words + 2 {
            return Err(errors::wrong_arity(command));
        }
        let mut options = arguments.split_off(center_words + 2).into_iter();
        let center = if center_words == 1 {
            b"FROMMEMBER"
        } else {
            b"FROMLONLAT"
        };
        arguments.insert(center_words, b"BYRADIUS".to_vec());
        arguments.insert(0, center.to_vec());
        let (mut destination, mut stores_distances) = (None, false);
        while let Some(option) = options.next() {
            let is_distances = option.eq_ignore_ascii_case(b"STOREDIST");
            if is_distances || option.eq_ignore_ascii_case(b"STORE") {
                destination = Some(Key(options.next().ok_or_else(errors::syntax)?));
                stores_distances = is_distances;
            } else {
                arguments.push(option);
            }
        }
        let search = Self {
            stores_distances,
            ..Self::parse(command, arguments)?
        };
        Ok((search, destination))
    }

    fn has_details(&self) -> bool {
        self.with_distance || self.with_hash || self.with_point
    }

    fn reply_or_store(&self, ctx: &Context, key: &[u8], destination: Option<Key>) -> Result<Reply> {
        let Some(destination) = destination else {
            return self.reply_all(ctx, key);
        };
        if self.has_details() {
            return Err(errors::no_details_when_stored("STORE option in GEORADIUS"));
        }
        let count = self.store(ctx, key, destination, "georadiusstore")?;
        Ok(Reply::Integer(count as i64))
    }

    fn reply_all(&self, view: &View, key: &[u8]) -> Result<Reply> {
        let found = self.run(view, key)?.into_iter();
        Ok(Reply::Array(found.map(|found| self.reply(found)).collect()))
    }

    fn store(
        &self,
        ctx: &Context,
        source: &[u8],
        destination: Key,
        event: &'static str,
    ) -> Result<usize> {
        let mut members = Vec::new();
        for found in self.run(ctx, source)? {
            let score = if self.stores_distances {
                found.distance / self.unit
            } else {
                found.entry.score
            };
            members.push((found.entry.member, score));
        }
        members.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(replace(ctx, destination, &in_order(members), event))
    }

    fn run(&self, view: &View, key: &[u8]) -> Result<Vec<Found>> {
        let Some(set) = find(view, key)? else {
            return Ok(Vec::new());
        };
        let center = match &self.center {
            Center::Point(point) => *point,
            Center::Member(member) => {
                let score = set.score(view, member);
                point_at(score.ok_or_else(errors::no_such_geo_member)?)
            }
        };
        let mut found = self.within(view, &set, center);
        if let Some(order) = self.order {
            found.sort_by(|one, other| one.distance.total_cmp(&other.distance));
            if order == Order::Farthest {
                found.reverse();
            }
        }
        found.truncate(self.count.unwrap_or(usize::MAX));
        Ok(found)
    }

    /// The points in the area, in the order of their scores.
    fn within(&self, view: &View, set: &Elements, center: Point) -> Vec<Found> {
        let enough = self.count.filter(|_| self.any).unwrap_or(usize::MAX);
        let mut found = Vec::new();
        for (start, end) in self.shape.cover(center) {
            let span = Span {
                start: sort_key(start as f64, b""),
                end: sort_key(end as f64, b""),
            };
            // ANY ends with the first points that are found. So a cell is read in steps, each twice as long as the last.
            let (mut skipped, mut limit) = (0, enough as u64);
            while found.len() < enough {
                let entries = set.entries(view, &span, false, skipped, limit);
                let is_last = (entries.len() as u64) < limit;
                let entries = entries.into_iter();
                found.extend(entries.filter_map(|entry| self.locate(center, entry)));
                if is_last {
                    break;
                }
                (skipped, limit) = (skipped + limit, limit * 2);
            }
        }
        found.truncate(enough);
        found
    }

    /// A member with its point and its distance, if it is in the area.
    fn locate(&self, center: Point, entry: Entry) -> Option<Found> {
        let point = point_at(entry.score);
        let distance = self.shape.distance(center, point)?;
        Some(Found {
            entry,
            point,
            distance,
        })
    }

    fn reply(&self, found: Found) -> Reply {
        let member = Reply::Bytes(found.entry.member);
        let mut details = Vec::new();
        if self.with_distance {
            details.push(Reply::Text(distance_text(found.distance, self.unit)));
        }
        if self.with_hash {
            details.push(Reply::Integer(found.entry.score as i64));
        }
        if self.with_point {
            details.push(reply_point(found.point));
        }
        if details.is_empty() {
            return member;
        }
        details.insert(0, member);
        Reply::Array(details)
    }
}

/// A side or a radius. The names are for the error texts.
fn length(text: &[u8], name: &str, negative: &str) -> Result<f64> {
    let length = score::parse(text).ok_or_else(|| errors::not_numeric(name))?;
    if length < 0.0 {
        return Err(errors::is_negative(negative));
    }
    Ok(length)
}
