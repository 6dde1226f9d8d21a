//! An existing table answers what its later files leave open, by its columns and by the format that it remembers.

use stevedore_types::diagnostic::{Code, Note};

use crate::detector::FIRST_FILES;
use crate::format::FormatOptions;
use crate::notes::{SYNTAX_OPTIONS, is_about_syntax, proposed_syntax};
use crate::remembered::undetected_syntax;
use crate::report::FileReport;
use crate::source::Source;
use crate::table::TableDescription;

const DELIMITER: &str = "FIELD_DELIMITER";

/// `asked` with the options that the table shows for the `first` files. `None` if it shows none.
pub(crate) async fn options(
    source: &impl Source,
    table: &TableDescription,
    first: &[FileReport],
    asked: Option<&FormatOptions>,
) -> Option<FormatOptions> {
    let file = first.iter().find(|file| !file.is_empty() && file.format.kind.is_delimited())?;
    let remembered = table.remembered_format().ok().flatten();
    let stated = asked.cloned().unwrap_or(FormatOptions::of_kind(file.format.kind));
    let mut shown = stated.clone();
    // COPY INTO would complete the format with them anyway.
    if let Some(remembered) = remembered.as_ref().filter(|remembered| remembered.kind == stated.kind) {
        let syntax = undetected_syntax(remembered);
        if syntax.has_any(&SYNTAX_OPTIONS) {
            shown = shown.or_all(&syntax).or(DELIMITER, remembered.delimiter());
        }
    }
    // A table may have been created when detection did not know a delimiter that it now proves.
    let is_alternative = |note: &&Note| is_about_syntax(note) || file.required(DELIMITER).is_some();
    for proposed in file.notes.iter().filter(is_alternative).filter_map(|note| proposed_syntax(note, &stated))
    {
        let other = shown.clone().or_all(&proposed);
        let may_fit_better =
            proposed.get(DELIMITER).is_some_and(|delimiter| delimiter != "''") && !fits(file, table);
        if remembered.as_ref().is_some_and(|remembered| remembered.includes(&proposed))
            || may_fit_better && fits_in(source, &other, table).await
        {
            shown = other;
        }
    }
    (shown != stated).then_some(shown)
}

async fn fits_in(source: &impl Source, format: &FormatOptions, table: &TableDescription) -> bool {
    let files = source.sample(Some(format), FIRST_FILES).await.unwrap_or_default();
    files.iter().find(|file| !file.is_empty()).is_some_and(|file| fits(file, table))
}

fn fits(file: &FileReport, table: &TableDescription) -> bool {
    file.field_count == table.columns.len()
        || file.names().iter().any(|name| table.columns.iter().any(|column| column.has_name(name)))
}

/// Whether a note doubts an option that earlier loads have used too.
pub(crate) fn is_answered(note: &Note, format: &FormatOptions, earlier: Option<&FormatOptions>) -> bool {
    let option = note.diagnostic.option.as_deref().and_then(|option| option.split(' ').next());
    let Some((option, earlier)) = option.zip(earlier) else { return false };
    note.diagnostic.code == Code::LAYOUT_GUESS
        && match option {
            DELIMITER => earlier.has_option(option) && earlier.delimiter() == format.delimiter(),
            _ => earlier.has_option(option) && earlier.get(option) == format.get(option),
        }
}
