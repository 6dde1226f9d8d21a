//! Tells the empty rows of a spreadsheet from a database's rows of NULLs. Both are saved as lines of only delimiters.

use super::dialect::Dialect;

/// Whether such lines among the `records` may be rows. They are not if some field has a value in all the other rows, as a key does.
pub(crate) fn may_be_null_rows(dialect: &Dialect, records: &[u8]) -> bool {
    let mut has_gaps: Vec<bool> = Vec::new();
    let mut is_empty = Vec::new();
    let mut record = 0;
    while record < records.len() {
        let mut start = record;
        is_empty.clear();
        let walked = dialect.walk(records, record, |end| {
            is_empty.push(records.get(start..end).unwrap_or_default().trim_ascii().is_empty());
            start = end + dialect.delimiter.len();
        });
        record = walked.next;
        if is_empty.contains(&false) {
            has_gaps.resize(has_gaps.len().max(is_empty.len()), false);
            has_gaps.iter_mut().zip(&is_empty).for_each(|(has_gap, is_empty)| *has_gap |= is_empty);
        }
    }
    !has_gaps.is_empty() && !has_gaps.contains(&false)
}

#[cfg(test)]
mod tests {
    use stevedore_types::file_format::{FileFormat, FormatKind};

    use super::*;

    #[test]
    fn a_field_that_is_always_filled_rules_out_rows_of_nulls() {
        let dialect = Dialect::new(&FileFormat::defaults(FormatKind::Csv));
        for (records, expected) in [
            ("1,a\n,\n2,\n", false),
            ("1,\n,\n,b\n", true),
            ("1,\r\n,b\r\n,", true),
            ("1,\n,\n\"\",b\n", false),
            ("\"x,\n,y\",\n,\n", false),
            (",\n,\n\n", false),
        ] {
            assert_eq!(may_be_null_rows(&dialect, records.as_bytes()), expected, "{records:?}");
        }
    }
}
