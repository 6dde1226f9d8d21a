//! Merges the columns of several files, tracking a common type for each column and the files that contain it.

use std::collections::{BTreeMap, HashMap, HashSet};

use stevedore_types::drift::{Field, SampleProfile};
use stevedore_types::file_format::FileFormat;
use stevedore_types::flattening::FlatColumns;
use stevedore_types::sql_type::SqlType;

use super::column_type::ColumnType;
use super::nesting::{Role, Tree};

/// The maximum number of file names listed per column. Further files are only counted.
const MAX_NAMES: usize = 20;
/// Fields that change more often than this are optional, and not renamed.
const MAX_LAYOUTS: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FileColumn {
    pub(super) name: String,
    pub(super) ty: ColumnType,
    pub(super) nullable: bool,
}

impl FileColumn {
    pub(super) fn profile(&self) -> Field {
        Field { name: self.name.clone(), ty: self.ty.sql_type(), example: None, values: self.ty.values() }
    }
}

/// A column inferred from one or more files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InferredColumn {
    pub name: String,
    /// A type that can represent its values in all files.
    pub ty: SqlType,
    /// Whether it may be NULL, or is missing in some file.
    pub nullable: bool,
    /// A human-readable list of the files that contain it.
    pub filenames: String,
}

impl InferredColumn {
    /// `having` names the files that contain the column, out of `files` in total.
    pub fn new<'f>(name: String, ty: SqlType, having: impl Iterator<Item = &'f str>, files: usize) -> Self {
        let (mut names, mut count) = (Vec::new(), 0);
        for file in having {
            count += 1;
            if names.len() < MAX_NAMES {
                names.push(file);
            }
        }
        Self {
            name,
            ty,
            nullable: count < files,
            filenames: format_file_names(&names.join(", "), names.len(), count),
        }
    }
}

/// Formats the first file names, followed by the total if the list is incomplete.
fn format_file_names(names: &str, shown: usize, files: usize) -> String {
    if files > shown { format!("{names}, … ({files} files)") } else { names.to_owned() }
}

#[derive(Debug)]
struct Merged {
    column: FileColumn,
    files: usize,
    names: Vec<String>,
    span: FieldSpan,
    /// Under FLATTEN_OBJECTS, the number of its own keys.
    keys: usize,
}

/// The first and the last file that have a field, by their indexes. An archive is one file.
#[derive(Debug, Clone, Copy)]
pub(super) struct FieldSpan {
    pub(super) first_file: usize,
    pub(super) last_file: usize,
}

/// The columns of the files so far.
#[derive(Debug)]
pub(super) struct Merge {
    /// CSV and TSV columns match by position, and take their names from the first file.
    by_position: bool,
    /// Whether names that differ only in case are different columns.
    case_sensitive: bool,
    columns: Vec<Merged>,
    /// Column index by exact name.
    index_by_name: HashMap<String, usize>,
    /// The index of the first column with each lowercased name.
    folded: HashMap<String, usize>,
    /// Each member of an archive counts.
    files: usize,
    ended_files: usize,
    /// The indexes of a file's columns, if they differ from those of the file before.
    layouts: Vec<Vec<usize>>,
}

impl Merge {
    pub(super) fn new(by_position: bool, case_sensitive: bool) -> Self {
        Self {
            by_position,
            case_sensitive,
            columns: Vec::new(),
            index_by_name: HashMap::new(),
            folded: HashMap::new(),
            files: 0,
            ended_files: 0,
            layouts: Vec::new(),
        }
    }

    /// Returns the index for a column of a file whose names are `of_file`. As in loads, an exact match is preferred. Two
    /// columns of one file never share an index.
    fn column_index(&mut self, name: &str, of_file: &HashSet<&str>, used: &HashSet<usize>) -> usize {
        if let Some(index) = self.index_by_name.get(name) {
            return *index;
        }
        let next = self.columns.len();
        let folded = name.to_lowercase();
        let index = match self.folded.get(&folded) {
            Some(index) if !self.case_sensitive && !used.contains(index) => {
                let other = self.columns.get(*index).map(|merged| merged.column.name.as_str());
                if other.is_some_and(|other| of_file.contains(other)) { next } else { *index }
            }
            _ => next,
        };
        self.folded.entry(folded).or_insert(index);
        if index == next {
            self.index_by_name.insert(name.to_owned(), index);
        }
        index
    }

    /// Adds the columns of the next file.
    pub(super) fn add(&mut self, file: &str, columns: Vec<FileColumn>) {
        self.files += 1;
        let names: Vec<String> = columns.iter().map(|column| column.name.clone()).collect();
        let of_file: HashSet<&str> = names.iter().map(String::as_str).collect();
        let mut used = HashSet::new();
        let mut layout = Vec::new();
        for (index, column) in columns.into_iter().enumerate() {
            if !self.admits(&column) {
                continue;
            }
            let known =
                if self.by_position { index } else { self.column_index(&column.name, &of_file, &used) };
            used.insert(known);
            layout.push(known);
            match self.columns.get_mut(known) {
                Some(merged_column) => {
                    merged_column.column.ty.add(column.ty);
                    merged_column.column.nullable |= column.nullable;
                    merged_column.files += 1;
                    merged_column.span.last_file = self.ended_files;
                    if merged_column.names.len() < MAX_NAMES {
                        merged_column.names.push(file.to_owned());
                    }
                }
                None => {
                    let span = FieldSpan { first_file: self.ended_files, last_file: self.ended_files };
                    self.columns.push(Merged {
                        column,
                        files: 1,
                        names: vec![file.to_owned()],
                        span,
                        keys: 0,
                    });
                }
            }
        }
        if self.layouts.len() <= MAX_LAYOUTS && self.layouts.last() != Some(&layout) {
            self.layouts.push(layout);
        }
    }

    /// False for a new key of an object that has too many.
    fn admits(&mut self, column: &FileColumn) -> bool {
        let nesting = column.ty.nesting();
        if nesting.parent().is_none()
            || self.index_by_name.contains_key(&column.name)
            || self.folded.contains_key(&column.name.to_lowercase())
        {
            return true;
        }
        let Some(parent) = nesting.known_parent(|name| self.folded.get(&name.to_lowercase()).copied()) else {
            return false;
        };
        let Merged { column: object, keys, .. } = &mut self.columns[parent];
        object.ty.nesting_mut().admits_key(keys)
    }

    /// Under FLATTEN_OBJECTS, keeps those fields that become columns of the `table`. No file can be added afterwards.
    ///
    /// A file in which an object is always `null` or empty does not lack its fields.
    pub(super) fn flatten(&mut self, format: &FileFormat, table: &FlatColumns) {
        if !format.flatten_objects {
            return;
        }
        let tree = Tree::new(self.columns.iter().map(|merged| &merged.column).collect(), table, format.kind);
        let roles = tree.roles();
        let is_occasional = tree.occasional_fields();
        let mut kept = tree.descendants(None);
        kept.retain(|field| roles[*field].is_column());
        let places: HashMap<usize, usize> = kept.iter().copied().zip(0..).collect();
        for layout in &mut self.layouts {
            let mut fields: HashSet<usize> = layout.iter().copied().collect();
            for object in layout.iter().copied().filter(|field| roles[*field] == Role::Flattened) {
                if tree.children(object).iter().all(|member| !fields.contains(member)) {
                    fields.extend(tree.descendants(Some(object)));
                }
            }
            *layout = fields.iter().filter_map(|field| places.get(field).copied()).collect();
            layout.sort_unstable();
        }
        if self.layouts.len() <= MAX_LAYOUTS {
            self.layouts.dedup();
        }
        let empty_objects = (0..roles.len())
            .filter(|field| roles[*field] == Role::Flattened && tree.children(*field).is_empty());
        let mut implied = BTreeMap::new();
        for object in empty_objects.map(|object| &self.columns[object]) {
            for name in table
                .columns_within(&object.column.name)
                .filter(|name| !self.folded.contains_key(&name.to_lowercase()))
            {
                let column = FileColumn { name: name.to_owned(), ty: ColumnType::default(), nullable: true };
                implied.insert(name, Merged { column, names: object.names.clone(), ..*object });
            }
        }
        let mut fields: Vec<Option<Merged>> = self.columns.drain(..).map(Some).collect();
        for index in kept {
            let Some(mut merged) = fields[index].take() else { continue };
            roles[index].apply(&mut merged.column);
            merged.column.ty.nesting_mut().is_occasional = is_occasional[index];
            self.columns.push(merged);
        }
        self.columns.extend(implied.into_values());
    }

    /// Follows the last member of a file.
    pub(super) fn end_file(&mut self) {
        self.ended_files += 1;
    }

    pub(super) fn spans(&self) -> Vec<FieldSpan> {
        self.columns.iter().map(|merged| merged.span).collect()
    }

    pub(super) fn profile(self) -> SampleProfile {
        let name = |index: &usize| self.columns[*index].column.name.clone();
        let layouts = if self.layouts.len() > MAX_LAYOUTS { &[] } else { self.layouts.as_slice() };
        let partial = self.columns.iter().filter(|merged| merged.files < self.files);
        SampleProfile {
            fields: self.columns.iter().map(|merged| merged.column.profile()).collect(),
            partial: partial.map(|merged| merged.column.name.clone()).collect(),
            layouts: layouts.iter().map(|layout| layout.iter().map(name).collect()).collect(),
            ..SampleProfile::default()
        }
    }

    /// The fields in order of appearance, and the first file of each.
    pub(super) fn found(&self) -> (Vec<Field>, Vec<String>) {
        let found = self.columns.iter();
        found
            .map(|merged| (merged.column.profile(), merged.names.first().cloned().unwrap_or_default()))
            .unzip()
    }

    pub(super) fn finish(self) -> Vec<InferredColumn> {
        let files = self.files;
        self.columns
            .into_iter()
            .map(|merged| {
                let filenames = format_file_names(&merged.names.join(", "), merged.names.len(), merged.files);
                InferredColumn {
                    name: merged.column.name,
                    ty: merged.column.ty.sql_type().unwrap_or(SqlType::String),
                    nullable: merged.column.nullable || merged.files < files,
                    filenames,
                }
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn column(name: &str, ty: Option<SqlType>, nullable: bool) -> FileColumn {
        FileColumn { name: name.to_owned(), ty: ty.map(ColumnType::from).unwrap_or_default(), nullable }
    }

    #[test]
    fn files_merge_by_name_and_a_missing_column_is_nullable() {
        let mut merge = Merge::new(false, false);
        merge.add("a", vec![column("x", Some(SqlType::Int64), false), column("y", None, false)]);
        merge.add(
            "b",
            vec![column("z", Some(SqlType::Date), false), column("x", Some(SqlType::Int64), false)],
        );
        let columns = merge.finish();
        let shown: Vec<_> = columns
            .iter()
            .map(|c| (c.name.as_str(), c.ty.to_string(), c.nullable, c.filenames.as_str()))
            .collect();
        let expected = [
            ("x", "BIGINT".to_owned(), false, "a, b"),
            ("y", "VARCHAR".to_owned(), true, "a"),
            ("z", "DATE".to_owned(), true, "b"),
        ];
        assert_eq!(shown, expected);
    }

    #[test]
    fn names_that_differ_in_case_are_one_column_unless_a_file_has_both() {
        let names = |case_sensitive: bool, files: &[&[&str]]| {
            let mut merge = Merge::new(false, case_sensitive);
            for file in files {
                merge.add("f", file.iter().map(|name| column(name, Some(SqlType::Int64), true)).collect());
            }
            merge.found().0.into_iter().map(|column| column.name).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(names(false, &[&["id"], &["ID", "x"], &["Id"]]), "id x");
        assert_eq!(names(true, &[&["id"], &["ID", "x"]]), "id ID x");
        assert_eq!(names(false, &[&["a", "A"], &["A", "a"]]), "a A");
        assert_eq!(names(false, &[&["A"], &["a", "A"]]), "A a");
        assert_eq!(names(false, &[&["ID"], &["id", "Id"]]), "ID Id");
    }

    #[test]
    fn files_merge_by_position_when_loaded_by_position() {
        let mut merge = Merge::new(true, false);
        merge.add("a", vec![column("x", Some(SqlType::Int64), true)]);
        merge.add("b", vec![column("c1", Some(SqlType::Float64), true), column("c2", None, true)]);
        let columns = merge.finish();
        let names: Vec<_> = columns.iter().map(|c| (c.name.as_str(), c.ty.to_string())).collect();
        assert_eq!(names, [("x", "DOUBLE".to_owned()), ("c2", "VARCHAR".to_owned())]);
    }

    #[test]
    fn many_files_are_counted_rather_than_named() {
        let mut merge = Merge::new(false, false);
        for n in 0..30 {
            merge.add(&format!("f{n}"), vec![column("x", None, true)]);
        }
        let columns = merge.finish();
        let names = columns.first().map(|column| column.filenames.clone()).unwrap_or_default();
        assert!(names.starts_with("f0, f1, ") && names.ends_with("f19, … (30 files)"), "{names}");
    }
}
