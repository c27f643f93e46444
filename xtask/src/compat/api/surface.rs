//! Everything in some crates that a caller's code can depend on, as a list of facts.
//!
//! A later version is compatible if it has all facts of the earlier one. What must not grow, such as the fields of a struct
//! that callers can construct, is one fact with the whole list.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use anyhow::{Context as _, Result, bail};
use serde_json::{Value, json};

use super::defaults::{self, Arities};
use super::signature;
use crate::compat::libraries::{list, text};

/// Traits that the compiler implements, and that no stable program can name.
const UNSTABLE_TRAITS: [&str; 4] = [
    "Freeze",
    "StructuralPartialEq",
    "TrivialClone",
    "UnsafeUnpin",
];

#[derive(Default)]
pub(super) struct Surface {
    /// By subject, such as `hostd::Config, all fields`.
    facts: BTreeMap<String, String>,
    /// The names of type aliases and of renaming imports, each with the name that it stands for.
    aliases: BTreeMap<String, String>,
    /// The crates whose exports are listed. Other subjects are types that these mention.
    crates: Vec<String>,
    /// The items that they re-export, as `CRATE::NAME`.
    re_exported: BTreeSet<String>,
    arities: Arities,
}

/// A fact that a later version lacks.
pub(super) struct Difference {
    pub(super) text: String,
    /// Whether it concerns an export, or a struct of the protocol that an export mentions.
    pub(super) is_promised: bool,
}

/// Returns rustdoc's JSON of a crate.
type Document<'a> = &'a dyn Fn(&str) -> Result<Value>;

impl Surface {
    /// `released` is the earlier version, if this is the later one.
    pub(super) fn of(
        crates: &[&str],
        released: Option<&Self>,
        document: Document<'_>,
    ) -> Result<Self> {
        let mut walk = Walk {
            released: released.map(|it| it.arities.clone()).unwrap_or_default(),
            document,
            libraries: BTreeMap::new(),
            surface: Self::default(),
            mentioned: Vec::new(),
        };
        for name in crates {
            let library = walk.library(name)?;
            walk.item(name, &Item::new(&library, &library["root"]))?;
            walk.surface.crates.push((*name).to_owned());
        }
        let mut seen = BTreeSet::new();
        for mentioned in std::mem::take(&mut walk.mentioned) {
            if let [library, .., name] = list(&mentioned.summary()["path"])
                && !crates.contains(&text(library))
                // Documenting a crate takes seconds.
                && released.is_none_or(|it| it.facts.keys().any(|it| it.starts_with(text(library))))
                && seen.insert(mentioned.summary()["path"].to_string())
                && let Some(item) = walk.definition(&mentioned)?
            {
                walk.item(&format!("{}::{}", text(library), text(name)), &item)?;
            }
        }
        Ok(walk.surface)
    }

    /// What [`Self::differences`] needs of an earlier version, with one fact on each line.
    pub(super) fn to_record(&self) -> Result<String> {
        let mut facts = self.facts.clone();
        facts.retain(|subject, _| self.is_promised(subject) == Some(true));
        let record = json!({"arities": self.arities, "crates": self.crates, "facts": facts});
        Ok(serde_json::to_string_pretty(&record)? + "\n")
    }

    pub(super) fn from_record(text: &str) -> Result<Self> {
        let mut record: Value = serde_json::from_str(text)?;
        Ok(Self {
            facts: serde_json::from_value(record["facts"].take())?,
            crates: serde_json::from_value(record["crates"].take())?,
            arities: serde_json::from_value(record["arities"].take())?,
            ..Self::default()
        })
    }

    /// `None` if the same fact is also listed under the path of a re-export.
    fn is_promised(&self, subject: &str) -> Option<bool> {
        let mut names = subject
            .split([':', '.', '<', ','])
            .filter(|name| !name.is_empty());
        let (library, name) = (names.next()?, names.next().unwrap_or_default());
        if self.crates.iter().any(|name| name == library) {
            return Some(true);
        }
        let owner = format!("{library}::{name}");
        let is_struct = self
            .facts
            .get(&owner)
            .is_some_and(|it| it.starts_with("struct"));
        (!self.re_exported.contains(&owner)).then_some(library == "hostd_protocol" && is_struct)
    }

    pub(super) fn len(&self) -> usize {
        self.facts.len()
    }

    pub(super) fn differences(&self, later: &Self) -> Vec<Difference> {
        // A type that was renamed keeps its released name as an alias.
        let renamed = |text: &str| -> String {
            let is_separator = |c: char| !c.is_alphanumeric() && c != '_';
            let words = text.split_inclusive(is_separator).flat_map(|piece| {
                let (word, rest) = piece.split_at(piece.find(is_separator).unwrap_or(piece.len()));
                [later.aliases.get(word).map_or(word, String::as_str), rest]
            });
            words.collect()
        };
        let mut differences = Vec::new();
        for (subject, was) in &self.facts {
            let (path, aspect) = subject.split_at(subject.find(',').unwrap_or(subject.len()));
            let now = later.facts.get(subject);
            let now = now.or_else(|| later.facts.get(&format!("{path}{}", renamed(aspect))));
            if now.is_some_and(|now| renamed(now) == renamed(was)) {
                continue;
            }
            let Some(is_promised) = self.is_promised(subject) else {
                continue;
            };
            let now = now.map_or("(missing)", String::as_str);
            differences.push(Difference {
                text: format!("{subject}\n    was: {was}\n    now: {now}"),
                is_promised,
            });
        }
        differences
    }
}

/// An item that a crate defines or refers to.
#[derive(Clone)]
struct Item {
    library: Rc<Value>,
    id: String,
}

impl Item {
    fn new(library: &Rc<Value>, id: &Value) -> Self {
        Self {
            library: Rc::clone(library),
            id: id.to_string(),
        }
    }

    /// Null if the item is private or another crate's.
    fn json(&self) -> &Value {
        &self.library["index"][&self.id]
    }

    /// Its kind, and the path of its definition.
    fn summary(&self) -> &Value {
        &self.library["paths"][&self.id]
    }

    fn name(&self) -> &str {
        text(&self.json()["name"])
    }

    fn is_exhaustive(&self) -> bool {
        !list(&self.json()["attrs"])
            .iter()
            .any(|attribute| attribute == "non_exhaustive")
    }

    fn children(&self, ids: &Value) -> Vec<Self> {
        let items = list(ids).iter().map(|id| Self::new(&self.library, id));
        items.filter(|item| item.json().is_object()).collect()
    }
}

fn names(items: &[Item]) -> String {
    let names: BTreeSet<_> = items.iter().map(Item::name).collect();
    Vec::from_iter(names).join(", ")
}

struct Walk<'a> {
    released: Arities,
    document: Document<'a>,
    libraries: BTreeMap<String, Rc<Value>>,
    surface: Surface,
    mentioned: Vec<Item>,
}

impl Walk<'_> {
    fn library(&mut self, name: &str) -> Result<Rc<Value>> {
        if !self.libraries.contains_key(name) {
            let mut library = (self.document)(name)?;
            let arities = defaults::apply(&mut library, &self.released);
            self.surface.arities.extend(arities);
            self.libraries.insert(name.into(), Rc::new(library));
        }
        Ok(Rc::clone(&self.libraries[name]))
    }

    /// The item in the crate that defines it. `None` if it is hidden, or that crate is not hostd's.
    fn definition(&mut self, item: &Item) -> Result<Option<Item>> {
        if item.json()["crate_id"] == 0 {
            return Ok(Some(item.clone()));
        }
        let wanted = item.summary();
        let name = text(&wanted["path"][0]);
        if !name.starts_with("hostd") {
            return Ok(None);
        }
        let library = self.library(name)?;
        let mut paths = library["paths"].as_object().into_iter().flatten();
        let found =
            paths.find(|(_, it)| it["path"] == wanted["path"] && it["kind"] == wanted["kind"]);
        let item = found.map(|(id, _)| Item {
            library: Rc::clone(&library),
            id: id.clone(),
        });
        Ok(item.filter(|item| item.json().is_object()))
    }

    fn fact(&mut self, subject: impl Into<String>, value: impl Into<String>) {
        self.surface.facts.insert(subject.into(), value.into());
    }

    fn render(&mut self, item: &Item, part: &Value) -> String {
        let mut ids = Vec::new();
        let text = signature::render(&item.library, part, &mut ids);
        self.mentioned
            .extend(ids.iter().map(|id| Item::new(&item.library, id)));
        text
    }

    /// Lists the facts of an item that callers name by `path`.
    fn item(&mut self, path: &str, item: &Item) -> Result<()> {
        let inner = item.json()["inner"]
            .as_object()
            .and_then(|inner| inner.iter().next());
        let (kind, inner) = inner.with_context(|| format!("rustdoc does not describe {path}"))?;
        match kind.as_str() {
            "module" => self.members(path, &item.children(&inner["items"]))?,
            "struct" | "enum" | "trait" | "variant" => {
                self.definition_of_type(path, item, kind, inner)?;
            }
            "function" => {
                let signature = self.render(item, inner);
                self.fact(format!("{path}()"), signature);
                if inner["header"]["is_const"] == true {
                    self.fact(format!("{path}(), const"), "yes");
                }
            }
            "type_alias" if inner["type"]["resolved_path"].get("args") == Some(&Value::Null) => {
                self.alias(
                    path,
                    &Item::new(&item.library, &inner["type"]["resolved_path"]["id"]),
                )?;
            }
            "type_alias" | "assoc_type" => {
                let definition = self.render(item, inner);
                self.fact(path, definition);
            }
            "constant" | "static" | "assoc_const" => {
                let of_type = self.render(item, &inner["type"]);
                self.fact(path, of_type);
            }
            "macro" | "proc_macro" => self.fact(format!("{path}!"), "macro"),
            _ => bail!("{path} is a {kind}; add that kind of item to {}", file!()),
        }
        Ok(())
    }

    fn members(&mut self, path: &str, members: &[Item]) -> Result<()> {
        for member in members {
            let import = &member.json()["inner"]["use"];
            let target = Item::new(&member.library, &import["id"]);
            if import.is_null() {
                self.item(&format!("{path}::{}", member.name()), member)?;
            } else if import["is_glob"] == false {
                self.alias(&format!("{path}::{}", text(&import["name"])), &target)?;
            } else if let Some(module) = self.definition(&target)? {
                self.item(path, &module)?;
            }
        }
        Ok(())
    }

    /// `path` is another name of `target`.
    fn alias(&mut self, path: &str, target: &Item) -> Result<()> {
        let Some(item) = self.definition(target)? else {
            let summary = target.summary();
            if let Some(name) = list(&summary["path"]).last() {
                self.fact(format!("{path}, {}", text(&summary["kind"])), text(name));
            }
            return Ok(());
        };
        let library = text(&item.summary()["path"][0]);
        self.surface
            .re_exported
            .insert(format!("{library}::{}", item.name()));
        if let Some(name) = path.rsplit("::").next().filter(|name| *name != item.name()) {
            self.surface.aliases.insert(name.into(), item.name().into());
        }
        self.item(path, &item)
    }

    fn definition_of_type(
        &mut self,
        path: &str,
        item: &Item,
        kind: &str,
        inner: &Value,
    ) -> Result<()> {
        let [generics, bounds] = ["generics", "bounds"].map(|part| self.render(item, &inner[part]));
        self.fact(path, format!("{kind} {generics} {bounds}").trim_end());
        match kind {
            "enum" => {
                let variants = item.children(&inner["variants"]);
                self.members(path, &variants)?;
                if item.is_exhaustive() && inner["has_stripped_variants"] != true {
                    self.fact(format!("{path}, all variants"), names(&variants));
                }
            }
            "trait" => {
                let mut items = item.children(&inner["items"]);
                self.members(path, &items)?;
                items.retain(is_required);
                self.fact(format!("{path}, required items"), names(&items));
                if inner["is_dyn_compatible"] == true {
                    self.fact(format!("{path}, dyn compatible"), "yes");
                }
            }
            _ => self.fields(path, item, &inner["kind"]),
        }
        let blocks = ["impls", "implementations"].map(|part| item.children(&inner[part]));
        blocks
            .iter()
            .flatten()
            .try_for_each(|block| self.implementation(path, block))
    }

    fn fields(&mut self, path: &str, item: &Item, shape: &Value) {
        let named = shape.get("plain").unwrap_or(&shape["struct"]);
        let ids = shape.get("tuple").unwrap_or(&named["fields"]);
        let fields = item.children(ids);
        for field in &fields {
            let of_type = self.render(field, &field.json()["inner"]["struct_field"]);
            self.fact(format!("{path}.{}", field.name()), of_type);
        }
        let has_private = named["has_stripped_fields"] == true || fields.len() < list(ids).len();
        if item.is_exhaustive() && !has_private {
            self.fact(format!("{path}, all fields"), names(&fields));
        }
    }

    fn implementation(&mut self, path: &str, item: &Item) -> Result<()> {
        let block = &item.json()["inner"]["impl"];
        if block["is_negative"] == true || !block["blanket_impl"].is_null() {
            return Ok(());
        }
        let mut members = item.children(&block["items"]);
        let [of_trait, of_type, generics] =
            ["trait", "for", "generics"].map(|part| self.render(item, &block[part]));
        if of_trait.is_empty() {
            // Blocks for different type arguments can have methods of one name.
            let arguments = of_type.find('<').map_or("", |start| &of_type[start..]);
            return members.iter().try_for_each(|member| {
                self.inherent_member(path, arguments, &block["generics"], member)
            });
        }
        if UNSTABLE_TRAITS.contains(&of_trait.as_str()) {
            return Ok(());
        }
        let subject = format!("{path}, impl {of_trait} for {of_type}");
        members.retain(|member| member.json()["inner"]["assoc_type"].is_object());
        self.members(&subject, &members)?;
        // The order of the bounds that rustdoc derives for an auto trait depends on private fields.
        let bounds = if block["is_synthetic"] == true {
            ""
        } else {
            &generics
        };
        self.fact(subject, format!("implemented {bounds}"));
        Ok(())
    }

    /// A member of the block `impl<GENERICS> PATH<ARGUMENTS>`.
    fn inherent_member(
        &mut self,
        path: &str,
        arguments: &str,
        generics: &Value,
        member: &Item,
    ) -> Result<()> {
        let uses = format!("{generics}{}", member.json()["inner"]);
        let (mut arguments, mut parameters) = (arguments.to_owned(), Vec::new());
        for parameter in list(&generics["params"]) {
            // A lifetime that has its name only for other members is `'_` for this one.
            let lifetime = format!("lifetime({})", text(&parameter["name"]));
            if arguments.matches(&lifetime).count() == 1
                && uses.matches(&parameter["name"].to_string()).count() == 1
                && list(&parameter["kind"]["lifetime"]["outlives"]).is_empty()
            {
                arguments = arguments.replace(&lifetime, "lifetime('_)");
            } else {
                parameters.push(parameter);
            }
        }
        let path = format!("{path}{arguments}::{}", member.name());
        let bounds = self.render(member, &json!([parameters, generics["where_predicates"]]));
        if !bounds.is_empty() {
            self.fact(format!("{path}, bounds of its block"), bounds);
        }
        self.item(&path, member)
    }
}

/// Whether an implementation of a trait must define this item of it. Hidden items are for hostd's macros.
fn is_required(item: &Item) -> bool {
    let inner = &item.json()["inner"];
    let lacks_default = inner["function"]["has_body"] == false
        || inner["assoc_type"].get("type") == Some(&Value::Null)
        || inner["assoc_const"].get("value") == Some(&Value::Null);
    lacks_default && !item.json()["attrs"].to_string().contains("doc(hidden)")
}
