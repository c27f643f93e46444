//! The clients in other languages. Each is installed into a user's project, `projects/LANGUAGE` in its tree.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use cluster_tests::Cluster;

use super::tree::{Tree, empty_directory, shell};
use crate::run;

/// The scripts run in the project.
pub(super) struct Client {
    pub(super) language: &'static str,
    install: &'static str,
    /// Starts the program that a [`cluster_tests::Adapter`] drives.
    pub(super) adapter: &'static str,
    /// The language of code blocks in its README, and the file for the first of them.
    pub(super) example: (&'static str, &'static str),
    /// Checks the generated client in `shop`, and runs that file.
    pub(super) check: &'static str,
}

pub(super) const ALL: &[Client] = &[
    Client {
        language: "go",
        install: "go mod init example; go mod edit -replace hostd.local/client=../../client/go; \
                  go build -C ../../client/go -buildvcs=false -o \"$PWD/adapter\" ./internal/adapter",
        adapter: "exec ./adapter",
        example: ("go", "main.go"),
        check: "go mod tidy; go vet ./...; go run main.go",
    },
    Client {
        language: "python",
        install: "python3 -m venv env; env/bin/pip install --quiet --no-compile ../../client/python",
        adapter: "exec env/bin/python ../../client/python/tests/adapter.py",
        example: ("python", "example.py"),
        check: "env/bin/pip install --quiet --no-compile mypy; env/bin/mypy --strict shop; env/bin/python example.py",
    },
    Client {
        language: "typescript",
        install: r#"echo '{"type": "module"}' > package.json; cp ../../client/typescript/test/adapter.mjs .
                    npm install --no-audit --no-fund --install-links ../../client/typescript"#,
        adapter: "exec node adapter.mjs",
        example: ("ts", "example.mjs"),
        check: "../../client/typescript/node_modules/.bin/tsc --noEmit --strict --skipLibCheck --module nodenext shop/*.ts; \
                node example.mjs",
    },
];

impl Client {
    /// Its directory in a tree.
    pub(super) fn path(&self) -> String {
        format!("client/{}", self.language)
    }

    pub(super) fn project(&self, tree: &Tree) -> PathBuf {
        tree.root.join("projects").join(self.language)
    }

    pub(super) fn install(&self, tree: &Tree) -> Result<()> {
        empty_directory(&self.project(tree))?;
        run::run(&mut shell(&self.project(tree), self.install, &[]))
    }

    /// A script whose clients connect to this cluster.
    pub(super) fn command(&self, script: &str, tree: &Tree, cluster: &Cluster) -> Command {
        let mut command = shell(&self.project(tree), script, &[]);
        command.env("HOSTCTL_SERVER", cluster.addresses().join(","));
        command.env("HOSTCTL_PKI", cluster.pki());
        command
            .env_remove("HOSTCTL_IDENTITY")
            .env_remove("HOSTCTL_SECRET");
        command
    }
}
