//! The story of the tour: an export becomes tables, a renamed column is held and answered, and a bad day is reverted.
//!
//! Each step runs the code of the command that it prints, and checks the result.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use stevedore_types::drift::{Change, PipeFix};
use stevedore_types::error::ResultExt;
use stevedore_types::quote::shell_word;
use stevedore_types::{Error, Result, local_file};

use crate::apply::{self, Variables, print_line};
use crate::client::{Client, single_value};
use crate::commands::parse_init;
use crate::shell::{self, Options};
use crate::{fix, init};

/// How long to wait for a pipe.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Paths in the export, and contents.
const FIRST_DAY: [(&str, &str); 2] = [
    ("orders/monday.csv", "id,placed,amount\n1,2026-03-02,10.50\n2,2026-03-02,20.25\n3,2026-03-02,7.99\n"),
    ("refunds/monday.json", "{\"order_id\": 1, \"reason\": {\"code\": 7, \"text\": \"damaged\"}}\n"),
];
const RENAMED: (&str, &str) =
    ("orders/tuesday.csv", "id,placed,total\n4,2026-03-03,30.75\n5,2026-03-03,12.00\n");
const IN_CENTS: (&str, &str) =
    ("orders/wednesday.csv", "id,placed,total\n6,2026-03-04,1999\n7,2026-03-04,4500\n");

const ORDERS: &str = "SELECT count(*) AS value FROM shop.orders";
const BY_FILE: &str = "SELECT source$file, count(*), sum(amount) FROM shop.orders GROUP BY 1 ORDER BY 1";

pub(super) struct Tour<'a> {
    client: &'a Client,
    export: PathBuf,
    feeds: PathBuf,
}

impl<'a> Tour<'a> {
    pub(super) fn new(client: &'a Client, files: &Path) -> Self {
        Self { client, export: files.join("export"), feeds: files.join("feeds") }
    }

    /// Blocks on file I/O.
    ///
    /// # Errors
    /// Fails at the first failed command or unexpected result.
    pub(super) async fn run(&self) -> Result<()> {
        print_heading("1. A directory or bucket becomes tables, and pipes keep loading it");
        Box::pin(self.set_up_feed()).await?;
        print_heading("2. The producer renames a column. The file is held instead of leaving 'amount' empty");
        let held = Box::pin(self.hold_renamed_column()).await?;
        print_heading("3. One answer loads it, and updates the script");
        Box::pin(self.answer(&held)).await?;
        print_heading(
            "4. A day's amounts arrive in cents. Every row knows its file, so that day can be undone",
        );
        Box::pin(self.revert_bad_day()).await
    }

    async fn set_up_feed(&self) -> Result<()> {
        for file in FIRST_DAY {
            self.deliver(file)?;
        }
        let (export, feeds) = (format!("{}/", self.export.display()), self.feeds.to_string_lossy());
        let arguments = [
            export.as_str(),
            "--tables",
            "{table}/",
            "--into",
            "shop",
            "--kind",
            "append",
            "--output",
            &feeds,
        ];
        print_command("init", &arguments);
        let init = init::Init { omits_alert: true, ..parse_init(&arguments.map(str::to_owned))? };
        init::run(self.client, &init).await?;

        print_command("apply", &[&feeds]);
        let mut variables = Variables::default();
        let mut steps = apply::read(std::slice::from_ref(&self.feeds), &mut variables)?;
        apply::run(self.client, &mut steps, &variables, false).await?;
        print_line("(A pipe loads a local file once it has been unchanged for 5 seconds.)");
        self.wait_for(ORDERS, "3").await?;
        self.wait_for("SELECT count(*) AS value FROM shop.refunds", "1").await?;
        self.sql("SELECT id, amount, reason__text FROM shop.orders LEFT JOIN shop.refunds ON id = order_id ORDER BY id").await
    }

    async fn hold_renamed_column(&self) -> Result<PipeFix> {
        self.announce(RENAMED).await?;
        print_line("(The pipe tries it three times before it asks, which takes about 15 seconds.)");
        let held = wait("the held file", async || Ok(fix::list(self.client, None).await?.pop())).await?;
        self.fix(None).await?;
        Ok(held)
    }

    async fn answer(&self, held: &PipeFix) -> Result<()> {
        let answers = held.fix.questions.iter().flat_map(|question| &question.answers);
        let renames =
            |changes: &[Change]| changes.iter().any(|change| matches!(change, Change::SetAliases { .. }));
        let index = answers.map(|answer| &answer.changes).position(|changes| renames(changes));
        let index = index.ok_or_else(|| Error::internal("no answer renames the column"))?;
        self.fix(Some((held.id(), index))).await?;
        print_line("(The pipe notices the change, and tries the held file again.)");
        self.wait_for("SELECT count(amount) AS value FROM shop.orders", "5").await
    }

    async fn revert_bad_day(&self) -> Result<()> {
        self.announce(IN_CENTS).await?;
        self.wait_for(ORDERS, "7").await?;
        self.sql(BY_FILE).await?;
        self.sql(&format!("REVERT FILE '{}' IN shop.orders", IN_CENTS.0)).await?;
        self.sql("VERIFY shop.orders FROM @shop_export/orders/").await?;
        self.wait_for(ORDERS, "5").await
    }

    fn deliver(&self, (name, text): (&str, &str)) -> Result<()> {
        print_line(&format!("{name} arrives:"));
        text.lines().for_each(|line| print_line(&format!("    {line}")));
        let path = self.export.join(name);
        path.parent()
            .map_or(Ok(()), fs::create_dir_all)
            .context(|| format!("writing '{}'", path.display()))?;
        local_file::write(&path, text)
    }

    /// Spares the wait for the pipe's next listing.
    async fn announce(&self, file: (&str, &str)) -> Result<()> {
        self.deliver(file)?;
        self.client.query("ALTER PIPE shop_orders REFRESH").await.map(drop)
    }

    async fn fix(&self, answer: Option<(String, usize)>) -> Result<()> {
        let feeds = self.feeds.to_string_lossy();
        match &answer {
            Some((id, index)) => print_command("fix", &[&feeds, "--answer", &format!("{id}={}", index + 1)]),
            None => print_command("fix", &[&feeds]),
        }
        let mut variables = Variables::default();
        let steps = apply::read(std::slice::from_ref(&self.feeds), &mut variables)?;
        let request = fix::Request {
            pipe: None,
            answers: &Vec::from_iter(answer.map(|(id, index)| (id, vec![index]))),
            is_interactive: false,
            copies_changes: false,
            keeps_server_changes: false,
            variables: &variables,
            parse_init,
        };
        fix::run(self.client, &request, &steps).await
    }

    async fn sql(&self, statement: &str) -> Result<()> {
        print_command("sql", &[statement]);
        shell::run_script(self.client, statement, &Options::default(), &mut std::io::stdout()).await
    }

    /// Waits until the column `value` of a query's only row is as expected.
    async fn wait_for(&self, query: &str, expected: &str) -> Result<()> {
        wait(&format!("{expected} from '{query}'"), async || {
            let value = single_value(&self.client.query(query).await?, "value")?;
            Ok((value == expected).then_some(()))
        })
        .await
    }
}

async fn wait<T>(what: &str, look: impl AsyncFn() -> Result<Option<T>>) -> Result<T> {
    let started = Instant::now();
    while started.elapsed() < TIMEOUT {
        if let Some(found) = look().await? {
            return Ok(found);
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Err(Error::internal(format!("the tour waited {TIMEOUT:?} for {what}")))
}

fn print_heading(text: &str) {
    print_line("");
    print_line(&format!("── {text}"));
}

fn print_command(subcommand: &str, arguments: &[&str]) {
    let words = Vec::from_iter(arguments.iter().map(|argument| shell_word(argument)));
    print_line(&format!("$ stevedore {subcommand} {}", words.join(" ")));
}
