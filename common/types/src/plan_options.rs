//! The options of a plan or query beside its fields.
//!
//! They are stored and sent in its settings, under keys that users cannot set. Only this module knows those keys and the
//! encoding of their values. Stored jobs and workers of the previous release read them,
//! so neither may change. Defaults are omitted.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};

use crate::load_rules::LoadRules;
use crate::sql_type::SqlType;
use crate::{Error, Result};

const LOAD_RULES: &str = "__load_rules";
const PADDED_DIRECTORIES: &str = "__padded_integers";
const TEXT_FORMAT: &str = "__text_format";
const LOSSY_COLUMNS: &str = "__lossy_columns";
const ROW_LINEAGE: &str = "__keep_row_lineage";
const PARAMETER_TARGETS: &str = "__infer_parameter_types";
const STARTED_ON_MS: &str = "__started_on_ms";
const PLANNED_NAMES: &str = "__planned_names";
const PROFILE: &str = "__profile";
const FIELD_TYPES: &str = "__field_types";
const INFERRED_TYPES: &str = "__inferred_types";
const ONLY_NULLS: &str = "__only_nulls";
const APPENDED_AFTER: &str = "__appended_after";
const PURGE_TO: &str = "__purge_to";

const KEY_PREFIX: &str = "__";
const TYPE_TERMINATOR: char = '\0';

#[derive(Debug, Clone, Default, PartialEq)]
pub struct PlanOptions {
    pub load_rules: LoadRules,
    /// The load goes into a table of 0.3.0 or earlier, which inferred an integer column from any digits, as in `part=0001`.
    pub has_padded_directories: bool,
    /// In a rewrite of columns: the file format in which it reads strings, as the table's property stores it.
    pub text_format: Option<String>,
    /// In a rewrite of columns: those whose values may change as in CAST.
    pub lossy_columns: Vec<String>,
    /// The rebuild of a keyed table keeps the lineage of its rows.
    pub keeps_row_lineage: bool,
    /// Asks for the types of all parameters of a query that is described. Has the types in which the query's last columns will
    /// be stored, and may be empty.
    pub parameter_targets: Option<Vec<SqlType>>,
    /// What `now()` and `today()` return in every slice and attempt of a job.
    pub started_on_ms: Option<i64>,
    /// In the query of a new view: result columns have the names by which an outer query refers to them, not the readable ones.
    pub keeps_planned_names: bool,
    /// Makes the check of a COPY return the [profile](crate::drift::Profile) of its only file, and `infer_schema` that of its sample.
    pub wants_profile: bool,
    /// In a query that is described: a result column that is a field of a text file has the type that a load would infer.
    pub infers_field_types: bool,
    /// The query fills a table with those types, so a word such as `NA` that does not fit its column is NULL.
    pub stores_inferred_types: bool,
    /// In a rewrite of columns: statistics show that they have no values, so no data file is rewritten.
    pub converts_only_nulls: bool,
    /// Limits the rebuild of a follower to the rows that its table has gained after this data sequence number.
    pub appended_after: Option<i64>,
    /// Only the leader uses it. Workers ignore it.
    pub purge_to: Option<PurgeTo>,
}

/// PURGE_TO. Both directories are paths in the store of the load, and are empty or end with a slash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgeTo {
    /// A file keeps the part of its path that follows this directory.
    pub base: String,
    pub directory: String,
}

impl PlanOptions {
    pub fn from_settings<'a>(settings: impl IntoIterator<Item = (&'a String, &'a String)>) -> Result<Self> {
        let mut options = Self::default();
        for (key, value) in settings {
            options.decode(key, value).map_err(|error| {
                Error::internal(format!("the option {key} of a plan cannot be read: {error}"))
            })?;
        }
        Ok(options)
    }

    fn decode(&mut self, key: &str, value: &str) -> Result<(), Box<dyn std::error::Error>> {
        match key {
            LOAD_RULES => self.load_rules = serde_json::from_str(value)?,
            PADDED_DIRECTORIES => self.has_padded_directories = true,
            TEXT_FORMAT => self.text_format = Some(value.to_owned()),
            LOSSY_COLUMNS => self.lossy_columns = serde_json::from_str(value)?,
            ROW_LINEAGE => self.keeps_row_lineage = true,
            PARAMETER_TARGETS => {
                let types = value.split_terminator(TYPE_TERMINATOR).map(SqlType::parse);
                self.parameter_targets = Some(types.collect::<Result<_>>()?);
            }
            STARTED_ON_MS => self.started_on_ms = Some(value.parse()?),
            PLANNED_NAMES => self.keeps_planned_names = true,
            PROFILE => self.wants_profile = true,
            FIELD_TYPES => self.infers_field_types = true,
            INFERRED_TYPES => self.stores_inferred_types = true,
            ONLY_NULLS => self.converts_only_nulls = true,
            APPENDED_AFTER => self.appended_after = Some(value.parse()?),
            PURGE_TO => self.purge_to = Some(serde_json::from_str(value)?),
            _ => {}
        }
        Ok(())
    }

    fn encode(&self) -> Vec<(&'static str, String)> {
        let mut settings = Vec::new();
        if self.load_rules != LoadRules::default() {
            let mut rules = serde_json::json!(self.load_rules);
            // During a rolling upgrade, these select the same rules in members of 0.7.0.
            rules["edition"] = "Second".into();
            rules["on_warning"]["is_strict"] = true.into();
            settings.push((LOAD_RULES, rules.to_string()));
        }
        if let Some(format) = &self.text_format {
            settings.push((TEXT_FORMAT, format.clone()));
        }
        if !self.lossy_columns.is_empty() {
            settings.push((LOSSY_COLUMNS, serde_json::json!(self.lossy_columns).to_string()));
        }
        if let Some(types) = &self.parameter_targets {
            settings
                .push((PARAMETER_TARGETS, types.iter().map(|ty| format!("{ty}{TYPE_TERMINATOR}")).collect()));
        }
        if let Some(ms) = self.started_on_ms {
            settings.push((STARTED_ON_MS, ms.to_string()));
        }
        if let Some(sequence) = self.appended_after {
            settings.push((APPENDED_AFTER, sequence.to_string()));
        }
        if let Some(purge_to) = &self.purge_to {
            settings.push((PURGE_TO, serde_json::json!(purge_to).to_string()));
        }
        for (key, is_set) in [
            (PADDED_DIRECTORIES, self.has_padded_directories),
            (ROW_LINEAGE, self.keeps_row_lineage),
            (PLANNED_NAMES, self.keeps_planned_names),
            (PROFILE, self.wants_profile),
            (FIELD_TYPES, self.infers_field_types),
            (INFERRED_TYPES, self.stores_inferred_types),
            (ONLY_NULLS, self.converts_only_nulls),
        ] {
            if is_set {
                settings.push((key, String::new()));
            }
        }
        settings
    }

    /// Writes the options that differ from their defaults, and keeps any others that the settings have.
    pub fn add_to(&self, settings: &mut impl Extend<(String, String)>) {
        settings.extend(self.encode().into_iter().map(|(key, value)| (key.to_owned(), value)));
    }

    /// Leaves only the settings of the user.
    pub fn remove_from(settings: &mut BTreeMap<String, String>) {
        settings.retain(|key, _| !key.starts_with(KEY_PREFIX));
    }

    /// Changes the options in `settings`.
    pub fn update(settings: &mut BTreeMap<String, String>, change: impl FnOnce(&mut Self)) -> Result<()> {
        let mut options = Self::from_settings(&*settings)?;
        change(&mut options);
        Self::remove_from(settings);
        options.add_to(settings);
        Ok(())
    }

    /// The recorded start of the statement, or else the current time.
    pub fn statement_start(&self) -> DateTime<Utc> {
        self.started_on_ms.and_then(DateTime::from_timestamp_millis).unwrap_or_else(Utc::now)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn options_keep_their_released_keys_and_values() {
        let released = settings(&[
            ("__padded_integers", ""),
            ("__text_format", "{}"),
            ("__lossy_columns", r#"["a","b"]"#),
            ("__keep_row_lineage", ""),
            ("__infer_parameter_types", "BOOLEAN\0DATE\0"),
            ("__started_on_ms", "1700000000000"),
            ("__planned_names", ""),
        ]);
        let options = PlanOptions {
            load_rules: LoadRules::default(),
            has_padded_directories: true,
            text_format: Some("{}".to_owned()),
            lossy_columns: vec!["a".to_owned(), "b".to_owned()],
            keeps_row_lineage: true,
            parameter_targets: Some(vec![SqlType::Boolean, SqlType::Date]),
            started_on_ms: Some(1_700_000_000_000),
            keeps_planned_names: true,
            wants_profile: false,
            infers_field_types: false,
            stores_inferred_types: false,
            converts_only_nulls: false,
            appended_after: None,
            purge_to: None,
        };
        assert_eq!(PlanOptions::from_settings(&released).unwrap(), options);
        let mut written = BTreeMap::new();
        options.add_to(&mut written);
        assert_eq!(written, released);
    }

    #[test]
    fn rules_that_return_to_their_defaults_are_removed() {
        let mut stored = settings(&[("timezone", "UTC"), ("__load_rules", r#"{"empty_file_column":"e"}"#)]);
        PlanOptions::update(&mut stored, |options| options.load_rules.empty_file_column = None).unwrap();
        assert_eq!(stored, settings(&[("timezone", "UTC")]));
    }

    #[test]
    fn a_damaged_option_is_an_error_that_names_it() {
        let error = PlanOptions::from_settings(&settings(&[("__lossy_columns", "[")])).unwrap_err();
        assert!(error.message().contains("__lossy_columns"), "{error}");
    }
}
