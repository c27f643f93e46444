//! What a new plugin has in place of the example, if it begins with the tables of a database.

use hostd_codegen::Declarations;
use hostd_plugin_build::Language;
use hostd_schema::Schema;

macro_rules! template {
    ($name:literal) => {
        include_str!(concat!("../../../../hostctl/templates/tables/", $name))
    };
}

const EXAMPLES_SUMMARY: &str = "Counts visits to pages";
const SUMMARY: &str = "The tables of a database";

/// The tables that a plugin begins with.
pub struct Tables<'a> {
    /// It has at least one table.
    pub schema: &'a Schema,
    /// What differs from their database, for the README.
    pub gaps: &'a [String],
}

impl Tables<'_> {
    /// Changes the example's files. `fill` puts the plugin's name into a template.
    pub(super) fn replace_example(
        &self,
        files: &mut Vec<(&'static str, String)>,
        language: Language,
        fill: impl Fn(&str) -> String,
    ) {
        let (declared, file, commands) = match language {
            Language::Rust => (
                Declarations::rust(self.schema),
                "src/tables.rs",
                template!("lib.rs.in"),
            ),
            Language::Go => (
                Declarations::go(self.schema),
                "tables.go",
                template!("main.go.in"),
            ),
            Language::TypeScript => (
                Declarations::typescript(self.schema),
                "src/tables.ts",
                template!("plugin.ts.in"),
            ),
        };
        let each = |before: &str, items: &[String], after: &str| -> String {
            items.iter().flat_map(|it| [before, it, after]).collect()
        };
        let fill = |template| {
            fill(template)
                .replace("@SUMMARY@", SUMMARY)
                .replace("@TABLES_FILE@", file)
                .replace("@TABLES@", &each("    tables::", &declared.rows, ",\n"))
                .replace("@TABLE_NAME@", &self.schema.tables[0].name)
                .replace("@TABLE@", &declared.tables[0])
                .replace("@ROW@", &declared.rows[0])
                .replace("@GAPS@\n", &each("- ", self.gaps, "\n"))
        };
        let is_used = |line: &&str| {
            (declared.has_uuids && line.contains("/uuid "))
                || (declared.has_decimals && line.contains("/decimal "))
        };
        let go_sum: String = template!("go.sum.in")
            .split_inclusive('\n')
            .filter(is_used)
            .collect();
        files.retain(|(path, _)| !path.starts_with("tests/scripts"));
        for (path, text) in &mut *files {
            *text = text.replace(EXAMPLES_SUMMARY, SUMMARY);
            match *path {
                "src/lib.rs" | "main.go" | "src/plugin.ts" => *text = fill(commands),
                "README.md" => *text = fill(template!("README.md.in")),
                "app.toml" => *text = fill(template!("app.toml.in")),
                "Cargo.toml" if declared.has_uuids => {
                    *text = text.replace(" }\n", ", features = [\"uuid\"] }\n");
                }
                "package.json" if declared.has_decimals => {
                    let between = "\n  },\n  \"devDependencies\": {\n";
                    *text = text.replace(between, &format!(",\n    \"big.js\": \"7.0.1\"{between}    \"@types/big.js\": \"7.0.0\",\n"));
                }
                "go.mod" => {
                    let modules = go_sum.lines().filter_map(|it| it.split_once("/go.mod"));
                    text.extend(modules.flat_map(|(module, _)| ["\nrequire ", module, "\n"]));
                }
                _ => {}
            }
        }
        if language == Language::Go && !go_sum.is_empty() {
            files.push(("go.sum", go_sum));
        }
        files.insert(1, (file, declared.source));
        files.push((
            "tests/scripts/tables_begin_empty.script",
            template!("tables_begin_empty.script").into(),
        ));
        files.push((
            "tests/scripts/visitors_see_nothing.script",
            fill(template!("visitors_see_nothing.script.in")),
        ));
    }
}
