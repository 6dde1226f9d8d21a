//! Decides the options and the format of a COPY from its statement, its stage and its table. Every route binds through here.
//!
//! STRICT only changes defaults: what the statement or the stage states wins.

use stevedore_detect::remembered::{complete_format, inherit_flattening};
use stevedore_parser::ast::{CopyInto, CopyOptions, OnError};
use stevedore_state::catalog::Table;
use stevedore_state::keyed::keyed_tables_of;
use stevedore_state::level::feature_level;
use stevedore_state::view::ReadView;
use stevedore_tables::committer::options::{LOAD_FORMAT, edition, is_strict};
use stevedore_types::Result;
use stevedore_types::diagnostic::Code;
use stevedore_types::edition::Edition;
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::load_rules::{OnWarning, WarningAction};

/// The feature level from which a job can withhold a delivery.
const DELIVERY_LEVEL: u32 = 3;

/// What a table contributes to its loads.
#[derive(Debug, Default)]
pub(super) struct Policy {
    edition: Edition,
    is_strict: bool,
    /// A keyed table WITH TIES follows it, so each delivery is a snapshot.
    takes_snapshots: bool,
    /// Such a snapshot can have several files, because a sequence identifies it.
    has_snapshots_in_parts: bool,
    /// LOAD_FORMAT.
    remembered_format: Option<String>,
}

impl Policy {
    pub(super) fn of_table(view: &dyn ReadView, table: &Table) -> Result<Self> {
        let mut snapshots = keyed_tables_of(view, table.id)?;
        snapshots.retain(|keyed| keyed.definition.with_ties);
        let is_strict = is_strict(&table.options);
        Ok(Self {
            edition: edition(&table.options),
            is_strict,
            takes_snapshots: !snapshots.is_empty(),
            has_snapshots_in_parts: feature_level(view)? >= DELIVERY_LEVEL
                && snapshots.iter().any(|keyed| !keyed.definition.sequence.is_empty()),
            remembered_format: table.options.get(LOAD_FORMAT).cloned(),
        })
    }

    /// `declared` is the format of the statement, or else that of the stage.
    pub(super) fn format(&self, declared: Option<Box<FileFormat>>) -> Result<FileFormat> {
        let mut format = match (self.remembered_format.as_ref().filter(|_| self.is_strict), declared) {
            (Some(remembered), declared) => complete_format(declared.as_deref(), remembered)?,
            (None, Some(declared)) => *declared,
            (None, None) => FileFormat::defaults(FormatKind::Parquet),
        };
        if let Some(remembered) = &self.remembered_format {
            inherit_flattening(&mut format, remembered);
        }
        let states_no_header = format.is_explicit("PARSE_HEADER")
            || format.kind == FormatKind::FixedWidth
            || format.field_delimiter.is_empty();
        if self.is_strict && format.is_positional() && !states_no_header {
            // The last of the skipped lines has the names.
            format.skip_header = format.skip_header.saturating_sub(1);
            format.parse_header = true;
        }
        // Files with semicolons often have decimal commas, and `1.250` then means 1250.
        let number_options = ["DECIMAL_SEPARATOR", "THOUSANDS_SEPARATOR", "ERROR_ON_AMBIGUOUS_NUMBER"];
        let states_numbers = number_options.iter().any(|option| format.is_explicit(option));
        format.error_on_ambiguous_number |=
            self.is_strict && format.field_delimiter == ";" && !states_numbers;
        Ok(format)
    }

    pub(super) fn options(
        &self,
        copy: &CopyInto,
        stage: CopyOptions,
        format: Option<&FileFormat>,
    ) -> CopyOptions {
        let mut options = stated_options(copy, stage);
        options.edition = self.edition;
        let has_on_error = options.on_error.is_some();
        if options.is_of_pipe {
            options.force = Some(false);
            options.on_error = Some(match options.on_error() {
                OnError::Abort => OnError::SkipFile,
                OnError::AbortAfter(errors) => OnError::SkipFileCount(errors),
                other => other,
            });
        }
        let has_deliveries = options.manifest() || (options.marker_file.is_some() && copy.files.is_none());
        // CONTINUE gives up bad rows. A snapshot without one of its files would also delete all the keys of that file.
        options.skips_deliveries |=
            self.has_snapshots_in_parts && has_deliveries && options.on_error() == OnError::Continue;
        if !self.is_strict {
            return options;
        }
        // Any other COPY loads all its files or none.
        let may_take_part = options.is_of_pipe
            || options.max_files.is_some()
            || options.settle_time_ms.is_some_and(|ms| ms > 0);
        if has_deliveries && may_take_part && !has_on_error {
            options.on_error = Some(OnError::SkipFile);
            options.skips_deliveries = true;
        }
        let mut defaults = CopyOptions::strict_defaults();
        if options.force() || copy.is_insert {
            // FORCE and INSERT load every file, whether or not it has changed.
            defaults.on_change = None;
        }
        options = options.or(&defaults);
        options.on_warning = Some(self.strict_on_warning(&options, format));
        options
    }

    fn strict_on_warning(&self, options: &CopyOptions, format: Option<&FileFormat>) -> OnWarning {
        let mut rule = options.on_warning.clone().unwrap_or_else(|| {
            let skips_files = options.is_of_pipe
                || matches!(
                    options.on_error(),
                    OnError::SkipFile | OnError::SkipFileCount(_) | OnError::SkipFilePercent(_)
                );
            OnWarning {
                action: if skips_files { WarningAction::SkipFile } else { WarningAction::Abort },
                except: accepted_warnings(options, format),
                ..OnWarning::default()
            }
        });
        rule.is_strict = true;
        // A snapshot may return to an earlier state, but an empty one would leave the previous one in place.
        let harmless = if self.takes_snapshots { Code::DUPLICATE_CONTENT } else { Code::EMPTY_FILE };
        if !rule.codes.contains(&harmless) {
            rule.harmless.push(harmless);
        }
        rule
    }
}

/// The statement's options, and those of its stage that apply to it.
fn stated_options(copy: &CopyInto, mut stage: CopyOptions) -> CopyOptions {
    // An INSERT always adds rows.
    stage.on_change.take_if(|_| copy.is_insert);
    if copy.options.or(&stage).on_error() == OnError::Abort && !copy.options.is_of_pipe {
        stage.rejects = None;
    }
    // A manifest is written after its files.
    stage.marker_file.take_if(|_| copy.options.manifest());
    // The stage's table does not depend on the session's database.
    if let Some(rejects) = stage.rejects.as_mut().filter(|name| name.database.is_none()) {
        rejects.database.clone_from(&copy.table.database);
    }
    let mut options = copy.options.or(&stage);
    options.marker_file.take_if(|name| name.is_empty());
    options.purge_to = options.purge_directory().map(str::to_owned);
    options
}

/// The warnings about what a stated option allows.
fn accepted_warnings(options: &CopyOptions, format: Option<&FileFormat>) -> Vec<Code> {
    let mut codes = Vec::new();
    if !options.lossless() {
        codes.push(Code::LOST_PRECISION);
    }
    if options.implicit_defaults == Some(true) {
        codes.push(Code::INVENTED_VALUES);
    }
    let Some(format) = format else { return codes };
    if !format.error_on_column_count_mismatch {
        codes.extend([Code::EXTRA_FIELDS, Code::SHORT_ROWS]);
    }
    if format.is_explicit("ERROR_ON_UNKNOWN_FIELD") && !format.error_on_unknown_field {
        codes.push(Code::UNMATCHED_FIELDS);
    }
    codes
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use stevedore_parser::ast::{FileFormatRef, Statement};
    use stevedore_types::file_identity::OnChange;

    use super::*;

    fn copy(options: &str) -> CopyInto {
        let statement = stevedore_parser::parse(&format!("COPY INTO t FROM @s {options}")).unwrap();
        let Statement::CopyIntoTable(copy) = statement else { panic!("{options}") };
        *copy
    }

    fn strict() -> Policy {
        Policy { is_strict: true, ..Policy::default() }
    }

    #[test]
    fn stated_options_win_over_strict_defaults() {
        for (is_of_pipe, statement, stage, expected) in [
            (false, "", "", "abort, ABORT, error"),
            (true, "", "", "skip_file, SKIP_FILE, error"),
            (false, "ON_ERROR = CONTINUE", "ON_CHANGE = APPEND", "continue, ABORT, append"),
            (true, "ON_ERROR = CONTINUE", "", "continue, SKIP_FILE, error"),
            (true, "MARKER_FILE = 'm'", "", "skip_delivery, SKIP_FILE, error"),
            (true, "MARKER_FILE = 'm'", "ON_ERROR = SKIP_FILE", "skip_file, SKIP_FILE, error"),
            (false, "MARKER_FILE = 'm' MAX_FILES = 1", "", "skip_delivery, SKIP_FILE, error"),
            (false, "FORCE = TRUE", "ON_WARNING = CONTINUE", "abort, CONTINUE, none"),
            (false, "", "LOSSLESS = FALSE", "abort, ABORT EXCEPT (lost_precision), error"),
        ] {
            let mut statement = copy(statement);
            statement.options.is_of_pipe = is_of_pipe;
            let options = strict().options(&statement, copy(stage).options, None);
            let on_change = options.on_change.map_or("none", OnChange::as_str);
            assert_eq!(
                format!("{}, {}, {on_change}", options.on_error_text(), options.rules().on_warning),
                expected
            );
        }
    }

    #[test]
    fn the_table_decides_which_warnings_stop_a_load() {
        let codes = [Code::PROBABLE_RENAME, Code::EMPTY_FILE, Code::DUPLICATE_CONTENT];
        for (policy, options, expected) in [
            (Policy::default(), "ON_WARNING = ABORT", [false, true, true]),
            (Policy::default(), "ON_WARNING = ABORT (probable_rename)", [true, false, false]),
            (Policy::default(), "ON_WARNING = ABORT EXCEPT (empty_file)", [false, false, true]),
            (strict(), "", [true, false, true]),
            (strict(), "ON_WARNING = ABORT (empty_file)", [false, true, false]),
            (Policy { takes_snapshots: true, ..strict() }, "", [true, true, false]),
        ] {
            let rule = policy.options(&copy(options), CopyOptions::default(), None).rules().on_warning;
            assert_eq!(codes.each_ref().map(|code| rule.applies_to(code)), expected, "{policy:?} {options}");
        }
    }

    #[test]
    fn a_partial_format_is_completed() {
        let remembered = "TYPE = CSV FIELD_DELIMITER = ';' DECIMAL_SEPARATOR = ','";
        let policy = Policy { remembered_format: Some(remembered.to_owned()), ..strict() };
        for (declared, expected) in [
            ("", "';' ',' 0 true"),
            ("SKIP_HEADER = 3", "';' ',' 2 true"),
            ("SKIP_HEADER = 1 PARSE_HEADER = FALSE", "';' ',' 1 false"),
            ("FIELD_DELIMITER = '|'", "'|' '.' 0 true"),
        ] {
            let statement = copy(&format!("FILE_FORMAT = (TYPE = CSV {declared})"));
            let Some(FileFormatRef::Inline(declared)) = statement.file_format else { panic!("{declared}") };
            let format = policy.format(Some(declared)).unwrap();
            let options = ["FIELD_DELIMITER", "DECIMAL_SEPARATOR", "SKIP_HEADER", "PARSE_HEADER"];
            assert_eq!(options.map(|option| format.option_text(option)).join(" "), expected);
        }
    }
}
