//! Tab completion of keywords and of object names from the server.
//!
//! `stevedore_sql` determines what can appear at the cursor. Names are fetched on demand with SHOW and DESC in the same
//! session, and cached until the next statement. Nothing is fetched inside a transaction, because a failed statement would
//! abort it.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use rustyline::Context;
use rustyline::completion::{Completer, Pair};
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::validate::Validator;
use stevedore_parser::ast::ObjectRef;
use stevedore_parser::completion::{Names, expected, table_functions};
use stevedore_parser::quote;
use stevedore_types::Result;
use tokio::runtime::Handle;

use crate::client::Client;

/// Timeout for fetching names.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The files of a stage that one completion lists.
const MAX_FILES: usize = 1000;

/// The helper of the line editor.
pub(super) struct Completion {
    catalog: Catalog,
    /// The statement's lines before the one being edited.
    before: String,
}

impl Completion {
    pub(super) fn new(client: Client, runtime: Handle) -> Self {
        let (known, functions) = (RefCell::default(), OnceCell::new());
        Self {
            catalog: Catalog { client, runtime, known, functions, is_silent: false },
            before: String::new(),
        }
    }

    /// Resets the state for a new statement.
    pub(super) fn begin(&mut self, in_transaction: bool) {
        self.before.clear();
        self.catalog.is_silent = in_transaction;
        if !in_transaction {
            self.catalog.known.get_mut().clear();
        }
    }

    /// Records the text that the next line continues.
    pub(super) fn continue_after(&mut self, text: &str) {
        text.clone_into(&mut self.before);
    }
}

/// Returns the SQL prefix that is equivalent to a shell command, and the offset of the command's argument.
fn spelled_out(line: &str) -> Option<(&'static str, usize)> {
    let (command, _) = line.split_once(' ')?;
    let sql = match command {
        "\\d" | "\\d+" | ".schema" => "DESC TABLE ",
        "\\c" | "\\u" => "USE ",
        _ => return None,
    };
    Some((sql, command.len() + 1))
}

/// The stage and the path, if the text ends within `@stage/path`.
fn stage_path(text: &str) -> Option<(&str, &str)> {
    text.rsplit([' ', '(', '\'']).next()?.strip_prefix('@')?.split_once('/')
}

/// The paths that begin with `typed`, each up to the end of its next segment.
fn next_segments(typed: &str, paths: &[String]) -> Vec<Pair> {
    let segments = paths.iter().filter_map(|path| path.strip_prefix(typed)?.split_inclusive('/').next());
    let segments: BTreeSet<&str> = segments.collect();
    let path = |segment| format!("{typed}{segment}");
    segments.into_iter().map(path).map(|path| Pair { display: path.clone(), replacement: path }).collect()
}

impl Completer for Completion {
    type Candidate = Pair;

    fn complete(&self, line: &str, place: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<Pair>)> {
        let (before, skipped) = match spelled_out(line) {
            Some((sql, skipped)) if self.before.is_empty() => (sql, skipped),
            None if self.before.is_empty() && line.starts_with(['\\', '.']) => {
                return Ok((place, Vec::new()));
            }
            _ => (self.before.as_str(), 0),
        };
        if place < skipped {
            return Ok((place, Vec::new()));
        }
        if let Some((stage, path)) = stage_path(line.get(..place).unwrap_or(line)) {
            return Ok((place - path.len(), next_segments(path, &self.catalog.files(stage, path))));
        }
        let text = format!("{before}{}", line.get(skipped..).unwrap_or(""));
        let expected = expected(&text, place - skipped + before.len());
        let Some(start) = (expected.start + skipped).checked_sub(before.len()) else {
            return Ok((place, Vec::new()));
        };
        let typed = line.get(start..place).unwrap_or("");
        let names = expected.names.map_or_else(Vec::new, |names| self.catalog.names(&names, typed));
        Ok((start, candidates(typed, &names, &expected.words)))
    }
}

/// Returns the completions of the typed word: names first, then keywords in the case that the user typed.
fn candidates(typed: &str, names: &[String], keywords: &[&str]) -> Vec<Pair> {
    let begins =
        |known: &str| known.get(..typed.len()).is_some_and(|begun| begun.eq_ignore_ascii_case(typed));
    let plain = |text: String| Pair { display: text.clone(), replacement: text };
    let is_lower = typed.chars().any(|c| c.is_ascii_lowercase());
    let mut keywords: Vec<&&str> = keywords.iter().filter(|word| begins(word)).collect();
    keywords.sort_unstable();
    keywords.dedup();
    let keywords = keywords.into_iter().map(|word| match is_lower {
        true => word.to_ascii_lowercase(),
        false => (**word).to_owned(),
    });
    let named = names.iter().filter(|name| begins(name.trim_start_matches(['"', '@']))).cloned();
    named.chain(keywords).map(plain).collect()
}

/// The names of the server's objects.
struct Catalog {
    client: Client,
    runtime: Handle,
    /// Cached results, by statement.
    known: RefCell<HashMap<String, Vec<String>>>,
    functions: OnceCell<Vec<String>>,
    /// Whether queries to the server are suspended.
    is_silent: bool,
}

impl Catalog {
    fn names(&self, names: &Names, typed: &str) -> Vec<String> {
        match names {
            Names::Tables(database) => self.tables(database.as_deref()),
            Names::Relations => {
                let functions =
                    table_functions().filter(|_| !typed.is_empty()).map(|name| format!("{name}("));
                [self.tables(None), self.locations(), functions.collect()].concat()
            }
            Names::Databases => self.ask("SHOW DATABASES", "name"),
            Names::Stages => self.ask("SHOW STAGES", "name"),
            Names::Locations => self.locations(),
            Names::Streams => self.ask("SHOW STREAMS", "name"),
            Names::Connections => self.ask("SHOW CONNECTIONS", "name"),
            Names::FileFormats => self.ask("SHOW FILE FORMATS", "name"),
            Names::Tasks => self.ask("SHOW TASKS", "name"),
            Names::Pipes => self.ask("SHOW PIPES", "name"),
            Names::Users => self.ask("SHOW USERS", "name"),
            Names::Columns(tables, functions) => {
                let mut columns: Vec<String> = tables.iter().flat_map(|table| self.columns(table)).collect();
                columns.sort_unstable();
                columns.dedup();
                // There are hundreds of functions, so offer them only once the user has typed a prefix.
                if *functions && !typed.is_empty() {
                    columns.extend(self.functions().iter().map(|name| format!("{name}(")));
                }
                columns
            }
        }
    }

    /// Some of the files of a stage whose paths begin with `prefix`.
    fn files(&self, stage: &str, prefix: &str) -> Vec<String> {
        let location = quote::literal(&format!("@{stage}/{prefix}"));
        self.values(&format!("SELECT name FROM list_stage(location => {location}) LIMIT {MAX_FILES}"), "name")
    }

    fn locations(&self) -> Vec<String> {
        self.ask("SHOW STAGES", "name").iter().map(|name| format!("@{name}")).collect()
    }

    fn tables(&self, database: Option<&str>) -> Vec<String> {
        let clause = match database {
            Some(database) if !self.is_database(database) => return Vec::new(),
            Some(database) => format!(" FROM {}", quote::name(database)),
            None => String::new(),
        };
        ["TABLES", "VIEWS", "STREAMS"]
            .iter()
            .flat_map(|kind| self.ask(&format!("SHOW {kind}{clause}"), "name"))
            .collect()
    }

    fn columns(&self, table: &ObjectRef) -> Vec<String> {
        let spelled = spelled(&table.name);
        if !self.tables(table.database.as_deref()).contains(&spelled) {
            return Vec::new();
        }
        let database =
            table.database.as_deref().map_or(String::new(), |name| format!("{}.", quote::name(name)));
        self.ask(&format!("DESC TABLE {database}{spelled}"), "Field")
    }

    fn is_database(&self, name: &str) -> bool {
        self.ask("SHOW DATABASES", "name").contains(&spelled(name))
    }

    fn functions(&self) -> &[String] {
        self.functions.get_or_init(|| stevedore_query::function_names().unwrap_or_default())
    }

    /// Returns one column of a statement's result as SQL names. Returns nothing if the statement fails or times out.
    fn ask(&self, sql: &str, column: &str) -> Vec<String> {
        self.values(sql, column).iter().map(|name| spelled(name)).collect()
    }

    fn values(&self, sql: &str, column: &str) -> Vec<String> {
        if let Some(known) = self.known.borrow().get(sql) {
            return known.clone();
        }
        if self.is_silent {
            return Vec::new();
        }
        let asked = async { tokio::time::timeout(TIMEOUT, read(&self.client, sql, column)).await };
        let Ok(Ok(names)) = self.runtime.block_on(asked) else { return Vec::new() };
        self.known.borrow_mut().insert(sql.to_owned(), names.clone());
        names
    }
}

async fn read(client: &Client, sql: &str, column: &str) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for batch in client.query(sql).await? {
        if let Ok(index) = batch.schema().index_of(column) {
            let columns = super::cells(&batch)?;
            names.extend(columns.get(index).into_iter().flatten().cloned());
        }
    }
    Ok(names)
}

/// Formats a name for SQL, with quotes only if it needs them.
fn spelled(name: &str) -> String {
    let is_plain = name.starts_with(|c: char| c.is_ascii_lowercase() || c == '_')
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    if is_plain { name.to_owned() } else { quote::name(name) }
}

impl Validator for Completion {}
impl Hinter for Completion {
    type Hint = String;
}
impl Highlighter for Completion {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_come_first_and_keywords_in_the_case_they_were_begun_in() {
        let names = ["order_id", "\"Order Date\"", "name"].map(str::to_owned);
        let shown = |typed: &str| -> Vec<String> {
            candidates(typed, &names, &["ORDER BY", "WHERE"])
                .into_iter()
                .map(|pair| pair.replacement)
                .collect()
        };
        assert_eq!(shown("or"), ["order_id", "\"Order Date\"", "order by"]);
        assert_eq!(shown("W"), ["WHERE"]);
        assert_eq!(shown("").len(), 5);
        assert_eq!(shown("ö"), Vec::<String>::new());
    }

    #[test]
    fn names_have_quotes_where_they_need_them() {
        assert_eq!(["t_1", "T", "1t", "a b"].map(spelled), ["t_1", "\"T\"", "\"1t\"", "\"a b\""]);
    }

    #[test]
    fn a_stage_path_completes_one_segment_at_a_time() {
        assert_eq!(stage_path("COPY INTO t FROM @landing/2024/0"), Some(("landing", "2024/0")));
        assert_eq!(["LIST @landing", "SELECT a/b", "LIST @landing/a "].map(stage_path), [None; 3]);
        let paths = ["2024/01/a.csv", "2024/01/b.csv", "2024/02.csv", "2025/c.csv"].map(str::to_owned);
        let found: Vec<String> =
            next_segments("2024/0", &paths).into_iter().map(|pair| pair.replacement).collect();
        assert_eq!(found, ["2024/01/", "2024/02.csv"]);
    }
}
