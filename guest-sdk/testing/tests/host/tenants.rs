//! The fuzzer's two tenants, and its findings of ownership checks.

use std::fs;

use hostd_testing::fuzz::{Options, Report, fuzz};
use hostd_testing::run_script;
use tempfile::TempDir;

use super::fixture;

/// The lines that make the users, and those that switch to the chair and to the member.
type Users = [&'static str; 3];
const SUBJECTS: Users = ["", "end-user ada email=ada@example.com", "end-user bob"];
const LOGINS: Users = [
    "caller default\n> sign-up ada\n> sign-up bob",
    "login 1",
    "login 2",
];

/// A plugin's directory with one script, in which nobody does anything wrong.
struct Place(TempDir);

impl Place {
    fn new(mistake: &str, [start, chair, member]: Users, rules: Option<&str>) -> Self {
        let place = Self(tempfile::tempdir().unwrap());
        fs::create_dir_all(place.0.path().join("tests/scripts")).unwrap();
        if let Some(rules) = rules {
            let app = format!("name = 'clubs'\nrules = [{rules}]\n[plugins.clubs]\npath = '.'\n");
            fs::write(place.0.path().join("app.toml"), app).unwrap();
        }
        let mut text = String::new();
        // Adds lines, and returns the last number that they print.
        let mut add = |lines: &str| {
            text = place.run(&format!("{text}\n{lines}\n---\n")).unwrap();
            let mut numbers = text.rsplit(|c: char| !c.is_ascii_digit());
            numbers.find(|it| !it.is_empty()).unwrap().to_owned()
        };
        let club = add(&format!(
            "settings mistake='{mistake}'\n{start}\n{chair}\n> found chess"
        ));
        let token = add(&format!("> invite {club}"));
        let first = add(&format!(
            r#"http POST /clubs/{club}/notes '{{"text": "Opening"}}'"#
        ));
        add(&format!(
            "http POST /clubs/{club}/notes '{{\"text\": \"Reply\", \"answers\": {first}}}'\n> set-motto {club} Think\n\
            {member}\n> join {token}\n{chair}\n> post {club} '{{\"text\": \"Welcome\"}}'\nhttp GET /clubs/{club}/notes/{first}\n\
            {member}\n> leave {club}"
        ));
        assert!(!text.contains("(error)"), "{text}");
        place.run(&text).unwrap();
        place
    }

    /// Makes this the script, and returns it with its outcomes.
    fn run(&self, text: &str) -> std::io::Result<String> {
        let file = self.0.path().join("tests/scripts/club.script");
        fs::write(&file, text).unwrap();
        run_script(&fixture("clubs"), file).map(|it| it.now)
    }

    fn fuzz(&self, seed: u64, steps: u64) -> Report {
        let mut options = Options::default();
        (options.directory, options.seed) = (self.0.path().into(), seed);
        fuzz(&fixture("clubs"), &options, &mut |it| it.steps < steps).unwrap()
    }
}

fn finds_each_forgotten_check(users: Users, seed: u64) {
    for (mistake, name, calls_max) in [
        ("stranger", "show_shows_notes", 3),
        ("visitor", "show_shows_notes", 3),
        ("other-club", "show_shows_notes", 4),
        ("member", "post_inserts_notes", 4),
        ("former-member", "show_shows_notes", 6),
        ("unscripted", "blank_changes_notes", 4),
        ("reference", "answers_stay_inside", 4),
    ] {
        let place = Place::new(mistake, users, None);
        let report = place.fuzz(seed, 300);
        let finding = report.finding.expect(mistake);
        let is_call = |line: &&String| line.starts_with(['>', 'h']) && !line.contains("sign-up");
        let sign_ups = finding.lines.iter().filter(|it| it.contains("sign-up"));
        assert!(
            finding.name == name && finding.is_reproduced,
            "{finding:#?}"
        );
        assert!(
            finding.lines.iter().filter(is_call).count() <= calls_max && sign_ups.count() <= 2,
            "{finding:#?}"
        );
        assert!(
            report.progress.steps < 300,
            "{mistake}: {:?}",
            report.progress
        );
        let error = place.run(&finding.script).unwrap_err().to_string();
        assert!(error.contains(&finding.message), "{error}");
    }
}

#[test]
fn a_forgotten_check_is_found_early_with_subjects() {
    finds_each_forgotten_check(SUBJECTS, 1);
}

#[test]
fn a_forgotten_check_is_found_early_with_logins() {
    finds_each_forgotten_check(LOGINS, 2);
}

#[test]
fn a_correct_plugin_has_no_finding_and_the_second_tenant_does_all_that_the_first_does() {
    for users in [SUBJECTS, LOGINS] {
        let report = Place::new("", users, None).fuzz(1, 600);
        assert_eq!(report.finding, None);
        let copied = &report.access.copied;
        assert!(
            copied["join"] && copied.values().all(|it| *it),
            "{copied:?}"
        );
        assert!(!report.access.foreign_rows.contains_key("set-motto"));
    }
}

#[test]
fn a_call_that_the_rules_refuse_is_no_finding() {
    let rules = "'jwt:* call clubs.*'";
    let report = Place::new("visitor", SUBJECTS, Some(rules)).fuzz(1, 300);
    assert_eq!(report.finding, None);
    let rules = format!("{rules}, 'default call clubs.show'");
    let report = Place::new("visitor", SUBJECTS, Some(&rules)).fuzz(1, 300);
    assert!(
        report
            .finding
            .unwrap()
            .lines
            .contains(&"caller default".into())
    );
}

#[test]
fn a_change_of_the_row_of_another_user_is_listed_if_its_table_has_no_check() {
    let report = Place::new("any-motto", LOGINS, None).fuzz(1, 200);
    assert_eq!(report.finding, None);
    let rows = &report.access.foreign_rows["set-motto"];
    assert!(rows.changed.contains("clubs") && rows.crosses_tenants);
    for users in [SUBJECTS, LOGINS] {
        let report = Place::new("member-motto", users, None).fuzz(1, 300);
        assert!(!report.access.foreign_rows["set-motto"].crosses_tenants);
    }
}

#[test]
fn a_breach_that_a_script_accepts_is_counted() {
    let place = Place::new("stranger", SUBJECTS, None);
    let lines = place.fuzz(1, 300).finding.unwrap().lines.join("\n");
    let accepted = place.run(&format!("{lines}\nbreaches\n---\n")).unwrap();
    place.run(&accepted).unwrap();
    let report = place.fuzz(1, 300);
    assert_eq!(report.finding, None);
    assert!(report.access.accepted_breaches["show shows notes"] > 1);
}
