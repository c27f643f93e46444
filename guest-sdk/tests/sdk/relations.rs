//! References, totals, defaults and ordered enums: in the schema, and where the SDK reads and writes them.

use hostd_sdk::bindings::Guest;
use hostd_sdk::prelude::*;
use hostd_sdk::{Decimal, Value, decimal};
use serde_json::json;

#[derive(Debug, PartialEq, Record)]
#[ordered]
enum Grade {
    Junior,
    #[rename("A-1")]
    Chief,
}

#[derive(Debug, PartialEq, Record)]
struct Hours(u32);

#[derive(Debug, PartialEq, Record)]
#[index(by_team = (site, team), by_grade = grade, by_name = name)]
#[totals(by_team, depth = 1, sums = (pay, hours))]
#[totals(by_grade)]
#[references(Team, fields = (site, team), on_delete = absent)]
struct Person {
    #[key]
    id: u64,
    #[references(Self, on_delete = cascade)]
    mentor: Option<u64>,
    #[default_value(0)]
    site: u8,
    #[rename("Team Name")]
    team: Option<String>,
    #[default_value("?")]
    name: String,
    #[default_value(Grade::Chief)]
    grade: Grade,
    #[default_value(decimal!(5))]
    pay: Decimal<2>,
    hours: Option<Hours>,
}

#[derive(Record)]
#[table(name = "teams")]
struct Team {
    #[key]
    site: u8,
    #[key]
    name: String,
    #[references(Person)]
    leader: u64,
}

struct Staff;

#[plugin(name = "staff", tables = [Person, Team], settings = [bonus: Decimal<1> = decimal!(-0.1)])]
impl Staff {
    /// Sums the hours at a site.
    #[read]
    fn hours(view: &View, site: u8) -> Result<Hours> {
        let people = view.table::<Person>().index(Person::BY_TEAM).eq(site);
        people.sum_of(|person| person.hours)
    }
}

#[test]
fn the_schema_has_all_declarations() {
    let schema: serde_json::Value = serde_json::from_str(&<Staff as Guest>::schema()).unwrap();
    let expected = json!({
        "/tables/0/references": [
            {"fields": ["mentor"], "table": "person", "on_delete": "cascade"},
            {"fields": ["site", "Team Name"], "table": "teams", "on_delete": "absent"},
        ],
        "/tables/1/references": [{"fields": ["leader"], "table": "person", "on_delete": "refuse"}],
        "/tables/0/indexes/0/totals": {"depth": 1, "sums": ["pay", "hours"]},
        "/tables/0/indexes/1/totals": {"sums": []},
        "/tables/0/indexes/2": {"name": "by_name", "fields": ["name"]},
        "/types/Grade/enum": [{"name": "junior", "rank": 0}, {"name": "A-1", "rank": 1}],
        "/types/Person/record/2": {"name": "site", "type": "u8", "default": ""},
        "/types/Person/record/6": {"name": "pay", "type": {"decimal": 2}, "default": "f401"},
        "/settings/0/default": "ff",
    });
    for (pointer, part) in expected.as_object().unwrap() {
        assert_eq!(schema.pointer(pointer), Some(part), "{pointer}");
    }
}

#[test]
fn only_a_missing_field_has_its_default() {
    #[derive(Record)]
    struct Old {
        id: u64,
    }

    let mut person = Person::decode(&Old { id: 7 }.to_bytes()).unwrap();
    assert_eq!(
        (&*person.name, &person.grade, person.pay.units()),
        ("?", &Grade::Chief, 500)
    );
    let reply = Reply::Map(vec![(Reply::Text("id".into()), Reply::Integer(7))]);
    assert_eq!(Person::from_reply(reply).unwrap(), person);

    (person.name, person.pay) = (String::new(), Decimal::ZERO);
    assert_eq!(Person::decode(&person.to_bytes()), Some(person));
}
