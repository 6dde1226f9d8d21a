//! Decides the options and the format of a COPY from its statement, its stage and its table. Every route binds through here.
//!
//! A table only supplies defaults: what the statement or the stage states wins.

use stevedore_detect::remembered::{
    complete_format, has_header, has_missing_field_rule, has_type, inherit_flattening, record_path,
};
use stevedore_parser::ast::{CopyInto, CopyOptions, OnError};
use stevedore_state::catalog::Table;
use stevedore_state::keyed::keyed_tables_of;
use stevedore_state::rules_upgrade::RulesUpgrade;
use stevedore_state::view::ReadView;
use stevedore_tables::committer::options::{LOAD_FORMAT, takes_new_columns};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::{ChangeVersion, FileFormat, FormatKind, MissingFieldAs};
use stevedore_types::file_identity::OnChange;
use stevedore_types::load_rules::{OnWarning, WarningAction};
use stevedore_types::options::table::{self, SCHEMA_EVOLUTION, STRICT};

/// What a table contributes to its loads.
#[derive(Debug, Default)]
pub(super) struct Policy {
    expects_header: bool,
    /// JSON and XML records may omit a nullable field.
    allows_omitted_fields: bool,
    /// The table itself has MISSING_FIELD_AS for them, which `load` and the pipes of `init` repeat.
    states_omitted_fields: bool,
    evolves: bool,
    /// LOSSLESS counts as stated, so `0630` is no number.
    states_lossless: bool,
    /// A keyed table WITH TIES follows it, so each delivery is a snapshot.
    takes_snapshots: bool,
    /// Such a snapshot can have several files, because a sequence identifies it.
    has_snapshots_in_parts: bool,
    /// LOAD_FORMAT.
    remembered_format: Option<String>,
    before_upgrade: BeforeUpgrade,
}

/// What keeps the values of a table from before 0.8.0 consistent.
#[derive(Debug, Default)]
struct BeforeUpgrade {
    has_old_change_notations: bool,
    /// The pipe or task has always read its files without the table's LOAD_FORMAT.
    ignores_remembered_format: bool,
    skips_changes_before_ms: Option<UnixMillis>,
}

/// The format options that accept a warning only if the statement or its stage states them, and not if the table does.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct StatedFormat {
    has_parse_header: bool,
    fills_missing_fields: bool,
    /// `load` and the pipes of `init` repeat the table's RECORD_PATH, which may have been detected.
    has_own_record_path: bool,
}

impl Policy {
    /// `defined_on_ms` is the creation time of the pipe or task that runs the COPY.
    pub(super) fn of_table(
        view: &dyn ReadView,
        table: &Table,
        defined_on_ms: Option<UnixMillis>,
    ) -> Result<Self> {
        let mut snapshots = keyed_tables_of(view, table.id)?;
        snapshots.retain(|keyed| keyed.definition.with_ties);
        let upgrade = RulesUpgrade::read(view)?;
        let was_lenient = upgrade.was_lenient(table);
        let before_upgrade = BeforeUpgrade {
            has_old_change_notations: upgrade.follows_table(table),
            ignores_remembered_format: was_lenient && defined_on_ms.is_some_and(|ms| upgrade.follows(ms)),
            skips_changes_before_ms: was_lenient.then_some(upgrade.time_ms),
        };
        let remembered_format = table.options.get(LOAD_FORMAT).cloned();
        let remembers_header =
            !before_upgrade.ignores_remembered_format && remembered_format.as_deref().is_some_and(has_header);
        let is_strict = table::is_enabled(&table.options, STRICT);
        let evolves = takes_new_columns(&table.options);
        // An external table remembers no format, so any that evolves may have inferred types. They stay if evolution is turned off.
        let has_evolved = evolves || table.options.contains_key(SCHEMA_EVOLUTION);
        let is_inferred = has_evolved
            && !was_lenient
            && (table.is_external() || remembered_format.as_deref().is_some_and(has_type));
        Ok(Self {
            expects_header: is_strict || remembers_header,
            allows_omitted_fields: is_strict || evolves,
            states_omitted_fields: is_strict
                || remembered_format.as_deref().is_some_and(has_missing_field_rule),
            evolves,
            states_lossless: is_strict || is_inferred,
            takes_snapshots: !snapshots.is_empty(),
            has_snapshots_in_parts: snapshots.iter().any(|keyed| !keyed.definition.sequence.is_empty()),
            remembered_format,
            before_upgrade,
        })
    }

    /// `declared` is the format of the statement, or else that of the stage.
    pub(super) fn format(&self, declared: Option<Box<FileFormat>>) -> Result<FileFormat> {
        // A stored format that states version 1 has no version.
        let declared_version = declared
            .as_ref()
            .filter(|format| format.is_explicit("CHANGE_VERSION"))
            .map(|format| format.change_version);
        let mut format = match (&self.remembered_format, declared) {
            (Some(remembered), declared) if !self.before_upgrade.ignores_remembered_format => {
                complete_format(declared.as_deref(), remembered)?
            }
            (_, Some(declared)) => *declared,
            (_, None) => FileFormat::defaults(FormatKind::Parquet),
        };
        if let Some(remembered) = &self.remembered_format {
            inherit_flattening(&mut format, remembered);
        }
        let states_no_header = format.is_explicit("PARSE_HEADER")
            || format.kind == FormatKind::FixedWidth
            || format.field_delimiter.is_empty();
        if self.expects_header && format.is_positional() && !states_no_header {
            // The last of the skipped lines has the names.
            format.skip_header = format.skip_header.saturating_sub(1);
            format.parse_header = true;
        }
        if self.allows_omitted_fields && format.kind.is_json() && !format.is_explicit("MISSING_FIELD_AS") {
            format.missing_field_as = MissingFieldAs::FieldDefault;
        }
        if format.change_format.is_some() {
            let states_version_2 =
                declared_version.unwrap_or(format.change_version) == Some(ChangeVersion::V2);
            let is_old = self.before_upgrade.has_old_change_notations && !states_version_2;
            format.change_version = Some(if is_old { ChangeVersion::V1 } else { ChangeVersion::V2 });
        }
        // Files with semicolons often have decimal commas, and `1.250` then means 1250.
        let number_options = ["DECIMAL_SEPARATOR", "THOUSANDS_SEPARATOR", "ERROR_ON_AMBIGUOUS_NUMBER"];
        let states_numbers = number_options.iter().any(|option| format.is_explicit(option));
        format.error_on_ambiguous_number |= format.field_delimiter == ";"
            && !states_numbers
            && !self.before_upgrade.ignores_remembered_format;
        Ok(format)
    }

    pub(super) fn stated_format(&self, declared: Option<&FileFormat>) -> StatedFormat {
        let Some(format) = declared else { return StatedFormat::default() };
        let repeats_table = format.kind.is_json() && self.states_omitted_fields;
        let path_of_table = self.remembered_format.as_deref().and_then(record_path);
        StatedFormat {
            has_own_record_path: !format.record_path.is_empty()
                && path_of_table.as_ref() != Some(&format.record_path),
            has_parse_header: format.is_explicit("PARSE_HEADER"),
            fills_missing_fields: format.missing_field_as != MissingFieldAs::Error && !repeats_table,
        }
    }

    pub(super) fn options(
        &self,
        copy: &CopyInto,
        stage: CopyOptions,
        format: Option<&FileFormat>,
        stated: StatedFormat,
    ) -> CopyOptions {
        let mut options = stated_options(copy, stage);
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
        // Any other COPY loads all its files or none.
        let may_take_part = options.is_of_pipe
            || options.max_files.is_some()
            || options.settle_time_ms.is_some_and(|ms| ms > 0);
        if has_deliveries && may_take_part && !has_on_error {
            options.on_error = Some(OnError::SkipFile);
            options.skips_deliveries = true;
        }
        // FORCE and INSERT load every file, whether or not it has changed.
        if options.on_change.is_none() && !options.force() && !copy.is_insert {
            options.on_change = Some(OnChange::Error);
            options.skips_changes_before_ms = self.before_upgrade.skips_changes_before_ms;
        }
        if self.states_lossless {
            options.lossless.get_or_insert(true);
        }
        let accepted = accepted_warnings(copy, &options, format, stated, self.evolves);
        options.on_warning = Some(self.on_warning(&options, accepted));
        options
    }

    fn on_warning(&self, options: &CopyOptions, accepted: Vec<Code>) -> OnWarning {
        let mut rule = options.on_warning.clone().unwrap_or_else(|| {
            let skips_files = options.is_of_pipe
                || matches!(
                    options.on_error(),
                    OnError::SkipFile | OnError::SkipFileCount(_) | OnError::SkipFilePercent(_)
                );
            OnWarning {
                action: if skips_files { WarningAction::SkipFile } else { WarningAction::Abort },
                ..OnWarning::default()
            }
        });
        // One more exception must not stop a load that the default accepts.
        if options.on_warning.is_none() || !rule.except.is_empty() {
            for code in accepted {
                if !rule.except.contains(&code) {
                    rule.except.push(code);
                }
            }
        }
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
fn accepted_warnings(
    copy: &CopyInto,
    options: &CopyOptions,
    format: Option<&FileFormat>,
    stated: StatedFormat,
    evolves: bool,
) -> Vec<Code> {
    let mut codes = Vec::new();
    if !options.lossless() {
        codes.extend([Code::LOST_PRECISION, Code::FIELDS_BY_POSITION]);
    }
    if options.implicit_defaults == Some(true) {
        codes.push(Code::INVENTED_VALUES);
    }
    let Some(format) = format else { return codes };
    if !format.error_on_column_count_mismatch {
        codes.extend([Code::EXTRA_FIELDS, Code::SHORT_ROWS]);
    }
    let drops_unknown_fields = match format.is_explicit("ERROR_ON_UNKNOWN_FIELD") {
        true => !format.error_on_unknown_field,
        false => copy.columns.is_some() || (format.is_positional() && !format.error_on_column_count_mismatch),
    };
    if drops_unknown_fields {
        codes.push(Code::UNMATCHED_FIELDS);
    }
    if stated.fills_missing_fields {
        codes.push(Code::MISSING_SELECTED_FIELDS);
        // Otherwise the new field stops the file anyway, and a rename is the better explanation.
        if evolves || drops_unknown_fields || options.rescued_data_column.is_some() {
            codes.push(Code::PROBABLE_RENAME);
        }
    }
    if stated.has_own_record_path {
        codes.push(Code::SIMILAR_RECORDS);
    }
    if stated.has_parse_header && format.is_positional() {
        codes.push(Code::LAYOUT_GUESS);
    }
    codes
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use stevedore_parser::ast::{FileFormatRef, Statement};

    use super::*;

    fn copy(options: &str) -> CopyInto {
        let statement = stevedore_parser::parse(&format!("COPY INTO t FROM @s {options}")).unwrap();
        let Statement::CopyIntoTable(copy) = statement else { panic!("{options}") };
        *copy
    }

    fn expecting_header() -> Policy {
        Policy { expects_header: true, ..Policy::default() }
    }

    #[test]
    fn stated_options_win_over_defaults() {
        for (is_of_pipe, statement, stage, expected) in [
            (false, "", "", "abort, ABORT, error"),
            (true, "", "", "skip_file, SKIP_FILE, error"),
            (false, "ON_ERROR = CONTINUE", "ON_CHANGE = APPEND", "continue, ABORT, append"),
            (true, "ON_ERROR = CONTINUE", "", "continue, SKIP_FILE, error"),
            (true, "MARKER_FILE = 'm'", "", "skip_delivery, SKIP_FILE, error"),
            (true, "MARKER_FILE = 'm'", "ON_ERROR = SKIP_FILE", "skip_file, SKIP_FILE, error"),
            (false, "MARKER_FILE = 'm' MAX_FILES = 1", "", "skip_delivery, SKIP_FILE, error"),
            (false, "FORCE = TRUE", "ON_WARNING = CONTINUE", "abort, CONTINUE, none"),
            (
                false,
                "",
                "LOSSLESS = FALSE",
                "abort, ABORT EXCEPT (lost_precision, fields_by_position), error",
            ),
        ] {
            let mut statement = copy(statement);
            statement.options.is_of_pipe = is_of_pipe;
            let options =
                Policy::default().options(&statement, copy(stage).options, None, StatedFormat::default());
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
            (Policy::default(), "ON_WARNING = ABORT", [true, false, true]),
            (Policy::default(), "ON_WARNING = ABORT (probable_rename)", [true, false, false]),
            (Policy::default(), "ON_WARNING = ABORT EXCEPT (probable_rename)", [false, false, true]),
            (Policy::default(), "", [true, false, true]),
            (Policy::default(), "ON_WARNING = ABORT (empty_file)", [false, true, false]),
            (Policy { takes_snapshots: true, ..Policy::default() }, "", [true, true, false]),
        ] {
            let rule = policy
                .options(&copy(options), CopyOptions::default(), None, StatedFormat::default())
                .rules()
                .on_warning;
            assert_eq!(codes.each_ref().map(|code| rule.applies_to(code)), expected, "{policy:?} {options}");
        }
    }

    #[test]
    fn a_partial_format_is_completed() {
        let remembered = "TYPE = CSV FIELD_DELIMITER = ';' DECIMAL_SEPARATOR = ','";
        let policy = Policy { remembered_format: Some(remembered.to_owned()), ..expecting_header() };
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
