//! Decides whether a load has FLATTEN_OBJECTS, and makes its table remember that.

use std::collections::HashSet;

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::drift::SampleProfile;
use stevedore_types::file_format::Records;
use stevedore_types::flattening::{OPTION, enclosing_objects};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, ErrorKind, Result, remedy};

use super::{Planner, TableDescription};
use crate::{Detected, FormatOptions};

impl Planner<'_> {
    /// A stated option wins. Otherwise a table keeps its habit, and a new one flattens. `table` is `None` for a new one.
    pub(super) fn add_flattening(
        &self,
        detected: &mut Detected,
        table: Option<&TableDescription>,
    ) -> Result<()> {
        let format = &detected.format;
        if self.request.flatten {
            self.check_flattening(format)?;
        }
        let is_habit = table.is_none_or(TableDescription::flattens_objects);
        if self.request.flatten || is_habit && !format.has_option("CHANGE_FORMAT") {
            detected.format = format.clone().or(OPTION, "TRUE");
        }
        Ok(())
    }

    /// Turns the default off if the files have both an object `ship` and a key such as `ship__to`, because two paths would then
    /// fill one column. Returns whether the format has changed.
    pub(super) fn avoid_colliding_paths(
        &self,
        detected: &mut Detected,
        profile: &SampleProfile,
    ) -> Result<bool> {
        let mut is_stated = self.request.flatten;
        for options in [&self.request.format_options, &self.settings.file_format] {
            let stated = FormatOptions::parse(options, Some(detected.format.kind))?;
            is_stated |= stated.is_some_and(|stated| stated.has_option(OPTION));
        }
        if is_stated || !detected.format.flattens_objects() {
            return Ok(false);
        }
        let whole = profile.fields.iter().filter(|field| field.ty == Some(SqlType::Variant));
        let whole: HashSet<String> = whole.map(|field| field.name.to_lowercase()).collect();
        let mut names = profile.fields.iter().map(|field| &field.name);
        let Some(key) =
            names.find(|name| enclosing_objects(&name.to_lowercase()).any(|object| whole.contains(object)))
        else {
            return Ok(false);
        };
        let text = format!(
            "objects are not flattened, because the key '{key}' could also name the member of an object"
        );
        self.findings().notes.push(Note::new(Code::LOAD_PLAN, text));
        detected.format = detected.format.clone().without(OPTION).or(OPTION, "FALSE");
        Ok(true)
    }

    fn check_flattening(&self, format: &FormatOptions) -> Result<()> {
        // Delimited files have no objects, and an export may have some beside its JSON.
        if format.kind.traits().records == Records::Columns {
            let message = remedy!("`--flatten` applies to NDJSON, JSON and XML, not to {}", format.kind);
            return Err(Error::from_remedy(ErrorKind::Unsupported, message)
                .hint("omit it: nested columns load as TUPLE, whose fields a query reads as in user.login"));
        }
        format.clone().or(OPTION, "TRUE").check().map_err(Error::without_position)
    }
}

/// Adds the option to what the table will remember.
pub(super) fn remember(detected: &mut Detected, table: Option<&TableDescription>) -> Result<()> {
    if !detected.format.flattens_objects() || table.is_some_and(TableDescription::flattens_objects) {
        return Ok(());
    }
    let earlier = table.map_or(Ok(None), TableDescription::remembered_format)?;
    let format =
        detected.to_remember.take().or(earlier).unwrap_or(FormatOptions::of_kind(detected.format.kind));
    // The table may remember a TYPE that does not have the option.
    detected.to_remember = FormatOptions::parse(&crate::remembered::with_flattening(&format.shown()), None)?;
    Ok(())
}
