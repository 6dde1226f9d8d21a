//! Carries out one operation.

use stevedore::client::Client;
use stevedore::load::{self, Load};
use stevedore::shell;
use stevedore_detect::Header;
use stevedore_integration_tests::site::{STAGE, connection};
use stevedore_integration_tests::{files, wait};
use stevedore_types::file_identity::OnChange;

use super::Driver;
use crate::model::operations::{Keying, LOCAL, Op, Opt, Options, Route};
use crate::model::oracle::Intent;
use crate::model::statements;

impl Driver {
    pub(super) async fn execute(&self, intent: &Intent) -> Result<(), String> {
        let site = &self.site;
        match &intent.op {
            Op::Deliver(name, content) => {
                let mut oracle = self.oracle.borrow_mut();
                let bytes = if self.has_noise && name.starts_with(LOCAL) {
                    content.with_null_records(oracle.next_delivery())
                } else {
                    content.bytes(oracle.next_delivery(), self.has_noise)
                };
                let version = if name.starts_with(LOCAL) {
                    files::write(&site.directory().join(name), bytes);
                    None
                } else {
                    self.events.borrow_mut().push(name.clone());
                    Some(site.put(name, bytes))
                };
                oracle.deliver(name, *content, version);
            }
            Op::Withdraw(name) => site.store.remove(&format!("{STAGE}{name}")),
            Op::Mark(directory) => drop(site.put(&format!("{directory}_SUCCESS"), "")),
            Op::LoseEvents => self.events.borrow_mut().clear(),
            Op::EnableVersioning => site.store.enable_versioning(),
            Op::EnableKms => site.store.enable_kms(),
            Op::AddNoise | Op::SplitFiles | Op::SmallSlices | Op::MergeOnRead | Op::Key(_) => {}
            Op::NameKeyedTable => self.names_keyed_table.set(true),
            Op::ApplyChanges => {
                for keying in self.keyed_tables() {
                    self.run_sql(&statements::refresh(keying)).await?;
                }
            }
            Op::CompactKeyed => {
                for keying in self.keyed_tables() {
                    self.run_sql(&format!("OPTIMIZE TABLE {} ALL", keying.table)).await?;
                }
            }
            Op::ReplaceKeyed => {
                let keying = &self.keyed_tables()[0];
                let replacement = Keying { deletes: !keying.deletes, ..keying.clone() };
                self.run_sql(&statements::replace_keyed_table(&replacement)).await?;
            }
            Op::ReplaceKeyedBadly => {
                self.run_sql(&statements::replace_keyed_table_badly(&self.keyed_tables()[0])).await?;
            }
            Op::Poll => {
                self.send_events().await;
                site.list_and_load().await;
            }
            Op::Load(Route::Task, options) => self.run_task(options).await?,
            Op::RolledBackLoad(route, options) => {
                drop(self.load_in_transaction(*route, options, "ROLLBACK").await)
            }
            Op::Load(route, options) if options.contains(&Opt::InTransaction) => {
                self.load_in_transaction(*route, options, "COMMIT").await?;
            }
            Op::Load(Route::Upload, options) => self.upload(options, None).await?,
            Op::ChangeEndpoint { alias } => {
                let endpoint = site.s3.add_endpoint().await;
                let mut sql = format!(
                    "CREATE OR REPLACE CONNECTION lake STORAGE_TYPE = 's3' {}",
                    connection(&endpoint)
                );
                if *alias {
                    sql += &format!(" ENDPOINT_ALIASES = '{}'", self.endpoints.borrow().join(","));
                }
                self.endpoints.borrow_mut().push(endpoint);
                self.run_sql(&sql).await?;
            }
            Op::Redeploy => self.redeploy().await?,
            Op::Backup => site.back_up().await,
            Op::Restart => {
                self.crash.notify_waiters();
                site.restart().await;
            }
            Op::Restore => {
                self.crash.notify_waiters();
                site.restore().await.iter().for_each(|warning| self.trace(warning));
            }
            _ => self.run_sql(&statements::of(intent, self.target())).await?,
        }
        Ok(())
    }

    async fn run_sql(&self, statements: &str) -> Result<(), String> {
        for sql in statements.split("; ") {
            self.trace(format_args!("  {sql}"));
            let rows = self.site.try_run(sql).await.map_err(|error| error.to_string())?;
            rows.iter().for_each(|row| self.trace(format_args!("    {row:?}")));
            self.result.replace(rows);
        }
        Ok(())
    }

    /// The first event arrives twice.
    pub(super) async fn send_events(&self) {
        let names = self.events.take();
        if self.oracle.borrow().pipe().is_some_and(|options| options.contains(&Opt::Events)) {
            for name in names.iter().chain(names.first()) {
                self.site.announce(name).await;
            }
        }
    }

    /// The table gains a column. The other objects are changed, and changed back.
    async fn redeploy(&self) -> Result<(), String> {
        let run = async |sql: &str| {
            self.trace(format_args!("  {sql}"));
            self.site.try_run(sql).await.map(|mut rows| rows.remove(0)).map_err(|error| error.to_string())
        };
        let mut objects = vec![("Table", "t"), ("Stage", "s"), ("Stream", "changes")];
        objects.extend(self.oracle.borrow().pipe().map(|_| ("Pipe", "p")));
        for keying in self.keyed_tables() {
            objects.push(("Table", keying.table.as_str()));
        }
        for (kind, name) in objects {
            let shown = run(&format!("SHOW CREATE {kind} {name}")).await?;
            let sql = shown[&format!("Create {kind}")].replacen("CREATE", "CREATE OR ALTER", 1);
            assert_eq!(run(&sql).await?["action"], "unchanged", "{sql}");
            let versions = match name {
                "t" => vec![sql.replace("\n)", &format!(", {} INT)", statements::unique_name()))],
                "p" => vec![sql.replace("INTO t", "INTO default.t"), sql],
                _ => vec![format!("{sql} COMMENT = 'redeployed'"), sql],
            };
            for sql in versions {
                assert_eq!(run(&sql).await?["action"], "alter", "{sql}");
            }
        }
        Ok(())
    }

    async fn run_task(&self, options: &Options) -> Result<(), String> {
        let name = statements::unique_name();
        let mut body = statements::copy(options);
        if options.len().is_multiple_of(2) {
            // Only the journal can make a resumed run take the same branch.
            let script = format!("IF random() < 0.5 THEN SELECT 1;\nEND IF;\nLET files RESULTSET := {body}");
            self.run_sql(&format!("CREATE PROCEDURE {name}() RETURNS INT AS $${script}$$")).await?;
            body = format!("CALL PROCEDURE {name}()");
        }
        self.run_sql(&format!("CREATE TASK {name} AS {body}; EXECUTE TASK {name}")).await?;
        let ended = format!(
            "SELECT state, exception_text FROM task_history('{name}', 1) WHERE state NOT IN ('SCHEDULED', 'EXECUTING')"
        );
        wait::until("the task has run", async || !self.site.run(&ended).await.is_empty()).await;
        let run = self.site.run(&ended).await.remove(0);
        if run["state"] == "SUCCEEDED" { Ok(()) } else { Err(run["exception_text"].clone()) }
    }

    async fn load_in_transaction(&self, route: Route, options: &Options, end: &str) -> Result<(), String> {
        let session = Client::connect(&self.site.url()).await.unwrap();
        let run = async |sql: &str| session.query(sql).await.map(drop).map_err(|error| error.to_string());
        run("BEGIN").await.unwrap();
        let loaded = if route == Route::Upload {
            let open = self.site.run("SELECT id FROM system.transactions WHERE phase = 'open'").await;
            Box::pin(self.upload(options, Some(open[0]["id"].clone()))).await
        } else {
            run(&statements::copy(options)).await
        };
        // The table may have been altered meanwhile, which can fail the commit.
        if loaded.is_ok() && end == "COMMIT" {
            return run(end).await;
        }
        run("ROLLBACK").await.unwrap();
        loaded
    }

    async fn upload(&self, options: &Options, transaction: Option<String>) -> Result<(), String> {
        let sources = vec![self.site.directory().join(LOCAL).display().to_string()];
        let mut load =
            Load { sources, table: "t".to_owned(), header: Header::Yes, transaction, ..Load::default() };
        load.format_options = Some("MISSING_FIELD_AS = FIELD_DEFAULT".to_owned());
        if self.has_noise {
            load.header = Header::Auto;
            let format = "TYPE = NDJSON SKIP_NULL_RECORDS = TRUE MISSING_FIELD_AS = FIELD_DEFAULT";
            load.format_options = Some(format.to_owned());
        }
        for option in options {
            match option {
                Opt::Continue => load.on_error = Some("continue".to_owned()),
                Opt::SkipFile => load.on_error = Some("skip_file".to_owned()),
                Opt::SkipChanged => load.on_change = Some(OnChange::Skip),
                Opt::Replace => load.on_change = Some(OnChange::Replace),
                Opt::Append => load.on_change = Some(OnChange::Append),
                Opt::FailChanged => load.on_change = Some(OnChange::Error),
                Opt::InTransaction => {}
                _ => unreachable!("an upload has no option {option:?}"),
            }
        }
        let (quiet, mut report) =
            (shell::Options { progress: false, ..shell::Options::default() }, Vec::new());
        let result = load::run(&self.site.client(), &load, &quiet, &mut report).await;
        self.trace(String::from_utf8_lossy(&report));
        result.map(drop).map_err(|error| error.to_string())
    }
}
