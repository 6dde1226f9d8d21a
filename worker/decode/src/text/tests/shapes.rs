//! An NDJSON line decodes the same way regardless of the lines before it.

use super::*;

const VALUES: &[&str] = &[
    "7",
    "-12.5",
    "123456789012",
    "true",
    "false",
    "null",
    "\"text\"",
    "\"a\\\"b\"",
    "\"\"",
    "[1, 2]",
    "{\"a\": {}}",
    // Values that are invalid JSON or span several lines.
    "01",
    "1.",
    "falsy",
    "NaN",
    "\"open",
    "[1,\n2]",
    "{\n}",
    "",
    " 3",
    "1, \"b\": 2",
];
const NAMES: &[&str] = &["a", "A", "b", "c", "\\u0061", "a name that is longer than a word"];

proptest! {
    #[test]
    fn lines_of_a_known_shape_are_read_as_each_by_itself(
        names in prop::collection::vec(prop::sample::select(NAMES), 0..5),
        lines in prop::collection::vec(
            prop::collection::vec(prop_oneof![9 => 0..11usize, 1 => 0..VALUES.len()], 5),
            1..20,
        ),
        (space, end) in (" ?", " ?\r?\n"),
    ) {
        let line = |values: &Vec<usize>| {
            let fields = names.iter().zip(values).map(|(name, value)| format!("\"{name}\":{space}{}", VALUES[*value]));
            format!("{space}{{{}}}{end}", fields.collect::<Vec<_>>().join(&format!(",{space}")))
        };
        let text: String = lines.iter().map(line).collect();
        let mut spec = ndjson(&["a VARCHAR", "b VARIANT", "c DOUBLE DEFAULT", "$1 VARIANT"]);
        spec.format.missing_field_as = MissingFieldAs::FieldDefault;
        let together = decode_with(&spec, text.as_bytes(), 1 << 20, 1 << 20).unwrap();
        spec.batch_rows = 1;
        prop_assert_eq!(together, decode_with(&spec, text.as_bytes(), 1 << 20, 1 << 20).unwrap());
    }
}
