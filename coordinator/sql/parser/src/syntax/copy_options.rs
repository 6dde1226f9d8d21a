//! Parses the options of COPY INTO a table, including those of Databend and Snowflake.

use stevedore_types::file_format::{FileFormat, OptionValue};
use stevedore_types::file_identity::OnChange;
use stevedore_types::load_rules::{OnWarning, SKIP_DELIVERY, WarningAction};
use stevedore_types::location::is_marker_name;
use stevedore_types::option_names::{self, no_effect};
use stevedore_types::options::{OptionSpec, ValueType, names_of};
use stevedore_types::spellings::Kind;
use stevedore_types::{Error, Result};

use super::Parser;
use super::options::OptionPair;
use crate::ast::{ColumnMatchMode, CopyOptions, Field, OnError, SchemaSample};
use crate::lexer::Token;

/// The maximum number of files that SCHEMA_EVOLUTION may sample.
const MAX_SAMPLE_FILES: u64 = 10_000;
/// The maximum number of records that SCHEMA_EVOLUTION may sample.
const MAX_SAMPLE_RECORDS: u64 = 10_000_000;

/// Options of Databend and Snowflake, and the values with which they describe what always happens here.
const IMPLIED: &[(&str, &str)] = &[
    // Databend's older drivers send it with every COPY.
    ("SIZE_LIMIT", "0"),
    ("SIZE_LIMIT", "NULL"),
    ("TRUNCATECOLUMNS", "FALSE"),
    ("LOAD_UNCERTAIN_FILES", "FALSE"),
    ("LOAD_MODE", "FULL_INGEST"),
    ("CLUSTER_AT_INGEST_TIME", "FALSE"),
];

/// Those that are otherwise ignored with a warning, and why.
const IGNORED: &[(&str, &str)] = &[
    ("SPLIT_SIZE", "large files are split automatically"),
    ("ENFORCE_LENGTH", "strings have no maximum length"),
    ("TRUNCATECOLUMNS", "strings have no maximum length"),
    ("LOAD_UNCERTAIN_FILES", "a table never forgets which files it has loaded"),
    ("LOAD_MODE", "compatible Parquet columns are copied automatically"),
    ("CLUSTER_AT_INGEST_TIME", "loads do not sort rows"),
];

/// The error for an option that `statement` lacks. `allowed` is a comma-separated list.
pub(crate) fn unknown_option(statement: &str, name: &str, allowed: &str) -> Error {
    let hint = match FileFormat::is_option(name) {
        true => format!(
            "it belongs in FILE_FORMAT = (TYPE = …), which replaces a stage's whole format, so repeat its TYPE and \
             other options (SHOW CREATE STAGE shows them); allowed: {allowed}"
        ),
        false => option_names::hint(name, &allowed.split(", ").collect::<Vec<_>>(), &[]),
    };
    Kind::OptionName.explain(name, Error::invalid(format!("{statement} has no option {name}")).hint(hint))
}

impl<'a> Parser<'a> {
    /// Parses one copy option whose `=` has already been consumed.
    pub(crate) fn copy_option(
        &mut self,
        options: &mut CopyOptions,
        name: &str,
        token: Option<&'a Token>,
    ) -> Result<()> {
        self.copy_option_value(options, name, token)?;
        if options.purge == Some(false) && options.purge_to.as_ref().is_some_and(|to| !to.is_empty()) {
            let error = Error::invalid("PURGE_TO moves the files that PURGE = FALSE would keep");
            return Err(self.at_token(error.hint("remove one of the two"), token));
        }
        Ok(())
    }

    fn copy_option_value(
        &mut self,
        options: &mut CopyOptions,
        name: &str,
        token: Option<&'a Token>,
    ) -> Result<()> {
        let Some((spec, field)) = options.field(name) else {
            let warning = self.foreign_copy_option(name).map_err(|error| self.at_token(error, token))?;
            options.warnings.extend(warning);
            return Ok(());
        };
        match field {
            Field::Bool(field) => {
                let value = self.checked_value(|value| value.as_bool(name))?;
                self.once(field, value, name, token)
            }
            Field::U32(field) => {
                let number = self.checked_value(|value| number_in_range(spec, value))?;
                self.once(field, u32::try_from(number).unwrap_or(u32::MAX), name, token)
            }
            Field::U64(field) => {
                let number = match spec.value_type {
                    ValueType::Duration => self.duration_ms(name)?,
                    _ => self.checked_value(|value| number_in_range(spec, value))?,
                };
                self.once(field, number, name, token)
            }
            Field::String(field) => {
                let text = match spec.value_type {
                    ValueType::Column => self.name_or_string("the name of a column")?,
                    ValueType::FileName => self.file_name(name)?,
                    _ => self.string("a string in quotes")?,
                };
                self.once(field, text, name, token)
            }
            Field::Table(field) => {
                let table = self.object_ref("the name of a table")?;
                self.once(field, table, name, token)
            }
            Field::OnError(field) => {
                let (mode, skips_deliveries) = self.checked_value(|value| {
                    Ok((on_error(value.as_text(name)?)?, value.is_word(SKIP_DELIVERY)))
                })?;
                self.once(field, mode, name, token)?;
                options.skips_deliveries = skips_deliveries;
                Ok(())
            }
            Field::OnChange(field) => {
                let mode = self.choice(name, &OnChange::ALL.map(|mode| (mode.as_str(), mode)))?;
                self.once(field, mode, name, token)
            }
            Field::OnWarning(field) => {
                let rule = self.on_warning()?;
                self.once(field, rule, name, token)
            }
            Field::MatchMode(field) => match self.checked_value(|value| match_mode(spec, value))? {
                Some(mode) => self.once(field, mode, name, token),
                None => Ok(()),
            },
            Field::Sample(field) => {
                let sample = self.schema_sample()?;
                self.once(field, sample, name, token)
            }
        }
    }

    /// Parses a value and converts it. An error of the conversion points at the value.
    pub(crate) fn checked_value<T>(&mut self, convert: impl FnOnce(&OptionValue) -> Result<T>) -> Result<T> {
        let token = self.peek();
        let (value, _) = self.option_value()?;
        convert(&value).map_err(|error| self.at_token(error, token))
    }

    /// `CONTINUE | SKIP_FILE | ABORT [[EXCEPT] (code, …)]`.
    fn on_warning(&mut self) -> Result<OnWarning> {
        let actions = [
            ("CONTINUE", WarningAction::Continue),
            ("SKIP_FILE", WarningAction::SkipFile),
            ("ABORT", WarningAction::Abort),
        ];
        let action = self.choice("ON_WARNING", &actions)?;
        let token = self.peek();
        let mut codes = Vec::new();
        let has_except = self.eat_kw("EXCEPT");
        if has_except || self.is_sym("(") {
            codes = self.list_of(|parser| parser.name_or_string("the code of a warning"))?;
            if codes.is_empty() {
                let error = Error::invalid("the list of codes of ON_WARNING is empty");
                return Err(self.at_token(error.hint("omit the list to cover all warnings"), token));
            }
        }
        let rule =
            if has_except { OnWarning::all_except(action, &codes) } else { OnWarning::new(action, &codes) };
        rule.map_err(|error| self.at_token(error, token))
    }

    fn name_or_string(&mut self, what: &str) -> Result<String> {
        self.name(what).map(|name| name.text).or_else(|_| self.string(what))
    }

    fn file_name(&mut self, option: &str) -> Result<String> {
        let token = self.peek();
        let name = self.string(&format!("a file name in quotes, as in {option} = '_SUCCESS'"))?;
        if name.is_empty() || is_marker_name(&name) {
            return Ok(name);
        }
        let error =
            Error::invalid(format!("option {option} must be a file name without a directory or wildcards"));
        Err(self.at_token(error, token))
    }

    /// `(SAMPLE_FILES = n | AUTO, …)` of SCHEMA_EVOLUTION.
    fn schema_sample(&mut self) -> Result<SchemaSample> {
        let mut sample = SchemaSample::default();
        let mut seen: Vec<String> = Vec::new();
        for OptionPair { name, value, token, .. } in self.option_list()? {
            let wrong = |error: Error| self.at_token(error, Some(token));
            let max = match name.as_str() {
                "SAMPLE_FILES" => MAX_SAMPLE_FILES,
                "SAMPLE_RECORDS_PER_FILE" | "SAMPLE_TOTAL_RECORDS" => MAX_SAMPLE_RECORDS,
                _ => {
                    return Err(wrong(
                        Error::invalid(format!("SCHEMA_EVOLUTION has no option {name}"))
                            .hint("allowed: SAMPLE_FILES, SAMPLE_RECORDS_PER_FILE, SAMPLE_TOTAL_RECORDS"),
                    ));
                }
            };
            if seen.contains(&name) {
                return Err(wrong(Error::invalid(format!("option {name} is given twice"))));
            }
            let is_auto = value.as_text(&name).is_ok_and(|text| text.eq_ignore_ascii_case("AUTO"));
            let number = match is_auto {
                true => None,
                false => {
                    Some(value.as_u64(&name).ok().filter(|n| (1..=max).contains(n)).ok_or_else(|| {
                        let text = value.as_text(&name).unwrap_or("a list");
                        wrong(Error::invalid(format!("option {name} is '{text}'; allowed: AUTO, 1 to {max}")))
                    })?)
                }
            };
            match name.as_str() {
                "SAMPLE_FILES" => sample.files = number.and_then(|n| u32::try_from(n).ok()),
                "SAMPLE_RECORDS_PER_FILE" => sample.records_per_file = number,
                _ => sample.total_records = number,
            }
            seen.push(name);
        }
        Ok(sample)
    }

    /// `COPY_OPTIONS = ( … )`, the `=` already read.
    pub(crate) fn copy_options(&mut self) -> Result<CopyOptions> {
        let mut options = CopyOptions::default();
        self.expect_sym("(")?;
        while !self.is_sym(")") {
            let token = self.peek();
            let name = self.name("the name of an option")?.text.to_ascii_uppercase();
            self.expect_equals()?;
            if matches!(name.as_str(), "VALIDATION_MODE" | "MANIFEST") {
                let error = Error::invalid(format!("{name} is not allowed in COPY_OPTIONS"))
                    .hint("put it directly in the COPY INTO statement");
                return Err(self.at_token(error, token));
            }
            self.copy_option(&mut options, &name, token)?;
            self.eat_sym(",");
        }
        self.expect_sym(")")?;
        Ok(options)
    }

    /// Parses an option that is not one of ours. Returns a warning if it is ignored.
    fn foreign_copy_option(&mut self, name: &str) -> Result<Option<String>> {
        let find = |table: &[(&str, &'static str)]| {
            table.iter().find(|(option, _)| *option == name).map(|(_, text)| *text)
        };
        // The value of a refused option may have a syntax that we cannot parse.
        let value = self.option_value();
        if value.as_ref().is_ok_and(|(value, _)| {
            IMPLIED.iter().any(|(option, word)| *option == name && value.is_word(word))
        }) {
            return Ok(None);
        }
        match (find(IGNORED), Kind::OptionName.hint_for(name)) {
            (Some(reason), _) => value.map(|_| Some(no_effect(name, reason))),
            (_, Some(hint)) => Err(Error::not_supported(format!("the option {name}")).hint(hint)),
            _ => Err(unknown_option("COPY INTO a table", name, &names_of(CopyOptions::specs()).join(", "))),
        }
    }
}

fn number_in_range(spec: &OptionSpec, value: &OptionValue) -> Result<u64> {
    let name = spec.name;
    let number = value.as_u64(name)?;
    match spec.value_type {
        ValueType::Number { min, max: u64::MAX } if number < min => {
            Err(Error::invalid(format!("option {name} must be at least {min}")))
        }
        ValueType::Number { min, max } if !(min..=max).contains(&number) => {
            Err(Error::invalid(format!("option {name} is {number}; allowed: {min} to {max}")))
        }
        _ => Ok(number),
    }
}

/// Returns `None` for NONE, if the option allows that.
fn match_mode(spec: &OptionSpec, value: &OptionValue) -> Result<Option<ColumnMatchMode>> {
    let mut text = value.as_text(spec.name)?.to_owned();
    // Only this option accepts a hyphen, and its error shows the normalized value.
    if spec.name == "COLUMN_MATCH_MODE" {
        text = text.to_ascii_uppercase().replace('-', "_");
    }
    let allowed = spec.value_type.keywords();
    match text.to_ascii_uppercase().as_str() {
        "CASE_SENSITIVE" => Ok(Some(ColumnMatchMode::CaseSensitive)),
        "CASE_INSENSITIVE" => Ok(Some(ColumnMatchMode::CaseInsensitive)),
        "NONE" if allowed.contains(&"NONE") => Ok(None),
        _ => {
            Err(Error::invalid(format!("option {} is '{text}'; allowed: {}", spec.name, allowed.join(", "))))
        }
    }
}

/// Parses the value of ON_ERROR, ignoring case.
fn on_error(text: &str) -> Result<OnError> {
    let lower = text.to_ascii_lowercase();
    let wrong = || {
        Error::invalid(format!(
            "option ON_ERROR is '{text}'; allowed: abort, abort_N, continue, skip_file, skip_file_N, \
             skip_file_N%, skip_delivery, with N at least 1 and N% from 0 to 100"
        ))
    };
    let count = |digits: &str| -> Result<u64> {
        match digits.parse::<u64>() {
            Ok(n) if n > 0 && digits.bytes().all(|b| b.is_ascii_digit()) => Ok(n),
            _ => Err(wrong()),
        }
    };
    match lower.as_str() {
        "abort" | "abort_statement" => Ok(OnError::Abort),
        "continue" => Ok(OnError::Continue),
        "skip_file" | SKIP_DELIVERY => Ok(OnError::SkipFile),
        _ => {
            if let Some(digits) = lower.strip_prefix("abort_") {
                return count(digits).map(OnError::AbortAfter);
            }
            let rest = lower.strip_prefix("skip_file_").ok_or_else(wrong)?;
            match rest.strip_suffix('%') {
                Some(digits) => match digits.parse::<u8>() {
                    Ok(n) if n <= 100 && digits.bytes().all(|b| b.is_ascii_digit()) => {
                        Ok(OnError::SkipFilePercent(n))
                    }
                    _ => Err(wrong()),
                },
                None => count(rest).map(OnError::SkipFileCount),
            }
        }
    }
}
