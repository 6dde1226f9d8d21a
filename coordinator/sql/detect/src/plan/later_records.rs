//! Checks the guesses of detection, which sees the first records, against the types that are inferred from all of them.

use std::collections::BTreeSet;

use stevedore_parser::quote::literal;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::drift::{Field, SampleProfile};
use stevedore_types::file_format::FormatKind;
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result, remedy};

use super::{Depth, Planner, infer_columns};
use crate::notes::suggested;
use crate::{Detected, FormatOptions};

const SEPARATOR: &str = "DECIMAL_SEPARATOR";
const REPEATED_HEADERS: &str = "SKIP_REPEATED_HEADERS";

impl Planner<'_> {
    async fn infer(&self, format: &FormatOptions, depth: Depth) -> Result<Vec<Column>> {
        infer_columns(self.server, &self.request.files, format, depth).await
    }

    /// Sets SKIP_REPEATED_HEADERS if a copy of the header is what makes all fields text. Returns the profile to use.
    pub(super) async fn skip_later_headers(
        &self,
        detected: &mut Detected,
        profile: SampleProfile,
        depth: Depth,
    ) -> Result<SampleProfile> {
        let columns = profile.columns();
        // Columns for partition directories follow the fields.
        let fields = detected.sample.iter().map(|file| file.field_count).max().unwrap_or_default();
        let format = &mut detected.format;
        if !format.has_header()
            || format.has_option(REPEATED_HEADERS)
            || columns.iter().take(fields).any(|column| column.ty != SqlType::String)
        {
            return Ok(profile);
        }
        let skipping = format.clone().or(REPEATED_HEADERS, "true");
        let typed = self.sample_fields(&skipping, depth).await?;
        if typed.columns() != columns {
            *format = skipping;
        }
        Ok(typed)
    }

    /// Names the columns that start with numbers or dates, but are text because of a value that detection has not seen.
    pub(super) async fn note_later_text(&self, detected: &Detected, profile: &SampleProfile) {
        let is_noted = |field: &Field| {
            detected.notes.iter().map(|note| &note.diagnostic).any(|Diagnostic { column, value, .. }| {
                column.as_ref() == Some(&field.name) || value.is_some() && *value == field.values.late_text
            })
        };
        let mut texts = Vec::new();
        for field in profile.fields.iter().filter(|field| !is_noted(field)) {
            match &field.values.late_text {
                Some(value) => self.findings().notes.push(late_value_note(&field.name, value, profile)),
                None if field.ty.as_ref().is_none_or(|ty| *ty == SqlType::String) => texts.push(field),
                None => {}
            }
        }
        if texts.is_empty()
            || !detected.format.kind.is_delimited()
            || self.listing.files.len() <= detected.sample.len().max(1)
        {
            return;
        }
        let mut numbers =
            self.infer(&detected.format, Depth::First { files: 1, records: 1_000 }).await.unwrap_or_default();
        numbers.retain(|column| column.ty.is_numeric());
        texts.retain(|column| numbers.iter().any(|number| number.name == column.name));
        for Field { name, .. } in texts {
            let text = format!(
                "column '{name}' is text, although the first file has numbers; a later value may need THOUSANDS_SEPARATOR or NULL_IF"
            );
            self.findings()
                .notes
                .push(Note::new(Diagnostic::from(Code::TEXT_BECAUSE_OF_VALUE).with_column(name), text));
        }
    }

    /// Whether [`Self::check_later_points`] can miss the points in the numbers of new columns.
    pub(super) fn may_hide_points(&self, columns: &[Column], is_sampled: bool) -> bool {
        self.request.types.is_some()
            || is_sampled && columns.iter().all(|column| column.ty != SqlType::Float64)
    }

    /// Looks for a column in which every point could separate thousands, and that no note covers.
    ///
    /// # Errors
    /// If a semicolon-separated file has one, and nothing shows its decimal separator.
    pub(super) async fn check_later_points(
        &self,
        detected: &Detected,
        columns: &[Column],
        depth: Depth,
    ) -> Result<()> {
        let format = &detected.format;
        let has_comma = format.get(SEPARATOR) == Some("','");
        if !is_separator_open(detected, has_comma)
            || columns.iter().all(|column| column.ty != SqlType::Float64)
        {
            return Ok(());
        }
        let other = format.clone().without(SEPARATOR).or(SEPARATOR, if has_comma { "'.'" } else { "','" });
        let is_noted = |column: &Column| {
            detected.notes.iter().any(|note| note.diagnostic.column.as_ref() == Some(&column.name))
        };
        let mut ambiguous: Vec<&Column> =
            columns.iter().filter(|column| column.ty == SqlType::Float64 && !is_noted(column)).collect();
        let (inferred, fractional) = (self.infer(&other, depth).await?, ambiguous.len());
        ambiguous.retain(|column| inferred.contains(column));
        let Some(Column { name, .. }) = ambiguous.first() else { return Ok(()) };
        let diagnostic = Diagnostic::from(Code::AMBIGUOUS_NUMBERS)
            .with_column(name)
            .with_option("DECIMAL_SEPARATOR = ','");
        let finding = format!("later records have ambiguous numbers like 1.840 in column '{name}'");
        if !has_comma && ambiguous.len() == fractional {
            return Err(Error::bad_data(finding).diagnosed(diagnostic).suggest(
                remedy!("use `DECIMAL_SEPARATOR = ','` if the point separates thousands, and otherwise `DECIMAL_SEPARATOR = '.'`"),
            ));
        }
        let reading = if has_comma { "thousands separator" } else { "decimal point" };
        self.findings()
            .notes
            .push(Note::new(diagnostic, format!("{finding}; the point is read as a {reading}")));
        Ok(())
    }
}

fn late_value_note(column: &str, value: &str, profile: &SampleProfile) -> Note {
    // NULL_IF in the format replaces that of the columns.
    let markers = profile.fields.iter().flat_map(|field| &field.values.markers).map(String::as_str);
    let markers: BTreeSet<String> = markers.chain([value]).map(literal).collect();
    let remedy = match value.contains(char::is_numeric) {
        true => remedy!("if such values are errors, declare the column's type, and reject their rows"),
        false => {
            remedy!("use `NULL_IF = ({})` to read that value as NULL", Vec::from_iter(markers).join(", "))
        }
    };
    Note::suggesting(
        Diagnostic::from(Code::TEXT_BECAUSE_OF_VALUE).with_column(column).with_value(value),
        remedy!("column '{}' is text because of later values such as '{}'; {}", column, value, remedy),
    )
}

/// Whether the load must reject numbers like 1.250 for `columns`, because nothing has shown the decimal separator.
pub(super) fn needs_number_check(detected: &Detected, columns: &[Column]) -> bool {
    !detected.format.has_option(SEPARATOR)
        && is_separator_open(detected, false)
        && columns.iter().any(|column| column.ty.is_numeric())
}

/// Whether a point may separate thousands, and neither an option nor a note says how it is read.
fn is_separator_open(detected: &Detected, has_comma: bool) -> bool {
    let Detected { format, sample, notes, asked, .. } = detected;
    let has_points = sample.iter().any(|file| file.required(SEPARATOR) == Some("'.'"));
    let is_of_points =
        |note: &Note| note.diagnostic.code == Code::FORMAT_GUESS && suggested(note, SEPARATOR).is_some();
    (has_comma || format.delimiter() == "';'" && !has_points)
        && format.kind != FormatKind::Xlsx
        && !format.has_any(&["THOUSANDS_SEPARATOR", "CURRENCY_SYMBOL"])
        && !asked.as_ref().is_some_and(|asked| asked.has_option(SEPARATOR))
        && !notes.iter().any(is_of_points)
}
