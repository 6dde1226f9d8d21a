//! Loads into a keyed table: the files go into its change table, and a refresh follows.

use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use indicatif::HumanCount;
use stevedore_detect::plan::{Plan, TableDescription, TableKey, stored_envelope};
use stevedore_parser::ast::{KeyedAction, ObjectRef};
use stevedore_parser::{Statement, quote};
use stevedore_types::diagnostic::Code;
use stevedore_types::schema::checks::Check;
use stevedore_types::sql_type::SqlType;
use stevedore_types::uploaded_file::{local_part_of_upload, upload_prefix};
use stevedore_types::{Error, ErrorKind, Result, remedy};

use super::input::INPUT_PREFIX;
use super::interrupt::Interrupt;
use super::keyed_warnings::RefreshWarnings;
use super::remedies::{client_text, types_word};
use super::upload::Sending;
use super::{Column, Load, counted, print_diagnosed, print_message, print_note, rows_of, table_name};
use crate::client::Client;
use crate::shell::{Format, Options};

/// How many rows are read to find the directory that a table is loaded from.
const SAMPLED_ROWS: usize = 10_000;
const UNORDERED_UPLOADS: &str =
    "uploaded changes with equal sequences are ordered by file name without the directory";

/// The field by which CHANGE_FORMAT orders changes.
const CHANGE_SEQUENCE: &str = "_sequence";

/// The flags that define a keyed table.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeyOptions {
    pub key: Vec<String>,
    pub sequence_by: Vec<String>,
    pub delete_when: Option<String>,
    pub with_ties: bool,
}

impl KeyOptions {
    /// The clauses that follow FROM CHANGES. With a key, the files' CHANGE_FORMAT, in upper case, supplies those that the flags
    /// omit.
    pub(crate) fn clauses(&self, change_format: Option<&str>) -> String {
        self.clauses_with_scope(change_format, None)
    }

    /// `resync_scope` is the column after FOR EACH.
    pub(crate) fn clauses_with_scope(
        &self,
        change_format: Option<&str>,
        resync_scope: Option<&str>,
    ) -> String {
        let change_format = change_format.filter(|_| !self.key.is_empty());
        // `_resync` is comparable only with `_sequence`.
        let has_change_sequence = change_format.is_some()
            && self.sequence_by.iter().all(|name| name.eq_ignore_ascii_case(CHANGE_SEQUENCE));
        let delete_when = self.delete_when.as_deref().or(change_format.and(Some("_deleted")));
        let list = |word, names: &[String]| {
            let names: Vec<_> = names.iter().map(|name| quote::identifier(name)).collect();
            (!names.is_empty()).then(|| format!("{word} ({})", names.join(", ")))
        };
        let clauses = [
            list("ON", &self.key),
            match has_change_sequence {
                // A snapshot sends a row of a partition for its parent too, whose name usually sorts first.
                true => Some(format!(
                    "SEQUENCE BY ({})",
                    Vec::from_iter([CHANGE_SEQUENCE].into_iter().chain(resync_scope)).join(", ")
                )),
                false => list("SEQUENCE BY", &self.sequence_by),
            },
            self.with_ties.then(|| "WITH TIES".to_owned()),
            delete_when.map(|condition| format!("DELETE WHEN {condition}")),
            has_change_sequence.then(|| "RESYNC BY (_resync)".to_owned()),
            resync_scope.map(|column| format!("FOR EACH ({column})")),
            (change_format == Some("DEBEZIUM"))
                .then(|| "UNCHANGED VALUE '__debezium_unavailable_value'".to_owned()),
        ];
        clauses.into_iter().flatten().collect::<Vec<_>>().join(" ")
    }

    pub(crate) fn parsed_condition(&self) -> Result<Option<Check>> {
        let Some(text) = &self.delete_when else { return Ok(None) };
        let parsed =
            stevedore_parser::parse(&format!("CREATE TABLE t FROM CHANGES c ON (k) DELETE WHEN {text}"))
                .map_err(|error| error.without_position().context(client_text!("`--delete-when`")))?;
        let Statement::Keyed(statement) = parsed else { return Ok(None) };
        let KeyedAction::Create(create) = statement.action else { return Ok(None) };
        Ok(create.delete_when)
    }

    /// The delete condition in a form that ignores spacing and the case of names.
    fn condition(&self) -> Result<Option<String>> {
        Ok(self.parsed_condition()?.map(|check| check.sql))
    }

    /// The first flag that contradicts a table's definition. A flag that is omitted contradicts nothing.
    fn conflict(&self, table: &Self) -> Result<Option<&'static str>> {
        let lower = |names: &[String]| names.iter().map(|name| name.to_lowercase()).collect::<Vec<_>>();
        let mut keys = [lower(&self.key), lower(&table.key)];
        keys.iter_mut().for_each(|key| key.sort());
        let flags = [
            ("--key", !self.key.is_empty() && keys[0] != keys[1]),
            (
                "--sequence-by",
                !self.sequence_by.is_empty() && lower(&self.sequence_by) != lower(&table.sequence_by),
            ),
            ("--delete-when", self.delete_when.is_some() && self.condition()? != table.condition()?),
            ("--with-ties", self.with_ties && !table.with_ties),
        ];
        Ok(flags.into_iter().find_map(|(flag, differs)| differs.then_some(flag)))
    }
}

/// The keyed table that `--into` names, which may not exist yet.
pub(super) struct Keyed<'a> {
    client: &'a Client,
    load: &'a Load,
    flags: KeyOptions,
    /// The SQL names of both tables.
    table: String,
    changes: String,
    exists: AtomicBool,
    /// Whether the table has no sequence.
    is_by_name: bool,
    with_ties: bool,
    warnings: RefreshWarnings,
    /// Whether a warning since the last refresh has said that new rows do not reach the table.
    may_be_stale: AtomicBool,
}

impl<'a> Keyed<'a> {
    /// Returns the load to run, and the keyed table if the load is redirected to a change table.
    pub(super) async fn resolve(
        client: &'a Client,
        load: &'a Load,
        existing: Option<&TableDescription>,
    ) -> Result<(Load, Option<Self>)> {
        if load.key.is_none() && existing.is_none_or(|table| table.key.is_none()) {
            return Ok((load.clone(), None));
        }
        let table = table_name(&load.table, load.database.as_deref())?;
        let flags = load.key.clone().unwrap_or_default();
        let changes = short_name(&new_change_table(&stevedore_parser::parse_table_name(&table)?));
        let mut keyed = Self {
            client,
            load,
            flags,
            table,
            changes,
            exists: AtomicBool::new(existing.is_some()),
            is_by_name: false,
            with_ties: false,
            warnings: RefreshWarnings::default(),
            may_be_stale: AtomicBool::new(false),
        };
        let definition = match existing {
            Some(table) => keyed.check_existing(table)?,
            None => keyed.check_new()?,
        };
        keyed.changes = short_name(&definition.change_table);
        let follows_all_rows = definition.follows_all_rows();
        keyed.is_by_name = definition.sequence_by.is_empty() && !follows_all_rows;
        keyed.with_ties = definition.with_ties || follows_all_rows;
        // Those of earlier loads are not shown.
        keyed.warnings.take_new(client, &keyed.table).await;
        Ok((keyed.redirected()?, Some(keyed)))
    }

    pub(super) async fn find_change_table(&self) -> Result<Option<TableDescription>> {
        let (name, changes) = (&self.load.table, &self.changes);
        let description = self.client.find_table(changes).await?;
        // Otherwise the load would try to create a change table that the user cannot see.
        if description.is_none() && self.exists.load(Ordering::Relaxed) {
            return Err(Error::denied(format!(
                "loading into '{name}' needs INSERT on its change table {changes}"
            )));
        }
        Ok(description)
    }

    fn check_existing(&self, table: &TableDescription) -> Result<TableKey> {
        let name = &self.load.table;
        let Some(definition) = table.key.clone() else {
            return Err(Error::invalid(format!("table '{name}' already exists, and is not a keyed table"))
                .hint(client_text!("give `--into` the name of a new table")));
        };
        let TableKey { columns: key, sequence_by, delete_when, with_ties, .. } = definition.clone();
        let defined = KeyOptions { key, sequence_by, delete_when, with_ties };
        if let Some(flag) = self.flags.conflict(&defined)? {
            let sql =
                format!("FROM CHANGES {} {}", short_name(&definition.change_table), defined.clauses(None));
            return Err(Error::invalid(client_text!(
                "`{}` differs from the definition of '{}': {}",
                flag,
                name,
                sql
            ))
            .hint(client_text!("omit `{}`, or change the definition with CREATE OR REPLACE TABLE", flag)));
        }
        if self.load.partition_by.is_some() {
            print_note(&client_text!(
                "table {} already exists; `--partition-by` applies only to a new table",
                name
            ));
        }
        Ok(definition)
    }

    fn check_new(&self) -> Result<TableKey> {
        if !self.load.create {
            return Err(self.load.missing_table());
        }
        if self.flags.key.is_empty() && !self.flags.with_ties {
            return Err(Error::invalid(client_text!("a new keyed table needs `--key` or `--with-ties`")).hint(
                client_text!("`--key` names the columns that identify a row; `--with-ties` alone keeps the newest snapshot"),
            ));
        }
        self.flags.condition()?;
        let statement = stevedore_parser::parse(&self.create_statement()).map_err(Error::without_position)?;
        TableKey::from_statement(statement)
            .ok_or_else(|| Error::internal("the statement creates no keyed table"))
    }

    fn redirected(&self) -> Result<Load> {
        let Self { load, is_by_name, .. } = *self;
        if is_unnamed(load) && is_by_name {
            return Err(Error::invalid(format!(
                "table '{}' orders changes by file name, and standard input has none",
                load.table
            ))
            .hint(client_text!("use `--name`, or `--sequence-by` for a new table")));
        }
        Ok(Load { table: self.changes.clone(), database: None, partition_by: None, ..load.clone() })
    }

    /// An upload keeps only its base name and its `name=value` directories, so others below `folder` cannot order changes.
    pub(super) fn check_uploads(&self, folder: &Path, files: &[Sending]) -> Result<()> {
        let loses_directory = |sending: &&Sending| {
            let below = sending.file.path.strip_prefix(folder).ok().and_then(Path::parent);
            below.is_some_and(|path| path.iter().any(|name| !name.to_string_lossy().contains('=')))
        };
        let Some(Sending { shown, .. }) = files.iter().find(loses_directory) else { return Ok(()) };
        if self.is_by_name {
            return Err(Error::invalid(format!(
                "table '{}' orders changes by file name, but '{shown}' would be uploaded without its directory",
                self.load.table
            ))
            .hint(client_text!("use `--sequence-by` for a new table, or name the directories like day=2026-03-02")));
        }
        if !self.with_ties {
            print_note(UNORDERED_UPLOADS);
        }
        Ok(())
    }

    /// The names of uploads from different directories are not comparable. The server sees only the names.
    pub(super) async fn check_folder(&self, files: &[Sending]) -> Result<()> {
        let Some(file) = files.first().filter(|_| self.is_by_name || !self.with_ties) else { return Ok(()) };
        let mut earlier = match self.loaded_names().await {
            Ok(names) => names,
            // With a sequence, names decide only ties.
            Err(_) if !self.is_by_name => return Ok(()),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                print_note(
                    "file names order the changes, so always load from the same directory; checking that needs SELECT on the change table",
                );
                return Ok(());
            }
            Err(error) => return Err(error.without_position()),
        };
        earlier
            .retain(|upload| local_part_of_upload(upload).is_some() && !is_upload_from(upload, INPUT_PREFIX));
        let folders: Vec<&str> =
            file.known_as.split_inclusive('/').filter(|part| part.ends_with('/')).collect();
        let plain = folders.iter().rposition(|part| !part.contains('=')).map_or(0, |last| last + 1);
        let root = folders[..plain].concat();
        if earlier.is_empty() || earlier.iter().any(|upload| is_upload_from(upload, &root)) {
            return Ok(());
        }
        if !self.is_by_name {
            print_note(UNORDERED_UPLOADS);
            return Ok(());
        }
        Err(Error::invalid(format!(
            "table '{}' orders changes by file name, but '{}' is in another directory than the loaded files",
            self.load.table, file.shown
        ))
        .hint(client_text!(
            "always load from the same directory, or from standard input with a `--name` that sorts correctly"
        )))
    }

    /// A sample of the files whose rows the change table has.
    async fn loaded_names(&self) -> Result<Vec<String>> {
        let sample = format!("SELECT source$file AS name FROM {} LIMIT {SAMPLED_ROWS}", self.changes);
        let batches = self.client.query(&format!("SELECT DISTINCT name FROM ({sample})")).await?;
        Ok(rows_of(&batches)?.concat())
    }

    fn change_format(&self) -> Option<String> {
        change_format_in(self.load.format_options.as_deref()?)
    }

    fn clauses(&self) -> String {
        self.flags.clauses(self.change_format().as_deref())
    }

    /// The table is defined before the stage's format is known. Without the format's clauses, it would keep deleted rows.
    fn refuse_inherited_change_format(&self, plan: &Plan) -> Result<()> {
        match change_format_in(&plan.format.shown()) {
            Some(producer) if self.change_format().is_none() && !self.exists.load(Ordering::Relaxed) => {
                Err(Error::invalid(format!(
                    "the new keyed table '{}' needs the CHANGE_FORMAT of its files as a flag",
                    self.load.table
                ))
                .hint(client_text!("add `--format-options 'CHANGE_FORMAT = {}'`", producer)))
            }
            _ => Ok(()),
        }
    }

    fn create_statement(&self) -> String {
        let partitioning = self.load.partition_by.as_ref().map(|fields| format!(" PARTITION BY ({fields})"));
        let clauses = self.clauses() + &partitioning.unwrap_or_default();
        format!("CREATE TABLE {} FROM CHANGES {} {clauses}", self.table, self.changes)
    }

    /// The statement that creates the table, unless it exists.
    pub(super) fn pending_statement(&self) -> Option<String> {
        (!self.exists.load(Ordering::Relaxed)).then(|| self.create_statement())
    }

    pub(super) fn is_external(&self) -> bool {
        super::is_external(&self.table).unwrap_or(false)
    }

    /// Makes the key and sequence columns of a new change table NOT NULL.
    pub(super) fn require_columns(&self, plan: &mut Plan) -> Result<()> {
        self.refuse_inherited_change_format(plan)?;
        let Some(columns) = &mut plan.new_columns else { return Ok(()) };
        let change_sequence = self.change_format().map(|_| CHANGE_SEQUENCE.to_owned());
        let names = || self.flags.key.iter().chain(&self.flags.sequence_by).chain(&change_sequence);
        if let Some(name) = names().find(|name| !columns.iter().any(|column| column.has_name(name))) {
            let mut hint = format!("their columns are {}", Column::in_sql(columns));
            if let Some(producer) = stored_envelope(columns) {
                hint += &client_text!(
                    "; if they are change files, add `--format-options 'CHANGE_FORMAT = {}'`",
                    producer
                );
            }
            return Err(Error::invalid(format!("the files have no column '{name}'")).hint(hint));
        }
        for column in columns.iter_mut().filter(|column| names().any(|name| column.has_name(name))) {
            if matches!(column.ty, SqlType::Float32 | SqlType::Float64) {
                let Column { name, ty, .. } = column;
                return Err(Error::invalid(format!(
                    "column '{name}' is {ty}, so it cannot be a key or sequence"
                ))
                .hint(client_text!(
                    "give it an exact type, such as `--types {}`",
                    types_word([(name.as_str(), "DECIMAL(38,9)")])
                )));
            }
            if column.ty == SqlType::String && self.flags.sequence_by.iter().any(|name| column.has_name(name))
            {
                print_note(&client_text!(
                    "sequence column '{}' is VARCHAR, in which 10 sorts before 9; `--types` sets another type",
                    column.name
                ));
            }
            column.nullable = false;
        }
        Ok(())
    }

    /// Creates the table, unless it exists. This precedes the load, so that a wrong definition loads nothing.
    pub(super) async fn create(&self) -> Result<()> {
        let Some(sql) = self.pending_statement() else { return Ok(()) };
        match self.client.query(&sql).await.map_err(Error::without_position) {
            Ok(_) => self.announce(),
            // Another load created the table first.
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                let table = self.client.find_table(&self.table).await?;
                let definition = self.check_existing(&table.ok_or_else(|| self.load.hidden_table())?)?;
                if short_name(&definition.change_table) != self.changes {
                    return Err(error);
                }
            }
            Err(error) => return Err(error),
        }
        self.exists.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn announce(&self) {
        let (table, changes) = (&self.load.table, &self.changes);
        print_message(&format!("created table {table} FROM CHANGES {changes} {}", self.clauses()));
        if self.is_by_name {
            print_note(&client_text!(
                "without `--sequence-by`, the file whose name below the loaded directory sorts last has the latest rows"
            ));
        }
    }

    /// Drops the table, so that a change table that this load has created can be dropped.
    pub(super) async fn drop_table(&self) -> Result<()> {
        if self.exists.load(Ordering::Relaxed) {
            self.client.query(&format!("DROP TABLE {}", self.table)).await?;
            self.exists.store(false, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Whether automatic refreshes work. They do not if it is the owner who lacks a privilege.
    async fn is_healthy(&self) -> Result<bool> {
        let ObjectRef { database, name } = stevedore_parser::parse_table_name(&self.table)?;
        let healthy = vec![database.unwrap_or_else(|| "default".to_owned()), name];
        let sql = "SELECT database, name FROM system.keyed_tables WHERE error IS NULL";
        Ok(rows_of(&self.client.query(sql).await?)?.contains(&healthy))
    }

    /// Takes the code of a note that the load has printed.
    pub(super) fn after_note(&self, code: &Code) {
        if [Code::CHANGED_FILE, Code::OUTDATED_CHANGES, Code::STALE_KEYED_TABLE].contains(code) {
            self.may_be_stale.store(true, Ordering::Relaxed);
        }
        if *code == Code::CHANGED_FILE {
            let remedy = if self.is_by_name {
                remedy!("give it a name that sorts later")
            } else {
                remedy!("use `--on-change append`")
            };
            print_note(&client_text!(
                "`--on-change replace` also removes the keys that only the earlier version has; if the file has only new changes, {}",
                remedy
            ));
        }
    }

    /// Waits until the table has all loaded changes.
    pub(super) async fn refresh(
        &self,
        interrupt: &Interrupt,
        options: &Options,
        out: &mut (dyn Write + Send),
    ) -> Result<()> {
        // If no file was new, no job has needed the table.
        self.create().await?;
        let (name, sql) = (&self.load.table, format!("ALTER TABLE {} REFRESH", self.table));
        let result = tokio::select! {
            result = self.client.query(&sql) => result.map_err(Error::without_position),
            () = interrupt.asked() => Err(Error::cancelled("interrupted")),
        };
        let is_denied = result.as_ref().is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
        if is_denied && self.is_healthy().await.unwrap_or(false) {
            print_note(&format!("table {name} refreshes automatically; waiting for it needs INSERT"));
            return Ok(());
        }
        let batches = result.map_err(|error| {
            error.context(format!(
                "the files are loaded into {}, but {name} is not refreshed yet",
                self.changes
            ))
        })?;
        let counts: Vec<u64> = rows_of(&batches)?.concat().iter().filter_map(|n| n.parse().ok()).collect();
        let changes = match counts[..] {
            [inserted, updated, deleted, ..] if inserted + updated + deleted > 0 => format!(
                ": {} inserted, {} updated, {} deleted",
                counted(inserted, "row"),
                HumanCount(updated),
                HumanCount(deleted)
            ),
            _ => String::new(),
        };
        for note in self.warnings.take_new(self.client, &self.table).await {
            self.after_note(&note.diagnostic.code);
            print_diagnosed(note.diagnostic, &note.text);
        }
        let state = match self.may_be_stale.swap(false, Ordering::Relaxed) {
            true => "is refreshed, but may lack new rows (see the warnings)",
            false => "is up to date",
        };
        if options.format == Format::Table {
            // A closed pipe must not fail a load that has committed.
            let _ = writeln!(out, "{name} {state}{changes}");
        }
        Ok(())
    }
}

/// The CHANGE_FORMAT in a list of format options, in upper case.
fn change_format_in(format_options: &str) -> Option<String> {
    let options = stevedore_detect::options(format_options)?;
    let (_, value) = options.iter().rfind(|(name, _)| name == "CHANGE_FORMAT")?;
    Some(value.trim_matches('\'').to_ascii_uppercase()).filter(|value| value != "NONE")
}

fn is_unnamed(load: &Load) -> bool {
    load.sources == ["-"] && load.name.is_none()
}

/// Whether the local path, of which an upload has a hash, was `root` followed by `name=value` directories and the file's name.
fn is_upload_from(upload: &str, root: &str) -> bool {
    let local = local_part_of_upload(upload).unwrap_or_default();
    // Its first directories may be part of the root.
    let parts: Vec<&str> = local.split_inclusive('/').collect();
    (0..parts.len())
        .any(|first| upload.starts_with(&upload_prefix(&format!("{root}{}", parts[first..].concat()))))
}

/// A change table must be in the cluster's own catalog.
fn new_change_table(table: &ObjectRef) -> ObjectRef {
    match &table.database {
        Some(external) if external.contains('.') => {
            ObjectRef { database: None, name: format!("{table}_changes").replace('.', "_") }
        }
        database => ObjectRef { database: database.clone(), name: format!("{}_changes", table.name) },
    }
}

/// One spelling for each table, because the name is part of the request that an idempotency key identifies.
fn short_name(table: &ObjectRef) -> String {
    match table.database.as_deref() {
        None | Some("default") => quote::identifier(&table.name),
        Some(database) => quote::table_name(database, &table.name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_format_supplies_the_clauses_that_the_flags_omit() {
        let clauses = |flags: &KeyOptions, options| flags.clauses(change_format_in(options).as_deref());
        let mut flags = KeyOptions { key: vec!["sku".to_owned()], ..KeyOptions::default() };
        let defaults = "ON (sku) SEQUENCE BY (_sequence) DELETE WHEN _deleted RESYNC BY (_resync)";
        assert_eq!(clauses(&flags, "TYPE = CSV"), "ON (sku)");
        assert_eq!(clauses(&flags, "TYPE = CSV CHANGE_FORMAT = DMS"), defaults);
        assert_eq!(
            clauses(&flags, "change_format = 'debezium'"),
            format!("{defaults} UNCHANGED VALUE '__debezium_unavailable_value'")
        );
        flags.sequence_by = vec!["lsn".to_owned()];
        assert_eq!(clauses(&flags, "CHANGE_FORMAT = DMS"), "ON (sku) SEQUENCE BY (lsn) DELETE WHEN _deleted");
    }
}
