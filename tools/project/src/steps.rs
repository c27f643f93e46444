//! Reads and writes the named steps in a project's `migrations/`.

use std::fs;
use std::path::{Path, PathBuf};

use hostd_codegen::StepSource;
use hostd_plugin_build::steps::{self as files, DIRECTORY, StepFiles, UNFINISHED};
use hostd_plugin_build::{Language, conversions};
use hostd_schema::steps::Step;
use hostd_schema::steps::generate::{self, Draft};

use crate::{Error, sdk, write_file};

/// The steps of a project.
#[derive(Debug)]
pub struct Steps {
    project: PathBuf,
    language: Language,
    files: Vec<StepFiles>,
    /// The oldest first.
    pub steps: Vec<Step>,
}

/// A step that replaces others, and is not written yet.
#[derive(Debug)]
pub struct Squashed {
    /// The file that it overwrites.
    pub file: PathBuf,
    /// The other files of the steps that it replaces.
    pub obsolete: Vec<PathBuf>,
    step: Step,
}

fn usage(problem: impl std::fmt::Display) -> Error {
    Error::Usage(format!("{problem:#}"))
}

impl Steps {
    /// Reads the steps of the plugin in a directory.
    pub fn read(project: &Path) -> Result<Self, Error> {
        let language = sdk::language(project)?;
        let project = project.strip_prefix(".").unwrap_or(project).to_owned();
        let files = files::read(&project, language).map_err(usage)?;
        let parse = |files: &StepFiles| {
            let step = serde_json::from_str(&files.text)
                .map_err(|error| usage(files::json_error(&files.json, &error)))?;
            Ok(Step {
                name: files.name.clone(),
                ..step
            })
        };
        Ok(Self {
            steps: files.iter().map(parse).collect::<Result<_, Error>>()?,
            project,
            language,
            files,
        })
    }

    /// Refuses a name that a new step cannot have.
    pub fn check_name(&self, name: &str) -> Result<(), Error> {
        if !files::is_short_name(name) {
            return Err(usage(format!(
                "'{name}' cannot be a step's name; use a lowercase letter, then lowercase letters, digits and _"
            )));
        }
        let mut known = self
            .steps
            .iter()
            .flat_map(|it| it.replaces.iter().chain([&it.name]));
        match known.find(|it| it.split_once('_').is_some_and(|it| it.1 == name)) {
            Some(other) => Err(usage(format!(
                "the step {other} has this name; choose another"
            ))),
            None => Ok(()),
        }
    }

    /// Writes new steps after the others, and returns the files of each. `now_ns` is the time since the Unix epoch.
    pub fn add(&self, drafts: &[(&str, Draft)], now_ns: u64) -> Result<Vec<Vec<PathBuf>>, Error> {
        let number = |name: &str| {
            name.chars()
                .filter_map(|it| it.to_digit(10))
                .take(14)
                .fold(0, |all, it| all * 10 + u64::from(it))
        };
        // A colleague's clock may be ahead.
        let next = self.steps.last().map_or(0, |it| number(&it.name) + 1);
        let first = number(&hostd_schema::show_date(now_ns)).max(next);
        let mut all = Vec::new();
        for (number, (step, draft)) in (first..).zip(drafts) {
            let json = self
                .project
                .join(DIRECTORY)
                .join(format!("{number:014}_{step}.json"));
            let mut own = Vec::new();
            if !draft.code.functions.is_empty() {
                let file = json.with_extension(files::extension(self.language));
                own.push(self.code(step, draft, file)?);
            }
            own.insert(0, (json, generate::file_text(&draft.step)));
            all.push(own);
        }
        // The code comes first: its marker keeps `hostd dev` from running the step.
        for (file, text) in all.iter().flat_map(|own| own.iter().rev()) {
            write_file(file, text.as_bytes())?;
        }
        Ok(all
            .into_iter()
            .map(|own| own.into_iter().map(|it| it.0).collect())
            .collect())
    }

    fn code(&self, step: &str, draft: &Draft, file: PathBuf) -> Result<(PathBuf, String), Error> {
        let (code, marker) = (&draft.code, UNFINISHED);
        let source = StepSource { step, code, marker };
        let text = match self.language {
            Language::Rust => source.rust(),
            Language::Go => files::check_go_name(&file)
                .map(|()| source.go())
                .map_err(usage)?,
            Language::TypeScript => source.typescript(),
        };
        Ok((file, text))
    }

    /// Plans to replace the steps up to the one with this name, which may lack its number.
    pub fn squash(&self, name: &str) -> Result<Squashed, Error> {
        let last = self
            .steps
            .iter()
            .position(|it| it.name == name || it.short_name() == name);
        let directory = self.project.join(DIRECTORY);
        let last = match last {
            None => return Err(usage(format!("{} has no step {name}", directory.display()))),
            Some(0) => {
                return Err(usage(format!(
                    "{name} is the first step; name the last one to replace"
                )));
            }
            Some(last) => last,
        };
        let documents = self.files[..last].iter().map(|it| &it.json);
        let code = self.files[..=last].iter().filter_map(|it| it.code.as_ref());
        Ok(Squashed {
            file: self.files[last].json.clone(),
            obsolete: code.chain(documents).cloned().collect(),
            step: generate::squash(&self.steps[..=last]).map_err(usage)?,
        })
    }
}

/// A source from which conversions were removed.
#[derive(Debug)]
pub struct Edited {
    /// Its path.
    pub file: PathBuf,
    /// The file that has its old text.
    pub original: PathBuf,
    /// The old numbers of the lines at which something was removed.
    pub lines: Vec<usize>,
}

/// Removes the conversions of an SDK before 0.8 from the sources of the plugin in a directory.
pub fn remove_conversions(project: &Path) -> Result<Vec<Edited>, Error> {
    let found = conversions::find(project, sdk::language(project)?);
    let found =
        found.map_err(|error| usage(format!("cannot read {}: {error}", project.display())))?;
    let original = |it: &conversions::Found| it.file.with_added_extension("orig");
    if let Some(taken) = found.iter().map(original).find(|it| it.exists()) {
        return Err(usage(format!(
            "{} exists; move it away, so that it is not overwritten",
            taken.display()
        )));
    }
    let mut all = Vec::new();
    for found in found {
        let (original, file) = (original(&found), found.file);
        fs::copy(&file, &original)
            .map_err(|error| usage(format!("cannot write {}: {error}", original.display())))?;
        write_file(&file, found.remaining.as_bytes())?;
        let [file, original] =
            [file, original].map(|it| it.strip_prefix(".").unwrap_or(&it).to_owned());
        all.push(Edited {
            file,
            original,
            lines: found.lines,
        });
    }
    Ok(all)
}

impl Squashed {
    /// Writes the step, and deletes the obsolete files.
    pub fn write(&self) -> Result<(), Error> {
        write_file(&self.file, generate::file_text(&self.step).as_bytes())?;
        for file in &self.obsolete {
            fs::remove_file(file).map_err(|error| {
                usage(format!(
                    "cannot delete {}: {error}; delete it and the older steps by hand",
                    file.display()
                ))
            })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_build_writes_the_section_that_the_host_reads() {
        assert_eq!(super::files::SECTION, hostd_schema::steps::STEPS_SECTION);
    }
}
