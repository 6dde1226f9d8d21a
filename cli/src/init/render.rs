//! The text of the scripts. A name or path from the files never ends a string or a comment, and never becomes a variable.

use stevedore_detect::feed::{self, Feed, comment, pattern_clause};
use stevedore_detect::plan::{Choice, Files};
use stevedore_types::quote::{self, literal};
use stevedore_types::{Error, Result};

use super::names::{Names, Target};
use super::source::NewStage;
use crate::apply::{KEEP_DIRECTIVE, WEBHOOK_VARIABLE, escape_placeholders};

/// Spark with Iceberg before 1.10 cannot read the default encodings.
const EXTERNAL_ENCODING: &str = "STORAGE_SERIALIZATION_POLICY = COMPATIBLE";
/// Stevedore does not compact external tables, so they get fewer commits.
const EXTERNAL_DELAY: &str = "MAX_DELAY = 1 MINUTE";

const FLAGS_DIRECTIVE: &str = "-- stevedore: init";

fn statement(comments: &[String], sql: &str) -> Result<String> {
    let comments: String = comments.iter().map(|text| comment(text)).collect();
    Ok(format!("\n{comments}{};\n", escape_placeholders(sql)?))
}

pub(super) fn database(target: &Target) -> Result<String> {
    escape_placeholders(&format!("CREATE DATABASE IF NOT EXISTS {};\n", target.database_in_sql()))
}

pub(super) fn alert(target: &Target) -> Result<String> {
    Ok(comment("Reports held files, stalled pipes and schema changes. The template is for Slack.")
        + &alert_statement(target)?)
}

pub(super) fn inactive_alert(target: &Target) -> Result<String> {
    let advice =
        format!("To be alerted, set {WEBHOOK_VARIABLE}, and uncomment this or run stevedore init again.");
    Ok([advice.as_str(), ""]
        .into_iter()
        .chain(alert_statement(target)?.lines())
        .map(|line| if line.is_empty() { "\n".to_owned() } else { comment(line) })
        .collect())
}

fn alert_statement(target: &Target) -> Result<String> {
    // The change tables of an external database, and so their pipes, belong to another one.
    let scope = match target.catalog() {
        Some(_) => "CLUSTER".to_owned(),
        None => escape_placeholders(&format!("DATABASE {}", target.database_in_sql()))?,
    };
    Ok(feed::alert_statement(&target.prefix(), &format!("${{{WEBHOOK_VARIABLE}}}"), &scope))
}

/// What the stage of several tables needs to report new ones, and `stevedore fix` to write their scripts.
pub(super) struct Monitoring {
    pub(super) flags: Vec<String>,
    pub(super) ignore_pattern: Option<String>,
}

/// The flags that the script of a stage has recorded.
pub(crate) fn recorded_flags(script: &str) -> Option<Result<Vec<String>>> {
    let json = script.lines().find_map(|line| line.strip_prefix(FLAGS_DIRECTIVE))?;
    let invalid = |error| {
        Error::invalid(format!("'{FLAGS_DIRECTIVE}' must be followed by a JSON array of flags: {error}"))
    };
    Some(serde_json::from_str(json).map_err(invalid))
}

pub(super) fn stage(stage: &NewStage, monitoring: Option<&Monitoring>) -> Result<String> {
    let mut script = source_comment(&stage.url);
    if let Some(Monitoring { flags, .. }) = monitoring {
        script += &comment(
            "Files that no pipe loads are reported. For a new table, stevedore fix uses these flags:",
        );
        script += &format!("{FLAGS_DIRECTIVE} {}\n", serde_json::json!(flags));
    }
    if stage.connection.iter().any(|option| option.variable.is_some()) {
        script += &comment(
            "stevedore apply reads the variables from its environment, unless --var or --secret sets them.",
        );
    }
    script += &escape_placeholders(&format!(
        "CREATE OR ALTER STAGE {} URL = {}",
        stage.sql_name(),
        literal(&stage.url)
    ))?;
    if !stage.connection.is_empty() {
        script += " CONNECTION = (\n";
        for option in &stage.connection {
            let value = match option.variable {
                Some(variable) => format!("'${{{variable}}}'"),
                None => escape_placeholders(&literal(&option.value))?,
            };
            script += &format!("    {} = {value}\n", option.name);
        }
        script += ")";
    }
    if let Some(Monitoring { ignore_pattern, .. }) = monitoring {
        script += "\n    MONITOR_FILES = TRUE";
        if let Some(pattern) = ignore_pattern {
            script += &escape_placeholders(&format!(" IGNORE_PATTERN = {}", literal(pattern)))?;
        }
    }
    Ok(script + ";\n")
}

/// The first line of a script. It still identifies the files after the user has put variables into the statements.
fn source_comment(source: &str) -> String {
    comment(&format!("Source: {source}"))
}

fn has_source_comment(script: &str, source: &str) -> bool {
    let expected = source_comment(source);
    script.lines().any(|line| line.trim_end() == expected.trim_end())
}

pub(super) fn mentions_url(script: &str, url: &str) -> bool {
    has_source_comment(script, url) || script.contains(&literal(url))
}

pub(super) fn mentions_files(script: &str, files: &Files) -> bool {
    let has_clauses = script.contains(&literal(&files.location))
        && pattern_clause(files).is_none_or(|clause| script.contains(&clause));
    has_clauses || has_source_comment(script, &describe_files(files))
}

pub(super) fn describe_files(files: &Files) -> String {
    match &files.choice {
        Choice::Pattern(pattern) => format!("{}{pattern}", files.location),
        _ => files.location.clone(),
    }
}

/// `is_new` says whether the script defines the table that the files load into.
pub(super) fn table(names: &Names, feed: &Feed, is_new: bool) -> Result<String> {
    let mut script = source_comment(&describe_files(&feed.files));
    script += &format!("{KEEP_DIRECTIVE}\n");
    script.extend(feed.notes.iter().map(|note| comment(&format!("Check: {note}"))));
    let loaded_table = names.change_table.as_ref().unwrap_or(&names.table);
    let mut sql = format!("CREATE OR ALTER {}", feed.table_definition(loaded_table));
    // A follower copies row groups only if they have its own encodings.
    if names.is_external && feed.keyed_clauses.is_empty() {
        sql += &format!(" {EXTERNAL_ENCODING}");
    }
    let comments = ["Up to 10 GB, the table is rewritten if a number or date needs a wider type.".to_owned()];
    if is_new {
        script += &statement(&comments, &sql)?;
    }
    if let Some(change_table) = &names.change_table {
        let mut sql = format!("CREATE OR ALTER TABLE {} FROM CHANGES {change_table}", names.table);
        if !feed.keyed_clauses.is_empty() {
            sql += &format!("\n    {}", feed.keyed_clauses);
        }
        if names.is_external {
            sql += &format!("\n    {EXTERNAL_DELAY} {EXTERNAL_ENCODING}");
        }
        script += &statement(&feed.keyed_comments, &sql)?;
    }
    if !feed.checked_key.is_empty() {
        script += &key_check(names, &feed.checked_key)?;
    }
    let sql = format!("CREATE OR ALTER {}", feed.pipe_definition(&names.pipe, loaded_table));
    Ok(script + &statement(&feed.pipe_comments, &sql)?)
}

/// A task that fails, and so appears among the problems, for as long as the table has a duplicate key.
fn key_check(names: &Names, key: &[String]) -> Result<String> {
    let Names { table, check_task: task, check_stream: stream, .. } = names;
    let columns: Vec<String> = key.iter().map(|name| quote::name(name)).collect();
    let values: Vec<String> = columns.iter().map(|name| format!("{name}::VARCHAR")).collect();
    let values = values.join(", ");
    let columns = columns.join(", ");
    let problem = literal(&format!("the key ({}) of {table} is not unique: (", key.join(", ")));
    let key_value = format!("concat_ws(', ', {values})");
    // An external table has no source columns, streams or transactions.
    let files = match names.is_external {
        true => "'the newest snapshot'".to_owned(),
        // Keeping file names for every key would take several times as long as finding one that repeats.
        false => format!(
            "(
            SELECT concat_ws(' and ', min(source$file), nullif(max(source$file), min(source$file)))
            FROM {table} WHERE {key_value} = :duplicate.key_value)"
        ),
    };
    let check = format!(
        "    FOR duplicate IN
        SELECT {key_value} AS key_value FROM {table} GROUP BY {columns} HAVING count(*) > 1 LIMIT 1
    DO
        LET found_in := {files};
        THROW {problem} || duplicate.key_value || ') repeats in '
            || found_in || '; correct the file, or remove its rows with REVERT FILE';
    END FOR;"
    );
    let definition = if names.is_external {
        format!("CREATE OR ALTER TASK {task} SCHEDULE = 1 HOUR AS BEGIN\n{check}\nEND")
    } else {
        format!(
            "CREATE OR ALTER STREAM {stream} ON TABLE {table} APPEND_ONLY = FALSE;
CREATE OR ALTER TASK {task} WHEN stream_status({}) AS BEGIN
    BEGIN TRANSACTION;
    CONSUME STREAM {stream};
{check}
    COMMIT;
END",
            literal(stream)
        )
    };
    statement(
        &["If a snapshot repeats a key, all of its rows are kept, and this task reports a problem."
            .to_owned()],
        &format!("{definition};\nALTER TASK {task} RESUME"),
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_types::schema::Column;
    use stevedore_types::sql_type::SqlType;

    use super::*;
    use crate::apply::{Variables, read};
    use crate::init::Kind;

    fn render(into: &str, kind: Kind, text: &str) -> String {
        let files = Files { location: format!("@s/{text}/"), choice: Choice::All };
        let columns = feed::Columns { list: vec![Column::new(text, SqlType::Int32)], ..Default::default() };
        let feed = Feed {
            keyed_clauses: "WITH TIES".to_owned(),
            notes: vec![text.to_owned()],
            checked_key: vec![text.to_owned()],
            ..Feed::new(files, "TYPE = CSV".to_owned(), columns)
        };
        let script =
            table(&Target::parse(into, true).unwrap().names("t", kind).unwrap(), &feed, true).unwrap();
        assert!(mentions_files(&script, &feed.files));
        script
    }

    #[test]
    fn names_add_no_statement_and_no_variable() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for text in ["check", "primary", "a'; b", "a\"; b", "a\nUSE b;", "${a}", "$${a}", "/* a", "a\\"] {
            std::fs::write(&file, render("shop", Kind::Snapshots, text)).unwrap();
            let steps = read(&[file.path().to_owned()], &mut Variables::default());
            assert_eq!(steps.map(|steps| steps.len()).map_err(|error| error.to_string()), Ok(6), "{text}");
        }
    }

    #[test]
    fn only_an_external_table_gets_the_compatible_encodings() {
        for (into, kind, expected) in [
            ("lake.shop", Kind::Append, Some(1)),
            ("lake.shop", Kind::Snapshots, Some(1)),
            ("shop", Kind::Snapshots, None),
        ] {
            let script = render(into, kind, "id");
            assert_eq!(
                script.split(';').position(|sql| sql.contains(EXTERNAL_ENCODING)),
                expected,
                "{script}"
            );
        }
    }
}
