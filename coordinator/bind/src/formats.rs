//! Resolves the format for reading and writing files, and a stage's COPY options.

use stevedore_parser::ast::{
    CopyOptions, CreatePipe, FileFormatRef, PipeStatement, RelationTarget, Statement,
};
use stevedore_state::catalog::{self, Stage, StageFormat};
use stevedore_state::view::ReadView;
use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::{FileFormat, FormatKind, MissingFieldAs, OptionValue};
use stevedore_types::spellings::GLOBAL_NAMES;
use stevedore_types::{Error, Result};

pub fn no_file_format(name: &str) -> Error {
    Error::not_found(format!("file format '{name}' does not exist"))
        .diagnosed(Code::MISSING_FILE_FORMAT)
        .about(name)
        .hint(if name.contains('.') { GLOBAL_NAMES } else { "SHOW FILE FORMATS lists them" })
}

/// A format by name, built in or created.
pub fn named_format(view: &dyn ReadView, name: &str) -> Result<FileFormat> {
    if let Some(created) = catalog::file_format(view, name)? {
        return Ok(created.format);
    }
    // The built-in formats are named after their types.
    FormatKind::parse("FORMAT_NAME", name).map_err(|_| no_file_format(name))?;
    FileFormat::from_options(&[("TYPE".to_owned(), OptionValue::Word(name.to_owned()))])
}

/// Resolves the file format: the statement's, else the stage's, else Parquet.
pub(crate) fn resolve_format(
    view: &dyn ReadView,
    statement: Option<&FileFormatRef>,
    stage: Option<&Stage>,
) -> Result<FileFormat> {
    Ok(match (statement, stage.and_then(|stage| stage.file_format.as_ref())) {
        (Some(FileFormatRef::Named(name)), _) => named_format(view, name)?,
        (Some(FileFormatRef::Inline(format)), _) => (**format).clone(),
        (None, Some(StageFormat::Named(name))) => named_format(view, name)?,
        (None, Some(StageFormat::Inline(format))) => (**format).clone(),
        (None, None) => FileFormat::defaults(FormatKind::Parquet),
    })
}

/// The format that the statement or the stage declares; `None` if neither does, so that it must be detected.
pub fn declared_format(
    view: &dyn ReadView,
    statement: Option<&FileFormatRef>,
    stage: Option<&Stage>,
) -> Result<Option<Box<FileFormat>>> {
    let is_said = statement.is_some() || stage.is_some_and(|stage| stage.file_format.is_some());
    is_said.then(|| resolve_format(view, statement, stage).map(Box::new)).transpose()
}

/// Applies MATCH_BY_COLUMN_NAME to the format of a COPY.
pub fn with_name_matching(mut format: FileFormat, options: &CopyOptions) -> Result<FileFormat> {
    if options.match_by_column_name.is_none() {
        return Ok(format);
    }
    if format.is_positional() {
        let skipped = format
            .skip_header
            .checked_sub(1)
            .map(|lines| format!(" SKIP_HEADER = {lines}"))
            .unwrap_or_default();
        return Err(Error::invalid(format!(
            "MATCH_BY_COLUMN_NAME needs the header of {} files",
            format.kind
        ))
        .hint(format!("set PARSE_HEADER = TRUE{skipped} in the file format")));
    }
    if !format.is_explicit("MISSING_FIELD_AS") {
        format.missing_field_as = MissingFieldAs::Null;
    }
    Ok(format)
}

/// The warnings about a statement's format and copy options that have no effect.
pub fn option_warnings(statement: &Statement) -> Vec<String> {
    let of_format = |format: &Option<FileFormatRef>| match format {
        Some(FileFormatRef::Inline(format)) => format.warnings.clone(),
        _ => Vec::new(),
    };
    let (format, options) = match statement {
        Statement::CopyIntoTable(copy)
        | Statement::ExplainCopy { copy, .. }
        | Statement::Pipe(PipeStatement::Create(CreatePipe { copy, .. })) => {
            (&copy.file_format, Some(&copy.options))
        }
        Statement::CreateStage(stage) => (&stage.file_format, Some(&stage.copy_options)),
        Statement::AlterStage(stage) => (&stage.file_format, stage.copy_options.as_ref()),
        Statement::Unload(unload) => (&unload.file_format, None),
        Statement::CreateFileFormat { format, .. } => return format.warnings.clone(),
        Statement::Query(query) => {
            let warnings = query.relations.iter().flat_map(|relation| match &relation.target {
                RelationTarget::Stage(source) => of_format(&source.file_format),
                _ => Vec::new(),
            });
            return warnings.collect();
        }
        _ => return Vec::new(),
    };
    of_format(format)
        .into_iter()
        .chain(options.into_iter().flat_map(|options| options.warnings.clone()))
        .collect()
}

const COPY_OPTIONS_JSON: &str = "json";

/// COPY_OPTIONS as stored in the state: a single JSON string, so that nothing is lost in conversion.
pub fn option_pairs(options: &CopyOptions) -> Vec<(String, OptionValue)> {
    // Serializing a struct of optional plain values cannot fail.
    let json = serde_json::to_string(options).unwrap_or_default();
    vec![(COPY_OPTIONS_JSON.to_owned(), OptionValue::Text(json))]
}

/// The inverse of [`option_pairs`].
pub fn copy_options_of(pairs: &[(String, OptionValue)]) -> Result<CopyOptions> {
    match pairs.iter().find(|(name, _)| name == COPY_OPTIONS_JSON) {
        Some((_, OptionValue::Text(json))) => serde_json::from_str(json)
            .map_err(|e| Error::internal(format!("the copy options of a stage cannot be read: {e}"))),
        _ => Ok(CopyOptions::default()),
    }
}
