//! What only `stevedore load` knows about its COPY. It sends that in a setting.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stevedore_types::{Error, Result};

use crate::planner::screening::CLIENT_FACTS;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientFacts {
    /// `--replace`.
    pub replaces_all_rows: bool,
    /// The local partitions and job outputs that have no data files but the uploaded ones. Each is absolute, and ends with a slash.
    pub new_directories: Vec<String>,
}

impl ClientFacts {
    pub const SETTING: &str = CLIENT_FACTS;

    pub fn from_settings(settings: &BTreeMap<String, String>) -> Result<Self> {
        let Some(json) = settings.get(Self::SETTING) else { return Ok(Self::default()) };
        serde_json::from_str(json)
            .map_err(|error| Error::invalid(format!("setting {} is invalid: {error}", Self::SETTING)))
    }

    /// The value of the setting; `None` if there is nothing to report.
    pub fn to_setting(&self) -> Option<String> {
        if *self == Self::default() { None } else { Some(serde_json::json!(self).to_string()) }
    }
}
