//! What the definition of the table changes about a plan.

use stevedore_types::Result;
use stevedore_types::diagnostic::Code;
use stevedore_types::edition::Edition;
use stevedore_types::file_format::FormatKind;
use stevedore_types::load_rules::{OnWarning, WarningAction};

use super::{Audience, LoadRequest, Planner, TableDescription};
use crate::{Detected, FormatOptions, Header, remembered};

#[derive(Default)]
pub(super) struct Target {
    is_new: bool,
    pub(super) edition: Edition,
    pub(super) is_strict: bool,
    /// Whether a NOT NULL column has no DEFAULT.
    pub(super) has_required_columns: bool,
    remembered: Option<FormatOptions>,
}

impl Target {
    pub(super) fn to_create(request: &LoadRequest) -> Self {
        let is_strict = request.strict || !request.edition.is_first();
        Self { is_new: true, edition: request.edition, is_strict, ..Self::default() }
    }

    pub(super) fn existing(table: &TableDescription) -> Result<Self> {
        Ok(Self {
            is_new: false,
            edition: table.edition(),
            is_strict: table.is_strict(),
            has_required_columns: table
                .columns
                .iter()
                .any(|column| !column.nullable && column.default.is_none()),
            remembered: if table.is_strict() { table.remembered_format()? } else { None },
        })
    }

    /// A strict table loads by position only if the user says so, or if its first files had no header.
    pub(super) fn adapt_format(&self, planner: &Planner<'_>, detected: &mut Detected) {
        if !self.is_strict {
            return;
        }
        let mut format = detected.format.clone();
        if format.kind.is_delimited() && format.kind != FormatKind::FixedWidth && !format.has_header() {
            let stated = [&planner.request.format_options, &planner.settings.file_format];
            let stated =
                stated.into_iter().filter_map(|text| FormatOptions::parse(text, Some(format.kind)).ok()?);
            let is_positional = self.is_new
                || planner.request.header == Header::No
                || !planner.request.columns.is_empty()
                || stated
                    .chain(self.remembered.clone())
                    .any(|known| known.has_option("PARSE_HEADER") && !known.has_header());
            format =
                if is_positional { format.with_header(Header::No) } else { format.without("PARSE_HEADER") };
        }
        match &self.remembered {
            Some(remembered) => format = remembered::overriding(format, remembered),
            None => {
                detected.to_remember = Some(remembered::with_layout(detected.to_remember.take(), &format))
            }
        }
        detected.format = format;
    }

    /// The default for the warnings of detection, which the server never sees.
    pub(super) fn on_warning(&self, request: &LoadRequest) -> Option<OnWarning> {
        // The format of a new table or pipe also decides how later files are read.
        let is_lasting = self.is_new || request.audience == Audience::Sql;
        let asks_about_layout = is_lasting && !request.edition.is_first();
        let mut codes =
            vec![Code::AMBIGUOUS_DATES, Code::AMBIGUOUS_NUMBERS, Code::FILES_DIFFER, Code::POSSIBLE_TOTAL];
        if self.is_new || asks_about_layout {
            codes.push(Code::HEADER_GUESS);
        }
        if asks_about_layout {
            codes.extend([Code::LAYOUT_GUESS, Code::DOUBTFUL_DIALECT]);
        }
        (self.is_strict || asks_about_layout).then(|| OnWarning {
            action: WarningAction::Abort,
            codes,
            is_strict: true,
            ..OnWarning::default()
        })
    }
}
