//! What to plan, and its form as the arguments of `plan_load`.

use stevedore_parser::ast::{FunctionArg, TableFunction};
use stevedore_parser::quote::literal;
use stevedore_types::file_format::FormatKind;
use stevedore_types::file_identity::OnChange;
use stevedore_types::{Error, Result};

use super::{Choice, Files, MAX_FILES, Shorthands};
use crate::{Header, Request};

/// Who gets the plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    /// Someone who reviews the statements before running them.
    Sql,
    /// `stevedore load`, which runs them at once, prints the job's notes, and plans again if a sample was too small.
    Cli,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadRequest {
    pub files: Files,
    /// A SQL name. Empty for a preview.
    pub table: String,
    pub audience: Audience,
    pub format: Option<FormatKind>,
    /// Options that override the detected and remembered ones.
    pub format_options: String,
    pub header: Header,
    /// The names of the fields of files without a header.
    pub columns: Vec<String>,
    /// `column=TYPE, …` for a new table.
    pub types: Option<String>,
    pub partition_by: Option<String>,
    pub on_error: Option<String>,
    pub on_change: Option<OnChange>,
    /// The SQL name of the rejects table.
    pub rejects: Option<String>,
    pub force: bool,
    /// Whether the format gets FLATTEN_OBJECTS, also for a table that exists.
    pub flatten: bool,
    /// For a new table.
    pub shorthands: Shorthands,
    /// Plans as if the table did not exist.
    pub new_table: bool,
    /// Infers the types from all records, however large the files are.
    pub all_records: bool,
    /// The number of files that are checked against the format.
    pub max_files: usize,
}

impl LoadRequest {
    pub fn new(files: Files, table: String) -> Self {
        Self {
            files,
            table,
            audience: Audience::Sql,
            format: None,
            format_options: String::new(),
            header: Header::Auto,
            columns: Vec::new(),
            types: None,
            partition_by: None,
            on_error: None,
            on_change: None,
            rejects: None,
            force: false,
            flatten: false,
            shorthands: Shorthands::default(),
            new_table: false,
            all_records: false,
            max_files: MAX_FILES,
        }
    }

    /// Reads a call whose argument types the parser has checked. `evolve` has no effect, because every new table evolves.
    pub fn of_call(call: &TableFunction) -> Result<Self> {
        let text = |name| call.named(name).and_then(FunctionArg::text).map(str::to_owned);
        let flag = |name| call.named(name).map(|value| matches!(value, FunctionArg::Bool(true)));
        let invalid = |name, allowed| Error::invalid(format!("{name} of plan_load must be {allowed}"));
        let names = |name| {
            let parse = |json: String| {
                serde_json::from_str(&json).ok().filter(|names: &Vec<String>| !names.is_empty())
            };
            text(name)
                .map(|json| parse(json).ok_or_else(|| invalid(name, "a JSON array of one or more names")))
                .transpose()
        };
        let choice = match (text("pattern"), names("files")?) {
            (None, None) => Choice::All,
            (Some(pattern), None) => Choice::Pattern(pattern),
            (None, Some(names)) => Choice::Named(names),
            (Some(_), Some(_)) => return Err(Error::invalid("plan_load takes either pattern or files")),
        };
        let on_change = |name: String| {
            let mode = OnChange::ALL.into_iter().find(|mode| name.eq_ignore_ascii_case(mode.as_str()));
            mode.ok_or_else(|| invalid("on_change", "'skip', 'replace', 'append' or 'error'"))
        };
        let edition = call.named("edition").and_then(FunctionArg::count);
        let max_files = call.named("max_file_count").and_then(FunctionArg::count);
        Ok(Self {
            files: Files { location: text("location").unwrap_or_default(), choice },
            table: text("table_name")
                .ok_or_else(|| Error::invalid("plan_load needs table_name => 'name'"))?,
            audience: match text("client").as_deref() {
                None | Some("sql") => Audience::Sql,
                Some("cli") => Audience::Cli,
                Some(_) => return Err(invalid("client", "'sql' or 'cli'")),
            },
            format: text("file_type").map(|name| FormatKind::parse("file_type", &name)).transpose()?,
            format_options: text("file_format").unwrap_or_default(),
            header: flag("has_header").map_or(Header::Auto, |has| if has { Header::Yes } else { Header::No }),
            columns: names("columns")?.unwrap_or_default(),
            types: text("types"),
            partition_by: text("partition_by"),
            on_error: text("on_error"),
            on_change: text("on_change").map(on_change).transpose()?,
            rejects: text("rejects"),
            force: flag("force") == Some(true),
            flatten: flag("flatten") == Some(true),
            shorthands: Shorthands { strict: flag("strict") == Some(true), edition },
            new_table: flag("new_table") == Some(true),
            all_records: flag("all_records") == Some(true),
            max_files: max_files.map_or(MAX_FILES, |count| usize::try_from(count).unwrap_or(usize::MAX)),
        })
    }

    /// The inverse of [`Self::of_call`].
    pub fn call(&self) -> String {
        let texts = [
            ("location", Some(self.files.location.clone())),
            ("table_name", Some(self.table.clone())),
            ("client", (self.audience == Audience::Cli).then(|| "cli".to_owned())),
            ("file_type", self.format.map(|kind| kind.to_string())),
            ("file_format", Some(self.format_options.clone())),
            ("columns", (!self.columns.is_empty()).then(|| serde_json::json!(self.columns).to_string())),
            ("types", self.types.clone()),
            ("partition_by", self.partition_by.clone()),
            ("on_error", self.on_error.clone()),
            ("on_change", self.on_change.map(|mode| mode.as_str().to_owned())),
            ("rejects", self.rejects.clone()),
            match &self.files.choice {
                Choice::All => ("pattern", None),
                Choice::Pattern(pattern) => ("pattern", Some(pattern.clone())),
                Choice::Named(names) => ("files", Some(serde_json::json!(names).to_string())),
            },
        ];
        let flags = [
            ("has_header", (self.header != Header::Auto).then_some(self.header == Header::Yes)),
            ("force", Some(self.force)),
            ("strict", self.shorthands.strict.then_some(true)),
            ("flatten", self.flatten.then_some(true)),
            ("new_table", Some(self.new_table)),
            ("all_records", Some(self.all_records)),
        ];
        let texts =
            texts.into_iter().filter_map(|(name, text)| Some(format!("{name} => {}, ", literal(&text?))));
        let flags = flags.into_iter().filter_map(|(name, flag)| Some(format!("{name} => {}, ", flag?)));
        let mut arguments: String = texts.chain(flags).collect();
        if let Some(edition) = self.shorthands.edition {
            arguments += &format!("edition => {edition}, ");
        }
        format!("plan_load({arguments}max_file_count => {})", self.max_files)
    }

    pub(super) fn for_detection(&self) -> Request<'_> {
        Request {
            format: self.format,
            format_options: &self.format_options,
            header: self.header,
            on_error: self.on_error.as_deref(),
        }
    }
}
