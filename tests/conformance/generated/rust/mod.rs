//! Calls the plugin zoo through a generated client.

mod awkward_client;
mod zoo_client;

use std::time::{Duration, SystemTime};

use anyhow::Result;
use awkward_client::{AwkwardClient, EchoOriginOrigin, EchoOriginReply, FindReply};
use hostd_client::typed::time::format_description::well_known::Rfc3339;
use hostd_client::typed::time::{Date, OffsetDateTime};
use hostd_client::typed::{Decimal, RowEvent, Uuid};
use hostd_client::{CallOptions, Client, Start};
use zoo_client::{
    Animal, AnimalsKey, DescribeOptions, Diet, Error, Keeper, Origin, OriginBredValue, Pedigree,
    Sample, Ticket, Visit, WatchedAnimal, WatchedKeeper, ZooClient,
};

pub(crate) async fn run(client: &Client) -> Result<()> {
    let zoo = ZooClient::new(client);
    values(&zoo).await?;
    dates(&zoo).await?;
    decimals_and_uuids(&zoo).await?;
    arguments(&zoo).await?;
    writes(&zoo).await?;
    live(&zoo).await?;
    let at_zoo = CallOptions {
        plugin: Some("zoo".into()),
        ..CallOptions::default()
    };
    older_client(&AwkwardClient::new(client).with(at_zoo)).await
}

async fn values(zoo: &ZooClient) -> Result<()> {
    let pedigree = |name: &str, mother| Pedigree {
        name: name.into(),
        mother,
        young: Vec::new(),
    };
    let bred = OriginBredValue {
        mother: 1,
        father: None,
    };
    let sample = Sample {
        tame: true,
        small: i8::MIN,
        least: i64::MIN,
        most: u64::MAX,
        ratio: 0.1,
        limits: vec![f64::NEG_INFINITY, 0.1, 1e300],
        class: "größe".into(),
        bytes: vec![0, 255],
        digest: [1, 2, 3, 255],
        born_at: SystemTime::UNIX_EPOCH + Duration::new(1_700_000_000, 123_456_789),
        nap: Duration::new(5400, 1),
        absent: None,
        gaps: vec![None, Some(String::new())],
        pair: ("a".into(), -1),
        by_name: [("__proto__".into(), 1)].into(),
        by_id: [(u64::MAX, Diet::RawMeat)].into(),
        by_diet: [(Diet::Plants, false)].into(),
        by_bytes: vec![(vec![255], 7)],
        origins: vec![Origin::Wild, Origin::Zoo(String::new()), Origin::Bred(bred)],
        pedigree: pedigree("cub", Some(Box::new(pedigree("mother", None)))),
    };
    assert_eq!(zoo.echo(&sample).await?, sample);
    for origin in &sample.origins {
        assert_eq!(zoo.echo_origin(origin).await?, *origin);
    }

    let (nap, diet) = (sample.nap, Diet::RawMeat);
    let echo = |at| zoo.echo_scalars(u64::MAX, f64::INFINITY, true, [0, 255], at, nap, diet);
    let numbers = (u64::MAX, f64::INFINITY, true);
    assert_eq!(
        echo(sample.born_at).await?,
        (numbers, sample.bytes, (sample.born_at, nap), diet)
    );
    let too_early = echo(SystemTime::UNIX_EPOCH - nap).await;
    assert!(matches!(too_early, Err(Error::Call(error)) if error.code() == "invalid_argument"));
    Ok(())
}

async fn dates(zoo: &ZooClient) -> Result<()> {
    let booked = SystemTime::UNIX_EPOCH + Duration::new(1_700_000_000, 3316);
    let mut events = zoo.watch_visits(Start::Now);
    assert_eq!(events.next().await?, RowEvent::Begin);
    for text in [
        "0001-01-01T00:00:00Z",
        "1965-03-14T23:59:59.000000001+02:00",
        "9999-12-31T23:59:59.999999999Z",
    ] {
        let at = OffsetDateTime::parse(text, &Rfc3339)?;
        let visit = Visit {
            day: at.date(),
            at,
            booked,
            stay: Duration::from_nanos(1),
            earlier: vec![(at.date(), at)],
        };
        zoo.book(&visit).await?;
        let RowEvent::Put { key, row, .. } = events.next().await? else {
            panic!("the watch has missed the visit");
        };
        assert_eq!(row, visit);
        assert_eq!(zoo.visit(key.day, key.at, key.booked).await?, Some(visit));
    }
    let (valid, too_early) = (
        OffsetDateTime::UNIX_EPOCH,
        Date::MIN.midnight().assume_utc(),
    );
    for (day, at) in [(too_early.date(), valid), (valid.date(), too_early)] {
        let refused = zoo.visit(day, at, booked).await;
        assert!(matches!(refused, Err(Error::Call(error)) if error.code() == "invalid_argument"));
    }
    Ok(())
}

async fn decimals_and_uuids(zoo: &ZooClient) -> Result<()> {
    let (id, nines) = (Uuid::from_u128(0xab << 120), 10i128.pow(28) - 1);
    let mut events = zoo.watch_tickets(Start::Now);
    assert_eq!(events.next().await?, RowEvent::Begin);
    for (units, scale) in [(-nines, 2), (0, 0), (123, 1), (4500, 3), (nines, 2)] {
        let ticket = Ticket {
            id,
            price: Decimal::from_i128_with_scale(units, scale),
            rates: vec![(Uuid::max(), Decimal::from_i128_with_scale(units, 28))],
        };
        zoo.sell(&ticket).await?;
        let RowEvent::Put { key, row, .. } = events.next().await? else {
            panic!("the watch has missed the ticket");
        };
        assert_eq!(row, ticket);
        assert_eq!(zoo.ticket(key.id, key.price).await?, Some(ticket));
    }
    for price in [Decimal::new(1005, 3), Decimal::MAX] {
        let refused = zoo.ticket(id, price).await;
        assert!(matches!(refused, Err(Error::Call(error)) if error.code() == "invalid_argument"));
    }
    Ok(())
}

async fn arguments(zoo: &ZooClient) -> Result<()> {
    assert_eq!(
        zoo.describe("a", DescribeOptions::default()).await?,
        "[97] None None None false"
    );
    let options = DescribeOptions {
        first: None,
        second: Some("b".into()),
        time: Some(Duration::from_secs(1)),
        loud: true,
    };
    assert_eq!(
        zoo.describe([255], options).await?,
        r#"[255] None Some("b") Some(1s) true"#
    );
    assert_eq!(
        zoo.list(&["a", "b"], &[1, 2]).await?,
        [("a".into(), 1), ("b".into(), 2)]
    );
    Ok(())
}

async fn writes(zoo: &ZooClient) -> Result<()> {
    let (house, id, diet) = ("a/b", u64::MAX, Diet::Plants);
    let keeper = Keeper {
        name: "ada".into(),
        phone: "phone number".into(),
    };
    let animal = Animal {
        house: house.into(),
        id,
        diet,
        keeper,
        chip: "chip number".into(),
    };
    assert!(!format!("{animal:?}").contains("number"));
    let animal_key = AnimalsKey {
        house: house.into(),
        id,
    };
    let watched = WatchedAnimal {
        house: house.into(),
        id,
        diet,
        keeper: WatchedKeeper { name: "ada".into() },
    };

    let mut messages = zoo.watch_arrived(Start::Now);
    messages.begin().await?;
    assert_eq!(zoo.admit(&animal).await?, id);
    let message = messages.next().await?;
    assert_eq!(
        (&*message.topic, &message.payload),
        ("arrived/a/b", &watched)
    );
    assert_eq!(zoo.find(house, id).await?.as_ref(), Some(&animal));
    assert_eq!(zoo.find(house, 1).await?, None);

    let in_attic = Animal {
        house: "attic".into(),
        ..animal.clone()
    };
    assert_eq!(
        zoo.admit(&in_attic).await,
        Err(Error::NoRoom("the attic is full".into()))
    );
    assert!(matches!(zoo.admit(&animal).await, Err(Error::Duplicate(_))));

    let mut others = zoo.watch_animals(Start::Present).with_prefix("b");
    assert_eq!(others.next().await?, RowEvent::Begin);
    assert_eq!(others.next().await?, RowEvent::Synced);

    let mut events = zoo.watch_animals(Start::Present).with_prefix("a%2Fb/");
    assert_eq!(events.next().await?, RowEvent::Begin);
    assert!(
        matches!(events.next().await?, RowEvent::Present { key, row, .. } if key == animal_key && row == watched)
    );
    assert_eq!(events.next().await?, RowEvent::Synced);
    zoo.release(house, id).await?;
    assert!(matches!(events.next().await?, RowEvent::Delete { key, .. } if key == animal_key));
    zoo.admit(&animal).await?;
    assert!(
        matches!(events.next().await?, RowEvent::Put { key, row, .. } if key == animal_key && row == watched)
    );
    Ok(())
}

async fn live(zoo: &ZooClient) -> Result<()> {
    let (house, id) = ("a/b", u64::MAX);
    let mut found = zoo.live_find(house, id);
    let animal = found.next().await??.expect("it was admitted");
    zoo.release(house, id).await?;
    assert_eq!(found.next().await??, None);
    zoo.admit(&animal).await?;
    assert_eq!(found.next().await??, Some(animal));

    let (too_early, nap) = (
        SystemTime::UNIX_EPOCH - Duration::from_secs(1),
        Duration::ZERO,
    );
    let mut refused = zoo.live_echo_scalars(1, 1.0, true, [0], too_early, nap, Diet::Plants);
    let ended = refused.next().await;
    assert!(matches!(ended, Err(Error::Call(error)) if error.code() == "invalid_argument"));
    Ok(())
}

async fn older_client(older: &AwkwardClient) -> Result<()> {
    let id = u64::MAX;
    assert_eq!(
        older.find("a/b", id).await?,
        Some(FindReply { id, removed: None })
    );
    let origin = EchoOriginOrigin::Zoo("a".into());
    let reply = older.echo_origin(&origin).await?;
    assert_eq!(older.live_echo_origin(&origin).next().await??, reply);
    let EchoOriginReply::UnknownVariant(unknown) = reply.clone() else {
        panic!("{reply:?}");
    };
    assert_eq!(unknown.name(), "zoo");
    let sent_back = EchoOriginOrigin::UnknownVariant(unknown);
    assert_eq!(older.echo_origin(&sent_back).await?, reply);
    Ok(())
}
