//! What the definition of the table changes about a plan.

use stevedore_types::Result;
use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::FormatKind;
use stevedore_types::load_rules::{OnWarning, WarningAction};
use stevedore_types::options::table;

use super::{Audience, LoadRequest, Planner, TableDescription};
use crate::remembered::{self, MISSING_FIELDS};
use crate::{Detected, FormatOptions, Header};

pub(super) struct Target {
    is_new: bool,
    /// Such a table follows its files, and so remembers their layout. The format of any other belongs to each statement.
    evolves: bool,
    remembered: Option<FormatOptions>,
}

/// The options of the user and those of the stage.
pub(super) fn stated_formats(planner: &Planner<'_>, kind: FormatKind) -> impl Iterator<Item = FormatOptions> {
    let texts = [&planner.request.format_options, &planner.settings.file_format];
    texts.map(|text| FormatOptions::parse(text, Some(kind)).ok()?).into_iter().flatten()
}

impl Target {
    /// `table` is `None` for a new one.
    pub(super) fn new(table: Option<&TableDescription>) -> Result<Self> {
        Ok(Self {
            is_new: table.is_none(),
            evolves: table.is_none_or(|table| table::is_enabled(&table.options, table::SCHEMA_EVOLUTION)),
            remembered: table.map_or(Ok(None), TableDescription::remembered_format)?,
        })
    }

    /// Completes the format of the COPY, and what the table will remember.
    pub(super) fn adapt_format(&self, planner: &Planner<'_>, detected: &mut Detected) {
        let mut format = self.with_optional_fields(detected.format.clone());
        if format.kind.is_delimited() && format.kind != FormatKind::FixedWidth && !format.has_header() {
            format = match self.is_positional(planner, format.kind) {
                true => format.with_header(Header::No),
                // The COPY judges the first line of each file.
                false => format.without("PARSE_HEADER"),
            };
        }
        match &self.remembered {
            Some(remembered) => {
                // Evolution would add the fields of an error response, which has no wrapper either.
                let may_lose_wrapper = !self.evolves && !detected.sample.is_empty();
                format = remembered::overriding(format, remembered, may_lose_wrapper);
            }
            None if self.evolves => {
                detected.to_remember = Some(remembered::with_layout(detected.to_remember.take(), &format));
            }
            None => {}
        }
        if let Some(encoding) = detected.stated_encoding() {
            let current = detected.to_remember.as_ref().or(self.remembered.as_ref());
            if let Some(extended) = remembered::with_encoding(current, &format, encoding) {
                detected.to_remember = Some(extended);
            }
        }
        detected.format = format;
    }

    /// A record of JSON or XML may omit a field, unless the user or the table states otherwise.
    fn with_optional_fields(&self, format: FormatOptions) -> FormatOptions {
        if !format.kind.is_json() {
            return format;
        }
        let remembered = self.remembered.as_ref().filter(|remembered| remembered.kind.is_json());
        let value = remembered.and_then(|remembered| remembered.get(MISSING_FIELDS));
        format.or(MISSING_FIELDS, value.unwrap_or("FIELD_DEFAULT"))
    }

    /// Whether the user or the table's first files have decided that there is no header.
    fn is_positional(&self, planner: &Planner<'_>, kind: FormatKind) -> bool {
        self.is_new
            || planner.request.header == Header::No
            || !planner.request.columns.is_empty()
            || stated_formats(planner, kind)
                .chain(self.remembered.clone())
                .any(|known| known.has_option("PARSE_HEADER") && !known.has_header())
    }

    /// The default for the warnings of detection, which the server never sees.
    pub(super) fn on_warning(&self, request: &LoadRequest) -> OnWarning {
        let mut codes =
            vec![Code::AMBIGUOUS_DATES, Code::AMBIGUOUS_NUMBERS, Code::FILES_DIFFER, Code::POSSIBLE_TOTAL];
        // The format of a new table or pipe also decides how later files are read.
        if self.is_new || request.audience == Audience::Sql {
            codes.extend([Code::HEADER_GUESS, Code::LAYOUT_GUESS, Code::DOUBTFUL_DIALECT]);
        }
        OnWarning { action: WarningAction::Abort, codes, ..OnWarning::default() }
    }
}
