//! Finds where the table starts in a text, and whether its first record is a header.

use std::borrow::Cow;

use super::cells::{Class, class, is_error_value};
use super::records::Record;
use super::separators::usual_width;

/// The maximum length of a column name that is recognized only by its appearance.
const MAX_NAME: usize = 48;
/// The maximum length of a column name above values of another type, such as a survey question.
const MAX_QUESTION: usize = 512;
/// The maximum number of rows on a cover sheet, or in a block of report parameters.
pub(super) const MAX_PREAMBLE_ROWS: usize = 30;

/// The classification of a table's first record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FirstRecord {
    /// It has words in columns that have typed values below.
    NamesAboveValues,
    /// All values are text, and it has short, distinct names.
    NamesByForm,
    /// It has typed values itself, or its values recur below.
    Data,
}

/// The number of titles and report parameters above a wider header and its rows. They may outnumber the rows.
pub(super) fn lines_above_header(records: &[Record<'_>]) -> Option<usize> {
    let narrower = |width: usize| records.iter().take_while(|record| record.cells.len() < width).count();
    let widest = records.iter().take(MAX_PREAMBLE_ROWS).map(Record::width).max()?;
    [narrower(2), narrower(widest)].into_iter().filter(|lines| *lines > 0).find(|lines| {
        let Some((names, below)) = records[*lines..].split_first() else { return false };
        let (width, share) = usual_width(&records[*lines..]);
        let is_full = |row: &Record<'_>| row.cells.len() == names.cells.len();
        let is_regular = names.width() == width && share >= 0.9;
        // Below lines with delimiters, which may be short rows, numbers do not count as names.
        let has_only_names = names.cells.iter().all(|cell| cell.is_empty() || may_be_name(&cell.text()));
        let is_table = match has_only_names {
            true => is_regular || below.iter().all(is_full),
            false => is_regular && *lines == narrower(2),
        };
        is_table && names.width() > 1 && first_record(names, below) == FirstRecord::NamesAboveValues
    })
}

/// Returns the index of the first record that has the table's shape. Earlier ones may be titles or sparse rows.
pub(super) fn first_of_table(records: &[Record<'_>]) -> usize {
    if let Some(lines) = lines_above_header(records) {
        return lines;
    }
    let (width, share) = usual_width(records);
    if width < 2 || share < 0.5 {
        return 0;
    }
    let is_above = |record: &Record<'_>| record.width() <= width / 2 || (width >= 3 && record.filled() <= 1);
    let first = records.iter().take_while(|record| is_above(record)).count();
    // Longer notes may precede a header that has typed values below it.
    let full = records.iter().take_while(|record| record.cells.len() < width).count();
    let below = records.get(full + 1..).unwrap_or_default();
    if full > first
        && records.get(full).is_some_and(|names| first_record(names, below) == FirstRecord::NamesAboveValues)
    {
        return full;
    }
    // A table cannot consist of titles only.
    let first = if first == records.len() { 0 } else { first };
    // Group labels (`Prices,,,Stock,`) may precede the header.
    if let [groups, names, below @ ..] = records.get(first..).unwrap_or_default()
        && 2 * groups.filled() <= width
        && names.filled() == width
        && first_record(names, below) == FirstRecord::NamesAboveValues
    {
        return first + 1;
    }
    first
}

/// The text of the cell in `column`.
pub(super) fn text<'a>(record: &Record<'a>, column: usize) -> Cow<'a, str> {
    record.cells.get(column).map(|cell| cell.text()).unwrap_or_default()
}

/// Whether the text could be a column name, regardless of the values below. This includes `#`, `%` and `+-`.
pub(super) fn may_be_name(text: &str) -> bool {
    let is_number = |word: &str| word.contains('.') && word.parse::<f64>().is_ok();
    class(text) == Class::Text
        && text.len() <= MAX_QUESTION
        && !text.split_whitespace().any(is_number)
        && !is_error_value(text)
}

/// Whether the text is one or a few short words.
fn is_name_by_form(text: &str) -> bool {
    may_be_name(text)
        && text.chars().count() <= MAX_NAME
        && text.split_whitespace().count() <= 6
        && !text.contains("://")
        && !text.contains('@')
        && !text.trim_end().ends_with(['.', '!', ','])
}

/// Replaces letters with `A` and digits with `9`: `SKU-12` becomes `AAA-99`.
fn shape(text: &str) -> String {
    let kind = |c: char| match c {
        c if c.is_numeric() => '9',
        c if c.is_alphabetic() => 'A',
        c => c,
    };
    text.chars().map(kind).collect()
}

/// Returns the numbers of a record in order, or `None` if it also has a typed value that is not a number.
fn numbers(texts: &[Cow<'_, str>]) -> Option<Vec<f64>> {
    let values =
        texts.iter().filter(|text| matches!(class(text), Class::Value | Class::Boolean | Class::Missing));
    values.map(|text| text.trim().parse().ok()).collect()
}

/// Whether numbers label the columns, as in statistical tables: consecutive years (`Country,2019,2020`), an increasing scale,
/// or the indexes that some tools write for unnamed columns (`,0,1,2`). Such numbers differ from those below.
fn are_labels(first: &[Cow<'_, str>], below: &[&Record<'_>]) -> bool {
    let Some(labels) = numbers(first).filter(|labels| !labels.is_empty()) else { return false };
    let rises = |numbers: &[f64]| numbers.windows(2).all(|pair| pair[0] < pair[1]);
    let are_years = |numbers: &[f64]| {
        let step = numbers.get(1).zip(numbers.first()).map_or(0.0, |(second, first)| second - first);
        numbers.len() >= 2
            && step != 0.0
            && numbers.iter().all(|year| year.fract() == 0.0 && (1800.0..=2100.0).contains(year))
            && numbers.windows(2).all(|pair| pair[1] - pair[0] == step)
    };
    let are_places = first.first().is_some_and(|text| text.trim().is_empty())
        && labels.len() + 1 == first.len()
        && labels.iter().zip(0..).all(|(label, place)| *label == f64::from(place));
    let others = || below.iter().filter_map(|record| numbers(&own_texts(record))).filter(|row| row.len() > 1);
    let is_alone = |like: &dyn Fn(&[f64]) -> bool| {
        2 * others().filter(|row| like(row)).count() < others().count().max(1)
    };
    let has_name = first.iter().any(|text| may_be_name(text));
    let are_scale =
        are_years(&labels) && is_alone(&are_years) || labels.len() >= 5 && rises(&labels) && is_alone(&rises);
    are_places || has_name && are_scale
}

/// Some tools quote only strings, so the quotes show that the first record is text.
fn is_quoted_alone(first: &Record<'_>, below: &[&Record<'_>]) -> bool {
    let is_quoted = |record: &Record<'_>| {
        let mut cells = record.cells.iter().enumerate();
        // An empty field of the first record may be a missing number.
        cells.all(|(column, cell)| cell.is_empty() || cell.is_quoted() || first.class(column) == Class::Empty)
    };
    // Other tools quote only what needs it.
    let is_plain = |text: &str| !text.is_empty() && !text.contains([',', ';', '|', '\t', '\n', '"', '\'']);
    is_quoted(first)
        && first.cells.iter().any(|cell| is_plain(&cell.text()))
        && !below.is_empty()
        && !below.iter().any(|record| is_quoted(record))
}

/// Whether a record has only words, although several columns have none below. They need not look like names: `Sales 1. quarter`.
fn has_words_above_values(first: &[Cow<'_, str>], below: &[&Record<'_>]) -> bool {
    const MIN_ROWS: usize = 3;
    let is_word =
        |text: &str| class(text) == Class::Text && !is_error_value(text) && text.len() <= MAX_QUESTION;
    let is_typed = |column: &usize| {
        let classes = below.iter().map(|record| record.class(*column));
        classes.clone().all(|class| class != Class::Text)
            && classes.filter(|class| matches!(class, Class::Value | Class::Boolean)).count() >= MIN_ROWS
    };
    let mut names: Vec<&str> = (0..first.len()).filter(is_typed).map(|column| first[column].trim()).collect();
    names.retain(|name| !name.is_empty());
    names.dedup();
    names.len() > 1 && first.iter().all(|text| text.trim().is_empty() || is_word(text))
}

/// Whether at least four in five values of a column are numbers, dates or booleans.
pub(super) fn has_mostly_values<'r, 'a: 'r>(
    rows: impl Iterator<Item = &'r Record<'a>>,
    column: usize,
) -> bool {
    let (mut values, mut texts) = (0, 0);
    for row in rows {
        match row.class(column) {
            Class::Value | Class::Boolean => values += 1,
            Class::Text => texts += 1,
            Class::Empty | Class::Missing => {}
        }
    }
    values > 0 && values >= 4 * texts
}

/// Decides whether the first record is a header or data.
pub(super) fn first_record(first: &Record<'_>, below: &[Record<'_>]) -> FirstRecord {
    let mut texts: Vec<Cow<'_, str>> = first.cells.iter().map(|cell| cell.text()).collect();
    // Spreadsheets pad every line with empty cells.
    let filled_width = |record: &Record<'_>| {
        record.cells.iter().rposition(|cell| !cell.is_empty()).map_or(0, |last| last + 1)
    };
    let width = filled_width(first);
    let rows_within = below.iter().filter(|record| filled_width(record) <= width).count();
    if first.filled() > 1 && 2 * rows_within > below.len() {
        texts.truncate(width);
    }
    let names: Vec<&str> = texts.iter().map(|text| text.trim()).filter(|text| !text.is_empty()).collect();
    // Allow two empty names: one for an index column and one for a trailing delimiter.
    if names.is_empty() || texts.len() - names.len() > 2 && names.len() < texts.len().div_ceil(2) {
        return FirstRecord::Data;
    }
    // A key followed by NULLs.
    if texts.len() >= 3 && names.len() == 1 && !texts[0].trim().is_empty() {
        return FirstRecord::Data;
    }
    // Concatenated files repeat their header.
    let below: Vec<&Record<'_>> =
        below.iter().filter(|record| !record.has_cells_of(first) && !record.repeats(first)).collect();
    let text_names = names.iter().filter(|name| may_be_name(name)).count();
    if is_quoted_alone(first, &below) || are_labels(&texts, &below) || has_words_above_values(&texts, &below)
    {
        return FirstRecord::NamesAboveValues;
    }
    if text_names < names.len() || !names.iter().any(|name| name.contains(char::is_alphabetic)) {
        return FirstRecord::Data;
    }
    let is_above_values =
        |column: usize| !texts[column].trim().is_empty() && has_mostly_values(below.iter().copied(), column);
    if (0..texts.len()).any(is_above_values) {
        return FirstRecord::NamesAboveValues;
    }
    let mut distinct: Vec<String> = names.iter().map(|name| name.to_lowercase()).collect();
    distinct.sort_unstable();
    distinct.dedup();
    let is_short = !below.is_empty() && below.iter().all(|record| record.width() > texts.len());
    if is_short || distinct.len() < names.len() || !names.iter().all(|name| is_name_by_form(name)) {
        return FirstRecord::Data;
    }
    if below.is_empty() {
        // A single line is a header if its words look like identifiers.
        let is_plain =
            |name: &&str| name.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '-' | ' ' | '.'));
        let is_identifier = |name: &&str| name.starts_with(|c: char| c.is_lowercase() || c == '_');
        return if names.iter().all(is_plain) && names.iter().any(is_identifier) {
            FirstRecord::NamesByForm
        } else {
            FirstRecord::Data
        };
    }
    let looks_like_below = (0..texts.len()).any(|column| {
        let own = texts[column].trim();
        let others: Vec<Cow<'_, str>> = below.iter().map(|record| text(record, column)).collect();
        let mut values: Vec<&str> =
            others.iter().map(|other| other.trim()).filter(|other| !other.is_empty()).collect();
        let count = values.len();
        let stands_below = values.contains(&own);
        values.sort_unstable();
        values.dedup();
        // One recurrence among otherwise distinct words is a coincidence, as with the language "English".
        let repeats = stands_below && (values.len() < count || count < 4);
        let own_shape = shape(own);
        let is_code = own_shape.contains('9') && others.iter().all(|other| shape(other.trim()) == own_shape);
        !own.is_empty() && (repeats || is_code)
    });
    if looks_like_below { FirstRecord::Data } else { FirstRecord::NamesByForm }
}

/// The text of each cell of a record.
fn own_texts<'a>(record: &Record<'a>) -> Vec<Cow<'a, str>> {
    record.cells.iter().map(|cell| cell.text()).collect()
}

#[cfg(test)]
mod tests {
    use stevedore_types::file_format::{FileFormat, FormatKind};

    use super::*;
    use crate::sniff::records::records;

    fn first(text: &str) -> (usize, FirstRecord) {
        let found = records(&FileFormat::defaults(FormatKind::Csv), text, true, 100).records;
        let at = first_of_table(&found);
        let first = found.get(at).unwrap_or_else(|| panic!("no record in {text}"));
        (at, first_record(first, found.get(at + 1..).unwrap_or_default()))
    }

    #[test]
    fn names_stand_above_values_of_another_kind() {
        for text in [
            "id,name\n1,Ada\n",
            "Country,2019,2020,2021\nNorway,1.5,2,2.5\n",
            ",a,b\n0,1,x\n1,2,y\n",
            "id,name,lat,lon,\n1,Oslo,59.9,10.7\n",
            "day,PM2.5\n2024-05-01,3\n",
            "\"\",\"0\",\"1\"\n\"0\",27,29\n",
            ",0,1\n1821,269,3\n1822,321,2\n",
            "turbine,0,0.5,1,2,4\nE-101,0,0,3,2,1\nE-102,0,2,3,2,1\n",
            "#;Na;+-\n1;2;3\n".replace(';', ",").as_str(),
        ] {
            assert_eq!(first(text), (0, FirstRecord::NamesAboveValues), "{text}");
        }
    }

    #[test]
    fn a_first_line_with_values_is_data() {
        for text in [
            "1,Zoe,n/a,2024-03-01,true\n2,Jose,7.25,2024-03-15,false\n",
            "Oslo,#DIV/0!\nRome,5\n",
            "Oslo,about 12.50\nRome,5\n",
            "Norway,2019,2020,2021\nSweden,2018,2019,2020\n",
            "a,1\nb,2\n",
            "Oslo,red\nRome,blue\nOslo,green\n",
            "SKU-17,red\nSKU-18,blue\n",
            "Ada,London\n",
        ] {
            assert_eq!(first(text).1, FirstRecord::Data, "{text}");
        }
    }

    #[test]
    fn distinct_short_words_above_text_are_names() {
        for text in [
            "name,city\nZoe,Ulm\nJose,Rome\n",
            "id,name,amount\n",
            "creationDate,Id\n",
            "Name,Home town\nAda,London\n",
        ] {
            assert_eq!(first(text), (0, FirstRecord::NamesByForm), "{text}");
        }
    }

    #[test]
    fn titles_and_empty_lines_stand_above_the_table() {
        let text = "Report: Daily sales\nGenerated: 2024-05-01\n\nstore,day,total\nOslo,2024-04-30,120.5\nRome,2024-04-30,1\n";
        assert_eq!(first(text), (2, FirstRecord::NamesAboveValues));
        assert_eq!(first("Sales,,\n,,\nstore,day,total\nOslo,Monday,1\nRome,Monday,2\nUlm,Friday,3\n").0, 2);
        assert_eq!(
            first("some notes...\nmore notes,...\nnumber,text,date\n345.0,x,2000-12-13\n3,y,2000-12-14\n").0,
            2
        );
        assert_eq!(first("Details,,Values,\nday,town,n,m\nMonday,Oslo,1,2\n").0, 1);
        assert_eq!(first("a,b\n1,2\n").0, 0);
    }
}
