//! A team with numbered conversions. Each multiplies the values of a table by a prime of its own.

use std::collections::BTreeSet;

use books::{Conversion, PRIMES, Version, member, table};
use hostd_protocol::cluster_version::VERSION_STEPS;
use hostd_schema::Severity;
use serde_json::{Value, json};

use super::Books;
use super::team::Dice;

const TABLES: [char; 3] = ['a', 'b', 'c'];

fn first() -> Version {
    Version {
        number: 1,
        tables: ["a", "b", "c", "l"]
            .map(|it| table(it, &[member("v", "i64")]))
            .into(),
        ..Version::default()
    }
}

fn row(value: i64) -> Value {
    json!({"id": 1, "v": value.to_string()})
}

fn filled(cluster_version: u32) -> Books {
    let mut books = Books::at(&first(), cluster_version);
    for table in TABLES {
        books.put(&table.to_string(), [row(1)]);
    }
    books
}

fn scale(table: char, factor: i64, from: &[u32]) -> Conversion {
    Conversion {
        from: from.into(),
        tables: [table; 2],
        factor,
    }
}

fn version(number: u32, state: u32, migrates: &[u32], conversions: &[Conversion]) -> Version {
    Version {
        number,
        raised: state - 1,
        migrates: migrates.into(),
        conversions: conversions.into(),
        ..first()
    }
}

fn values(books: &Books) -> [i64; 3] {
    let value = |table: char| {
        books
            .rows(&table.to_string())
            .first()
            .map_or(0, |it| it["v"].as_str().unwrap().parse().unwrap())
    };
    TABLES.map(value)
}

/// A version, and the factors that its code expects in each table.
#[derive(Clone)]
struct Commit {
    version: Version,
    factors: BTreeSet<(char, i64)>,
}

/// Deploys as hostctl does without flags. If the version takes over, the error says that the rows are wrong.
fn deploy(
    books: &mut Books,
    applied: &mut BTreeSet<(char, i64)>,
    commit: &Commit,
) -> Result<Option<String>, String> {
    let mut refusal = books.findings(&commit.version, Severity::Breaks);
    if refusal.is_empty() {
        refusal = books.deploy(&commit.version).err().unwrap_or_default();
    }
    if refusal.is_empty() {
        applied.extend(&commit.factors);
    }
    let product = |table| {
        applied
            .iter()
            .filter(|it| it.0 == table)
            .map(|it| it.1)
            .product::<i64>()
    };
    if values(books) != TABLES.map(product) {
        return Err(format!(
            "{:?} in place of {applied:?} after {:?}",
            values(books),
            commit.version.conversions
        ));
    }
    Ok(Some(refusal).filter(|it| !it.is_empty()))
}

/// What an author changes after a refusal. `None` if the advice is to deploy something else.
fn follow(
    refusal: &str,
    mut commit: Commit,
    present: u32,
    applied: &BTreeSet<(char, i64)>,
) -> Option<Commit> {
    let version = &mut commit.version;
    let has_run = |it: &Conversion| applied.contains(&(it.tables[0], it.factor));
    if refusal.contains("would run again") || refusal.contains("two branches") {
        version.conversions.retain(|it| !has_run(it));
        version
            .conversions
            .iter_mut()
            .for_each(|it| it.from = vec![present]);
        (version.raised, version.migrates) = (version.raised.max(present), vec![present]);
    } else if refusal.contains("convert them twice") {
        version.reads.push(present);
    } else {
        return None;
    }
    Some(commit)
}

/// Returns the number of deploys that took over, and of refusals whose advice was followed.
fn history(seed: u64, cluster_version: u32) -> Result<[usize; 2], String> {
    let (mut dice, mut counts) = (Dice::new(seed), [0, 0]);
    let mut sites = [(); 2].map(|()| (filled(cluster_version), BTreeSet::new()));
    let mut main = vec![Commit {
        version: first(),
        factors: BTreeSet::new(),
    }];
    let (mut primes, mut number) = (PRIMES.into_iter(), 1);
    for _ in 0..5 {
        let base = main.last().unwrap().clone();
        let state = base.version.raised + 1;
        // As the old advice said: raise both numbers, and add a conversion. Some authors tidy up, and some write `from`.
        let mut branches = [0, 1].map(|_| base.clone());
        let (style, first_table) = (dice.below(4), dice.below(3));
        for (offset, Commit { version, factors }) in branches.iter_mut().enumerate() {
            let (table, factor) = (TABLES[(first_table + offset) % 3], primes.next().unwrap());
            (version.raised, version.reads) = (state, Vec::new());
            if style == 0 {
                version.conversions.clear();
            }
            if style < 2 {
                version.migrates.clear();
            }
            version.migrates.push(state);
            version.conversions.push(scale(
                table,
                factor,
                &[state][..usize::from(style == 3 || dice.below(2) == 0)],
            ));
            factors.insert((table, factor));
        }
        let [one, other] = branches;
        let mut merged = one.clone();
        merged
            .version
            .conversions
            .extend(other.version.conversions.last().cloned());
        merged.factors.extend(&other.factors);
        let mut reverted = base.clone();
        reverted.version.reads = vec![state + 1];
        reverted.factors.clear();
        let deploys = match dice.below(4) {
            0 => vec![other, one, merged],
            1 => vec![one.clone(), reverted, one],
            _ => vec![one],
        };
        let lags = dice.below(2);
        for mut commit in deploys {
            for (books, applied) in &mut sites[..=lags] {
                // A revert that says `reads` is the author's word that the code fits this cluster's data.
                if commit.factors.is_empty() && books.info().state_version != state + 1 {
                    continue;
                }
                for _ in 0..3 {
                    number += 1;
                    commit.version.number = number;
                    let Some(refusal) = deploy(books, applied, &commit)? else {
                        counts[0] += 1;
                        break;
                    };
                    match follow(
                        &refusal,
                        commit.clone(),
                        books.info().state_version,
                        applied,
                    ) {
                        Some(next) if lags == 0 => (commit, counts[1]) = (next, counts[1] + 1),
                        _ => break,
                    }
                }
            }
            main.push(commit);
        }
        // The team goes on only from a commit that production has taken. Otherwise two conversions of one table could get one
        // number, or one that never ran could be tidied away, and no cluster can see either.
        let ((production, applied), last) = (&sites[0], main.last().unwrap());
        if production.info().state_version != last.version.raised + 1
            || !last.factors.is_subset(applied)
        {
            break;
        }
    }
    Ok(counts)
}

#[test]
fn each_conversion_of_a_team_runs_once_or_is_refused() {
    let seeds = std::env::var("HOSTD_TEAMS").map_or(12, |it| it.parse().unwrap());
    let counts = (0..seeds).map(|seed| {
        history(seed, VERSION_STEPS).unwrap_or_else(|wrong| panic!("seed {seed}: {wrong}"))
    });
    let [deploys, followed] = counts.fold([0, 0], |sum, it| [sum[0] + it[0], sum[1] + it[1]]);
    assert!(
        deploys > 20 && followed > 3,
        "{deploys} deploys, {followed} refusals followed"
    );
}

#[test]
fn the_same_team_corrupts_rows_in_cluster_version_15() {
    assert!((0..12).any(|seed| history(seed, VERSION_STEPS - 1).is_err()));
}

#[test]
fn each_mistake_is_refused_with_the_line_to_write() {
    let cents = |from| scale('a', 100, from);
    let second = version(2, 2, &[1], &[cents(&[])]);
    let reverted = Version {
        number: 3,
        reads: vec![2],
        ..first()
    };
    let both = [cents(&[1]), scale('b', 7, &[2])];
    let ledger = Conversion {
        tables: ['a', 'l'],
        ..cents(&[])
    };
    let of_map = |state| Version {
        others: vec![json!({"name": "map m", "from": []})],
        ..version(state, state, &[state - 1], &[])
    };
    let cases = [
        (
            vec![of_map(2)],
            of_map(3),
            "the map m has a conversion that may be the one from schema version 1",
        ),
        (
            vec![second.clone()],
            version(9, 3, &[2], &[cents(&[]), scale('b', 7, &[])]),
            "give it `from = 2`",
        ),
        (
            vec![second.clone()],
            version(9, 3, &[1, 2], &[cents(&[1, 2])]),
            "would run again",
        ),
        (
            vec![second.clone(), reverted],
            second.clone(),
            "add `reads = [1]`",
        ),
        (
            vec![second.clone()],
            version(9, 2, &[1], &[cents(&[]), scale('b', 7, &[])]),
            "state_version = 3, migrates = [2]",
        ),
        (
            vec![second.clone()],
            version(9, 2, &[1], &[scale('b', 7, &[])]),
            "would never run",
        ),
        (vec![second], first(), "give it the schema version 2"),
        (
            vec![],
            version(9, 3, &[1, 2], &both),
            "first deploy the commit with schema version 2",
        ),
        (
            vec![],
            version(9, 3, &[2], &both[1..]),
            "first deploy the commit with schema version 2",
        ),
        (
            vec![],
            Version {
                reads: vec![1],
                ..version(9, 3, &[2], &both[1..])
            },
            "would never run",
        ),
        (
            vec![],
            version(9, 2, &[1], &[ledger]),
            "table a would lose all rows to the table l",
        ),
    ];
    for (earlier, version, advice) in cases {
        let mut books = filled(VERSION_STEPS);
        for it in &earlier {
            books.deploy(it).unwrap();
        }
        let before = values(&books);
        let refusal = books.deploy(&version).expect_err(advice);
        assert!(refusal.contains(advice), "{refusal}");
        assert_eq!(values(&books), before);
    }
}

#[test]
fn right_histories_keep_working() {
    let second = version(2, 2, &[1], &[scale('a', 2, &[])]);
    let direct = [scale('a', 2, &[1]), scale('b', 3, &[1, 2])];
    let histories = [
        (
            vec![second.clone(), version(3, 3, &[2], &[scale('b', 3, &[])])],
            [2, 3, 1],
        ),
        (
            vec![second.clone(), version(3, 3, &[2], &[scale('a', 3, &[2])])],
            [6, 1, 1],
        ),
        (
            vec![second.clone(), version(3, 3, &[1, 2], &direct)],
            [2, 3, 1],
        ),
        (vec![version(3, 3, &[1, 2], &direct)], [2, 3, 1]),
        // The conversion goes, and comes back with a rebuilt version.
        (
            vec![
                second.clone(),
                version(3, 2, &[], &[]),
                Version {
                    number: 4,
                    ..second.clone()
                },
            ],
            [2, 1, 1],
        ),
        // A later version learns to convert an older one for another cluster.
        (
            vec![
                second.clone(),
                version(3, 3, &[2], &[scale('b', 3, &[2])]),
                version(4, 3, &[1, 2], &direct),
            ],
            [2, 3, 1],
        ),
        // A conversion leads back, so the first one runs again.
        (
            vec![
                second.clone(),
                version(3, 1, &[2], &[scale('a', 1, &[])]),
                second,
            ],
            [4, 1, 1],
        ),
    ];
    for (versions, expected) in histories {
        let mut books = filled(VERSION_STEPS);
        for version in &versions {
            assert_eq!(books.findings(version, Severity::Breaks), "");
            books.deploy(version).unwrap();
        }
        assert_eq!(values(&books), expected);
    }
}
