//! Finds the columns that the SELECT of a COPY can refer to: fields, metadata and Hive partitions.

use std::collections::{BTreeSet, HashMap, HashSet};

use datafusion::sql::sqlparser::ast::Statement;
use stevedore_compute::functions::cast::{Edit, FieldFormat};
use stevedore_decode::binding::Contract;
use stevedore_decode::spec::{ColumnSource, OutputColumn};
use stevedore_query::planning::fields::Origin;
use stevedore_query::planning::names;
use stevedore_query::planning::spelling::planned_names;
use stevedore_query::scans::file_columns::{FileColumn, Metadata};
use stevedore_query::scans::hive_partitions::HivePartitionColumn;
use stevedore_query::scans::stage_scan::{WHOLE_ROW, position};
use stevedore_types::sql_type::SqlType;

use super::TransformRequest;

/// A column that the SELECT may refer to.
#[derive(Debug, Clone)]
pub(super) enum SourceColumn {
    Decoded(OutputColumn),
    File(FileColumn),
}

impl SourceColumn {
    pub(super) fn sql_type(&self) -> SqlType {
        match self {
            Self::Decoded(column) => column.ty.clone().unwrap_or(SqlType::String),
            Self::File(column) => column.sql_type(),
        }
    }
}

/// The source columns in order, keyed by their names in the SELECT.
#[derive(Debug, Default)]
pub(super) struct Sources {
    columns: Vec<(String, SourceColumn)>,
    /// The indexes in `columns` for each name in lower case.
    places: HashMap<String, Vec<usize>>,
    /// The names of columns that the file lacks, which * does not expand to.
    lacking: HashSet<String>,
    /// By column name, the Hive partition key that provides the value when a record lacks the column.
    pub(super) path_fallbacks: HashMap<String, String>,
}

impl Sources {
    pub(super) fn iter(&self) -> impl Iterator<Item = &(String, SourceColumn)> {
        self.columns.iter()
    }

    pub(super) fn get_mut(&mut self, name: &str) -> Option<&mut SourceColumn> {
        self.place(name).map(|place| &mut self.columns[place].1)
    }

    fn place(&self, name: &str) -> Option<usize> {
        self.places.get(&name.to_lowercase())?.iter().copied().find(|place| self.columns[*place].0 == name)
    }

    /// Only the columns with these names, in any case.
    pub(super) fn named(&self, names: &BTreeSet<String>) -> Self {
        let places: BTreeSet<_> =
            names.iter().filter_map(|name| self.places.get(&name.to_lowercase())).flatten().collect();
        let mut named = Self::default();
        for (name, column) in places.into_iter().map(|place| self.columns[*place].clone()) {
            named.push(name, column);
        }
        named
    }

    pub(super) fn is_in_star(&self, name: &str, column: &SourceColumn) -> bool {
        let is_extra = name == WHOLE_ROW || matches!(column, SourceColumn::File(FileColumn::Metadata(_)));
        !is_extra && !self.lacking.contains(name)
    }

    pub(super) fn origin(&self, name: &str, format: Option<&FieldFormat>) -> Origin {
        let Some(format) = format.cloned() else { return Origin::Other };
        match self.place(name).map(|place| &self.columns[place]) {
            Some((_, SourceColumn::Decoded(_))) => Origin::Field(format),
            Some((_, SourceColumn::File(FileColumn::Folder(_)))) => {
                Origin::Field(format.after(Edit::Normalize))
            }
            _ => Origin::Other,
        }
    }

    fn push(&mut self, name: String, column: SourceColumn) {
        self.places.entry(name.to_lowercase()).or_default().push(self.columns.len());
        self.columns.push((name, column));
    }

    /// Adds a named field of a text file. If the field is missing, the path may provide its value.
    fn add_field(&mut self, name: &str, ty: SqlType, key: Option<&str>) {
        self.add(name, name, ty, ColumnSource::Name(name.to_owned()));
        self.path_fallbacks.extend(key.map(|key| (name.to_owned(), key.to_owned())));
    }

    fn add_key(&mut self, planned: String, key: &str) {
        let column = HivePartitionColumn::new(key, SqlType::Variant);
        self.push(planned, SourceColumn::File(FileColumn::Folder(column)));
    }

    /// If a file with a schema has a column only under an alias, adds it under its own name too.
    fn add_by_alias(&mut self, name: &str, contract: &Contract) {
        let planned = name.to_lowercase();
        let mut aliases = contract.rules.aliases.of_column(name).iter();
        if let Some(place) = aliases.find_map(|alias| self.place(&alias.to_lowercase()))
            && self.place(&planned).is_none()
        {
            self.add(&planned, name, self.columns[place].1.sql_type(), ColumnSource::Name(name.to_owned()));
            self.lacking.insert(planned);
        }
    }

    fn add(&mut self, planned: &str, name: &str, ty: SqlType, source: ColumnSource) {
        let column =
            OutputColumn { name: name.to_owned(), ty: Some(ty), source, nullable: true, has_default: false };
        self.push(planned.to_owned(), SourceColumn::Decoded(column));
    }
}

/// Whether `name` could refer to a column of a file with named columns.
pub(super) fn may_be_named(name: &str) -> bool {
    let numbered = name.strip_prefix('$').is_some_and(|n| n.bytes().all(|byte| byte.is_ascii_digit()));
    !numbered && Metadata::of_name(name).is_none()
}

pub(super) fn source_columns(
    statement: &Statement,
    request: &TransformRequest<'_>,
    star_width: Option<usize>,
    contract: &Contract,
) -> Sources {
    let mentioned = names::mentioned(statement);
    let mut sources = Sources::default();
    if request.format.kind.is_delimited() {
        let last = mentioned.iter().filter_map(|name| position(name)).max().unwrap_or(0);
        for n in 1..=last {
            let name = format!("${n}");
            sources.add(&name, &name, SqlType::String, ColumnSource::Position(n - 1));
        }
        if request.format.parse_header {
            // Each file's header determines whether it has these columns.
            for name in mentioned.iter().filter(|name| may_be_named(name)) {
                sources.add_field(name, SqlType::String, request.folders.key_for(name, contract, false));
            }
        }
    } else {
        if request.format.kind.is_json() {
            for name in &mentioned {
                if may_be_named(name) {
                    sources.add_field(name, SqlType::Variant, request.folders.key_for(name, contract, false));
                }
            }
        } else {
            let planned = planned_names(request.source_columns.iter().map(|(name, _)| name.as_str()));
            for ((name, ty), planned) in request.source_columns.iter().zip(planned) {
                sources.add(&planned, name, ty.clone(), ColumnSource::Name(name.clone()));
            }
            mentioned.iter().for_each(|name| sources.add_by_alias(name, contract));
            // The decoder judges whether a file may lack them.
            for name in mentioned.iter().filter(|name| may_be_named(name)) {
                let planned = name.to_lowercase();
                let is_key = request.folders.key_for(name, contract, false).is_some();
                if !is_key && sources.get_mut(&planned).is_none() {
                    sources.add(&planned, name, SqlType::Variant, ColumnSource::Name(name.clone()));
                    sources.lacking.insert(planned);
                }
            }
        }
        if mentioned.contains(WHOLE_ROW) {
            sources.add(WHOLE_ROW, WHOLE_ROW, SqlType::Variant, ColumnSource::WholeRow);
        }
    }
    for (name, metadata) in Metadata::ALL {
        if mentioned.iter().any(|mentioned| mentioned.eq_ignore_ascii_case(name)) {
            sources.push(name.to_owned(), SourceColumn::File(FileColumn::Metadata(metadata)));
        }
    }
    let folders: Vec<&String> = request
        .folders
        .names
        .iter()
        .filter(|folder| sources.get_mut(&folder.to_lowercase()).is_none())
        .collect();
    // A * expands to the files' columns, plus the Hive partition columns if the total then matches the target.
    let known = request.source_columns.len();
    let in_star = known > 0 && star_width == Some(known + folders.len());
    if in_star {
        folders.into_iter().for_each(|key| sources.add_key(key.to_lowercase(), key));
    }
    for name in &mentioned {
        let planned = name.to_lowercase();
        if let Some(key) = request.folders.key_for(name, contract, false)
            && sources.place(&planned).is_none()
        {
            sources.lacking.insert(planned.clone());
            sources.add_key(planned, key);
        }
    }
    sources
}
