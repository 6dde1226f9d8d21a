//! The script of a feed, which its user applies again after each change on the server.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use stevedore_integration_tests::server;
use stevedore_integration_tests::site::{Site, create_pipe};

/// How the script and the server stay in agreement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Editing {
    /// The script stays as it is, and keeps the server's changes.
    Never,
    /// `stevedore fix` copies the changes into it.
    Copied,
    /// Both, as for the scripts that `stevedore init` writes.
    CopiedAndKept,
}

pub const EDITINGS: [Editing; 3] = [Editing::Never, Editing::Copied, Editing::CopiedAndKept];

pub struct Script {
    directory: PathBuf,
    editing: Editing,
    has_pipe: bool,
    /// The server's definitions after the last `apply`.
    applied: String,
}

impl Script {
    /// `tables` defines `t`, and the pipe `p` runs `copy`.
    pub async fn deploy(site: &Site, editing: Editing, tables: &str, copy: Option<&str>) -> Self {
        let mut text =
            if editing == Editing::Copied { "" } else { "-- stevedore: keep server changes\n" }.to_owned();
        text += &format!("{tables};\n");
        if let Some(copy) = copy {
            text += &format!("{};\n", create_pipe("", copy).replacen("OR REPLACE", "OR ALTER", 1));
        }
        let directory = site.directory().join("scripts");
        std::fs::create_dir(&directory).unwrap();
        std::fs::write(directory.join("feed.sql"), text).unwrap();
        let mut script = Self { directory, editing, has_pipe: copy.is_some(), applied: String::new() };
        site.run("DROP TABLE t").await;
        script.run(site, &["apply"]).await.unwrap();
        script.applied = script.definitions(site).await;
        script
    }

    /// Fails if `apply` fails, or undoes a change.
    pub async fn apply_again(&mut self, site: &Site) -> Result<(), String> {
        let before = self.definitions(site).await;
        if before == self.applied {
            return Ok(());
        }
        if self.editing != Editing::Never {
            self.run(site, &["fix", "--copy-changes"]).await?;
        }
        let output = self.run(site, &["apply"]).await?;
        self.applied = self.definitions(site).await;
        if !is_kept(&before, &self.applied) {
            return Err(format!("apply has changed\n{before}\nto\n{}\n{output}", self.applied));
        }
        Ok(())
    }

    async fn definitions(&self, site: &Site) -> String {
        let mut rows = site.run("SHOW CREATE TABLE t").await;
        if self.has_pipe {
            rows.extend(site.run("SHOW CREATE PIPE p").await);
        }
        format!("{rows:?}")
    }

    /// Runs a command on the script's directory, and returns its output.
    async fn run(&self, site: &Site, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new(server::binary());
        command.args(arguments).arg(&self.directory).args(["--addr", &site.url()]);
        command.env_clear().env("HOME", site.directory()).stdin(Stdio::null());
        let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() { Ok(text) } else { Err(format!("{arguments:?} has failed: {text}")) }
    }
}

/// A column that schema evolution has added is copied with DEFAULT NULL, so that it stays optional once the script declares it.
fn is_kept(before: &str, after: &str) -> bool {
    const OPTIONAL: &str = " DEFAULT NULL";
    before.replace(OPTIONAL, "") == after.replace(OPTIONAL, "")
        && after.matches(OPTIONAL).count() >= before.matches(OPTIONAL).count()
}
