//! `stevedore init`: samples files, and writes the scripts with which `stevedore apply` loads them continuously.
//!
//! Creates nothing on the server but a temporary stage. Never writes a secret, never changes a script that the user may have
//! edited, and never chooses a key or an order without confirmation. A table that fails does not stop the others.

mod choices;
mod deletes;
mod existing_table;
mod feed;
mod file_order;
mod flags;
mod keys;
mod names;
mod output;
mod producers;
mod prompt;
mod render;
mod reserved_names;
mod sample;
mod source;

use std::collections::HashSet;
use std::path::PathBuf;

use choices::{Choices, Decision, Proposal};
use existing_table::ExistingTable;
use feed::NewTable;
pub(crate) use flags::{FileOrder, Init, Kind};
use futures::{StreamExt, stream};
use names::Target;
use output::Output;
pub(crate) use render::recorded_flags;
use sample::{Sample, Sampling};
use source::Source;
use stevedore_detect::dialect::Settled;
use stevedore_detect::feed::Feed;
use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::{ChangeFormat, FormatKind};
use stevedore_types::type_policy::TypePolicy;
use stevedore_types::{Error, ErrorKind, Result};

use crate::client::Client;
use crate::load::remedies::Scope;
use crate::load::selection::Exclusions;
use crate::load::tables::export::Export;
use crate::load::tables::grouping::TableFiles;
use crate::load::tables::survey::{Survey, concurrent_tables};
use crate::load::tables::workbook::Workbook;
use crate::load::{counted, print_diagnosed, print_note};
use crate::shell::print_message;

/// A table of an export that has files, but no script, or one that was never applied.
pub(crate) struct MissingTable {
    pub(crate) name: String,
    pub(crate) files: Vec<String>,
    pub(crate) script: PathBuf,
}

pub(crate) async fn run(client: &Client, init: &Init) -> Result<()> {
    with_generator(client, init, async |generator| generator.run().await).await
}

/// Writes nothing.
pub(crate) async fn find_missing_tables(client: &Client, init: &Init) -> Result<Vec<MissingTable>> {
    with_generator(client, init, async |generator| {
        let pipes = sample::query(client, "SELECT name FROM system.pipes").await?.concat();
        let mut missing = Vec::new();
        for table in &generator.source.tables {
            let script = generator.output.table_path(&generator.target.table(&table.name)?);
            let files: Vec<String> =
                table.files.iter().filter(|file| file.size > 0).map(|file| file.path.clone()).collect();
            let pipe = generator.target.names(&table.name, Kind::Append)?.pipe;
            let is_applied = |text: String| {
                !text.contains(&format!("PIPE {pipe} "))
                    || pipes.iter().any(|name| name == pipe.trim_matches('"'))
            };
            if !files.is_empty() && !output::read(&script)?.is_some_and(is_applied) {
                missing.push(MissingTable { name: table.name.clone(), files, script });
            }
        }
        Ok(missing)
    })
    .await
}

async fn with_generator<T>(
    client: &Client,
    init: &Init,
    work: impl AsyncFnOnce(Generator<'_>) -> Result<T>,
) -> Result<T> {
    let target = Target::parse(&init.into, init.tables.is_some())?;
    target.require_catalog(client).await?;
    let workbook = match &init.tables {
        Some(pattern) => Workbook::open(&init.source, init.format, pattern, init.max_tables).await?,
        None => None,
    };
    let (directory, selection) = source::split_argument(init, workbook.is_some())?;
    let export = Export::open(client, &directory, init.connection.as_deref())?;
    let work = async {
        let source = Source::list(client, &export, init, &target, selection, workbook).await?;
        let output = Output::new(&init.output, &target);
        work(Generator { client, init, export: &export, target: &target, source: &source, output }).await
    };
    let result = tokio::select! {
        result = Box::pin(work) => result,
        _ = tokio::signal::ctrl_c() => Err(Error::cancelled("interrupted")),
    };
    export.close().await;
    result
}

struct Generator<'a> {
    client: &'a Client,
    init: &'a Init,
    export: &'a Export<'a>,
    target: &'a Target,
    source: &'a Source,
    output: Output,
}

/// Numbers of tables.
#[derive(Default)]
struct Tally {
    written: usize,
    /// Of the written ones.
    without_idle_alert: usize,
    failed: usize,
    /// Of the written ones.
    producers: HashSet<ChangeFormat>,
}

impl Tally {
    fn fail(&mut self, table: &str, error: &Error) {
        self.failed += 1;
        print_message(&format!("error: table {table}: {error}"));
    }
}

impl<'a> Generator<'a> {
    async fn run(&self) -> Result<()> {
        let source = self.source;
        flags::check_table_names(self.init, &source.table_names())?;
        self.check_stage().await?;
        let mut new = Vec::new();
        let mut kept_scripts = Vec::new();
        let only_table = self.init.only_table.as_ref();
        for table in source.tables.iter().filter(|table| only_table.is_none_or(|name| *name == table.name)) {
            match self.kept_script(table)? {
                Some(script) => kept_scripts.push((table.name.as_str(), script)),
                None => new.push(table),
            }
        }
        let mut tally = Tally { failed: source.unlisted, ..Tally::default() };
        for (name, error) in source.refused.iter().filter(|_| only_table.is_none()) {
            tally.fail(name, error);
        }
        let mut chosen_kind = self.init.kind;
        if !new.is_empty() {
            let kind = self.choose_kind(&new).await?;
            chosen_kind = Some(kind);
            flags::check_flags(self.init, kind)?;
            let sampled = self.sample_tables(&new, kind, &mut tally).await?;
            self.write_tables(sampled, kind, &mut tally).await?;
        }
        if tally.without_idle_alert > 0 && only_table.is_none() {
            print_note(&format!(
                "the paths of {} show no schedule; unless you add IDLE_ALERT_AFTER to a pipe, nothing reports that its files have stopped or have other names",
                counted(tally.without_idle_alert as u64, "table")
            ));
        }
        for producer in ChangeFormat::ALL.iter().filter(|producer| tally.producers.contains(producer)) {
            print_note(&producers::checklist(*producer));
        }
        self.report_unapplied_flags(&kept_scripts);
        let kept = kept_scripts.len();
        let has_scripts = tally.written + kept > 0;
        if has_scripts && only_table.is_none() {
            self.write_shared_scripts(chosen_kind)?;
            self.output.print_summary(tally.written, kept);
        }
        if tally.failed > 0 {
            return Err(Error::invalid(format!("no script for {}", counted(tally.failed as u64, "table")))
                .hint("fix the errors above and run the command again; it writes only the missing scripts"));
        }
        if !has_scripts {
            return Err(Error::invalid("the files have no rows, so nothing was written"));
        }
        Ok(())
    }

    /// New pipes must not read another location, and the script must not redefine somebody's stage.
    async fn check_stage(&self) -> Result<()> {
        let Some(stage) = &self.source.new_stage else { return Ok(()) };
        let path = self.output.stage_path(&stage.name);
        match output::read(&path)? {
            Some(script) if render::mentions_url(&script, &stage.url) => Ok(()),
            Some(_) => Err(Error::conflict(format!(
                "'{}' defines a stage for another location than '{}'",
                path.display(),
                stage.url
            ))
            .hint("create a stage with another name for this location, and give that as the source")),
            None => match source::stage_url(self.client, &stage.sql_name()).await {
                Ok(_) => Err(Error::already_exists(format!(
                    "stage '{}' already exists, but '{}' does not",
                    stage.name,
                    path.display()
                ))
                .hint("use the --output of the earlier run, or give a stage as the source, as in @name/")),
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
                Err(error) => Err(error),
            },
        }
    }

    fn kept_script(&self, table: &TableFiles) -> Result<Option<String>> {
        let path = self.output.table_path(&self.target.table(&table.name)?);
        let Some(script) = output::read(&path)? else { return Ok(None) };
        let files = self.source.pipe_files(table);
        if !render::mentions_files(&script, &files) {
            let text = format!(
                "'{}' is kept, but was written for other files; check that its pipe loads {}",
                path.display(),
                render::describe_files(&files)
            );
            print_note(&text);
        }
        Ok(Some(script))
    }

    /// `kept_scripts` has the name and the script of each table.
    fn report_unapplied_flags(&self, kept_scripts: &[(&str, String)]) {
        let report = |flag: &str, clause: &str, remedy: &str| {
            let lacks_clause = |script: &str| {
                !script.lines().any(|line| !line.starts_with("--") && line.to_uppercase().contains(clause))
            };
            let tables: Vec<&str> = kept_scripts
                .iter()
                .filter(|(_, script)| lacks_clause(script))
                .map(|(name, _)| *name)
                .collect();
            if !tables.is_empty() {
                print_note(&format!(
                    "{flag} does not change the existing scripts of: {}. If a script was never applied, delete it and run this command again. \
                     Otherwise, {remedy}",
                    tables.join(", ")
                ));
            }
        };
        if self.init.allow_empty {
            report(
                "--allow-empty",
                "EMPTY_FILE_COLUMN",
                "wait for an empty snapshot: one answer of stevedore fix then allows them",
            );
        }
        if let Some(condition) = &self.init.delete_when
            && !condition.eq_ignore_ascii_case("false")
        {
            report(
                "--delete-when",
                "DELETE WHEN",
                &format!(
                    "add DELETE WHEN {condition} to its keyed table. Then pause the pipe, drop the keyed table and its streams, \
                     run stevedore apply to rebuild them from the loaded rows, and resume the pipe"
                ),
            );
        }
    }

    async fn choose_kind(&self, tables: &[&TableFiles]) -> Result<Kind> {
        if let Some(kind) = self.init.kind {
            return Ok(kind);
        }
        for table in tables {
            let files = self.export.files(&table.selection).await?;
            let envelope = producers::Envelope::read(self.client, &files).await;
            let producer = envelope.producer(&source::data_paths(table));
            print_message(&prompt::describe_table(table, producer.map(ChangeFormat::as_str)));
        }
        prompt::ask_kind().await
    }

    async fn sample_tables(
        &self,
        tables: &[&'a TableFiles],
        kind: Kind,
        tally: &mut Tally,
    ) -> Result<Vec<NewTable<'a>>> {
        let Self { client, export, init, source, .. } = *self;
        let flags = &init.format_flags;
        let survey = Survey { client, export, format: init.format, flags };
        let dialects = &match &source.workbook {
            Some(workbook) => workbook.dialects(flags).await,
            None => survey.run(&source.tables).await?,
        };
        let sample = |table: &'a TableFiles| async move {
            let dialect = dialects.get(&table.name).cloned().unwrap_or_default();
            (table, self.sample_table(table, kind, &dialect).await)
        };
        let mut results =
            stream::iter(tables.iter().copied()).map(sample).buffered(concurrent_tables(&self.source.tables));
        let mut sampled = Vec::new();
        while let Some((table, result)) = results.next().await {
            match result {
                Ok(Some(table)) => sampled.push(table),
                Ok(None) => skip_empty_table(table),
                Err(error) => tally.fail(&table.name, &error),
            }
        }
        // One producer has written all tables, so each shows how the others write booleans and missing values.
        let policy = TypePolicy::new(sampled.iter().flat_map(|table| &table.sample.profile.fields));
        for table in &mut sampled {
            table.sample.refine(&policy);
        }
        Ok(sampled)
    }

    async fn sample_table(
        &self,
        table: &'a TableFiles,
        kind: Kind,
        dialect: &Settled,
    ) -> Result<Option<NewTable<'a>>> {
        self.source.refuse_excluded_files(table)?;
        let names = self.target.names(&table.name, kind)?;
        let Self { client, export, init, source, .. } = *self;
        self.target.refuse_collision(&table.name, kind, &source.tables, &|table| {
            self.output.table_path(table).exists()
        })?;
        let existing = ExistingTable::find(client, &names).await?;
        let choices = Choices::from_flags(init, &table.name);
        let sampling = Sampling {
            stated: match &source.workbook {
                Some(workbook) => workbook.stated_format(&table.name, &init.format_flags),
                None => init.format_flags.of(&table.name),
            },
            format: init.format.or(source.workbook.is_some().then_some(FormatKind::Xlsx)),
            scope: Scope::among(source.tables.len(), &table.name),
            is_one_of_sheets: source.workbook.is_some(),
            existing: existing.as_ref(),
            choices: &choices,
            dialect,
            kind,
        };
        let sample = Sample::read(client, export, init, table, sampling).await?;
        Ok(sample.map(|sample| NewTable { files: table, names, sample, choices, existing }))
    }

    /// Repeats for the tables whose proposals the user accepts.
    async fn write_tables(&self, mut tables: Vec<NewTable<'a>>, kind: Kind, tally: &mut Tally) -> Result<()> {
        while !tables.is_empty() {
            let design = |table: NewTable<'a>| async move {
                let decision = feed::design(self.client, self.source, &table, kind).await;
                (table, decision)
            };
            let designed: Vec<_> = stream::iter(tables)
                .map(design)
                .buffered(concurrent_tables(&self.source.tables))
                .collect()
                .await;
            let mut undecided = Vec::new();
            for (table, decision) in designed {
                match decision {
                    Ok(Decision::Made(feed)) => match self.write_table(&table, &feed) {
                        Ok(()) => {
                            tally.written += 1;
                            tally.producers.extend(table.sample.producer);
                            tally.without_idle_alert += usize::from(feed.idle_hours.is_none());
                        }
                        Err(error) => tally.fail(&table.files.name, &error),
                    },
                    Ok(Decision::Proposed(proposals)) => undecided.push((table, proposals)),
                    Err(_) if !table.sample.has_rows => skip_empty_table(table.files),
                    Err(error) => tally.fail(&table.files.name, &error),
                }
            }
            tables = confirm(undecided, tally).await?;
        }
        Ok(())
    }

    fn write_table(&self, table: &NewTable<'_>, feed: &Feed) -> Result<()> {
        let script = render::table(&table.names, feed, table.existing.is_none())?;
        output::create(&self.output.table_path(&self.target.table(&table.files.name)?), &script)?;
        for note in &feed.notes {
            print_note(&format!("table {}: {note}", table.files.name));
        }
        Ok(())
    }

    fn write_shared_scripts(&self, kind: Option<Kind>) -> Result<()> {
        output::create(&self.output.database_path(), &render::database(self.target)?)?;
        if let Some(stage) = &self.source.new_stage {
            // A single table is selected from among other files on purpose, or takes them all.
            let monitoring = render::Monitoring {
                flags: self.init.shared_flags(kind),
                ignore_pattern: Exclusions::whole_pattern(&self.init.exclude)?,
            };
            let has_all_files = self.init.tables.is_some() && self.source.workbook.is_none();
            let script = render::stage(stage, has_all_files.then_some(&monitoring))?;
            output::create(&self.output.stage_path(&stage.name), &script)?;
            if let Some(note) = self.export.connection().and_then(|connection| connection.script_note()) {
                print_note(note);
            }
        }
        if self.init.omits_alert {
            return Ok(());
        }
        self.output.write_alert(self.target)
    }
}

fn skip_empty_table(table: &TableFiles) {
    let text = format!(
        "table {} is skipped, because its files have no rows; run the command again when it has rows",
        table.name
    );
    print_diagnosed(Code::EMPTY_FILE, &text);
}

/// Returns the tables whose proposals the user has accepted, and reports the others.
async fn confirm<'a>(
    undecided: Vec<(NewTable<'a>, Vec<Proposal>)>,
    tally: &mut Tally,
) -> Result<Vec<NewTable<'a>>> {
    let mut accepted = Vec::new();
    let mut confirmation = prompt::Confirmation::default();
    for (mut table, proposals) in undecided {
        let name = &table.files.name;
        let evidence =
            proposals.iter().map(|proposal| proposal.evidence.as_str()).collect::<Vec<_>>().join("; ");
        let flags = proposals.iter().map(|proposal| proposal.flag(name)).collect::<Vec<_>>().join(" ");
        if confirmation.ask(&format!("{name}: {evidence}\nUse {flags}?")).await? {
            proposals.into_iter().for_each(|proposal| table.choices.accept(proposal));
            accepted.push(table);
        } else if !table.sample.has_rows {
            skip_empty_table(table.files);
        } else {
            tally.fail(
                &table.files.name,
                &Error::invalid(evidence).hint(format!("if that is right, add {flags}")),
            );
        }
    }
    Ok(accepted)
}
