//! A table that the user has defined. Its script has only the pipe, because an inferred definition would remove its constraints.

use stevedore_detect::Header;
use stevedore_detect::feed::Feed;
use stevedore_detect::plan::{Plan, TableDescription};
use stevedore_types::drift::EMPTY_COLUMN;
use stevedore_types::schema::Column;
use stevedore_types::wording::counted;
use stevedore_types::{Error, Result, remedy};

use super::feed::{DATE_COLUMN, SNAPSHOT_COLUMN};
use super::names::Names;
use super::sample::query;
use crate::client::Client;

/// The table that the files load into.
pub(super) struct ExistingTable {
    /// A SQL name.
    pub(super) name: String,
    pub(super) description: TableDescription,
    has_rows: bool,
}

impl ExistingTable {
    /// # Errors
    /// The script would redefine a table or a pipe.
    pub(super) async fn find(client: &Client, names: &Names) -> Result<Option<Self>> {
        if let Some(change_table) = &names.change_table
            && client.find_table(&names.table).await?.is_some()
        {
            return Err(Error::already_exists(format!("{} already exists, and the script would redefine it", names.table)).hint(
                format!("choose another --into, or drop it; to use your own columns, declare them in {change_table}, which the files load into"),
            ));
        }
        let name = names.change_table.as_ref().unwrap_or(&names.table);
        let Some(description) = client.find_table(name).await? else { return Ok(None) };
        if description.key.is_some() {
            return Err(Error::invalid(format!(
                "{name} already exists, and takes its rows from another table"
            ))
            .hint("give that table as --into"));
        }
        let pipes = query(client, "SELECT name FROM system.pipes").await?.concat();
        if pipes.iter().any(|pipe| pipe == names.pipe.trim_matches('"')) {
            return Err(Error::already_exists(format!("{name} and its pipe {} already exist", names.pipe))
                .hint("use the --output of the earlier run, or write their script from SHOW CREATE PIPE"));
        }
        // A user who may only insert cannot tell.
        let is_empty =
            query(client, &format!("SELECT 1 FROM {name} LIMIT 1")).await.is_ok_and(|rows| rows.is_empty());
        Ok(Some(Self { name: name.clone(), description, has_rows: !is_empty }))
    }

    /// Without the columns that a script fills by itself.
    pub(super) fn file_columns(&self) -> Vec<Column> {
        let is_computed =
            |column: &&Column| [DATE_COLUMN, SNAPSHOT_COLUMN, EMPTY_COLUMN].contains(&column.name.as_str());
        self.description.columns.iter().filter(|column| !is_computed(column)).cloned().collect()
    }

    /// Makes a format without a header say so, so that the pipe need not judge the first line of each file.
    ///
    /// # Errors
    /// No file could load.
    pub(super) fn adapt(&self, plan: &mut Plan) -> Result<()> {
        let (name, columns) = (&self.name, self.file_columns());
        if plan.format.has_option("CHANGE_FORMAT") {
            return Err(Error::not_supported(format!(
                "a pipe with a CHANGE_FORMAT for the existing table {name}"
            ))
            .hint("let init define the table, with another --into, and edit the types in its script"));
        }
        if plan.field_count == 0 {
            return Ok(());
        }
        if plan.format.has_header() {
            let aliases = &self.description.field_options.aliases;
            let mut names = columns.iter().flat_map(|column| aliases.names_of(&column.name));
            if names.any(|name| plan.header_names.contains(&name.to_lowercase())) {
                return Ok(());
            }
            let header = plan.format.skipped_lines().parse::<u64>().unwrap_or_default() + 1;
            return Err(Error::invalid(format!(
                "the header ({}) names no column of {name}",
                plan.header_names.join(", ")
            ))
            .suggest(remedy!(
                "use `SKIP_HEADER = {} PARSE_HEADER = FALSE` to load the fields in their order",
                header
            )));
        }
        plan.format = plan.format.clone().with_header(Header::No);
        let taken = if plan.target_columns.is_empty() { columns.len() } else { plan.target_columns.len() };
        if plan.format.allows_ragged_rows() || plan.field_count == taken {
            return Ok(());
        }
        let fields = counted(plan.field_count as u64, "field");
        Err(Error::invalid(format!(
            "the files have {fields} and no header, but {name} has {}",
            counted(taken as u64, "column")
        ))
        .hint("name the column of each field with --columns"))
    }

    /// # Errors
    /// The pipe or the keyed table needs a column that the table lacks.
    pub(super) fn complete(&self, feed: &mut Feed, is_keyed: bool) -> Result<()> {
        let Self { name, description, .. } = self;
        let position =
            |column: &Column| description.columns.iter().position(|own| own.has_name(&column.name));
        if let Some(column) = feed.columns.iter().find(|column| is_keyed && position(column).is_none()) {
            return Err(Error::invalid(format!("the script needs a column that {name} lacks"))
                .hint(format!("declare {} as its first column", column.definition())));
        }
        if let Some(first) = feed.columns.first().filter(|_| feed.computed.is_some())
            && position(first) != Some(0)
        {
            return Err(Error::invalid(format!(
                "the pipe computes '{}', and takes the other columns by name",
                first.name
            ))
            .hint(format!("make it the first column of {name}")));
        }
        feed.pipe_comments.insert(0, format!("{name} exists, and is not defined here."));
        if self.has_rows {
            feed.notes.push(format!(
                "{name} has rows, and the pipe skips only the files that were loaded from this location; if they came from \
                 copies of these files, truncate the table first"
            ));
        }
        Ok(())
    }
}
