//! ESCAPE outside quotes.

use super::*;

fn escaped(delimiter: &str) -> DecodeSpec {
    let mut spec = csv(&["a VARCHAR", "b INT"]);
    (spec.format.escape, spec.format.field_delimiter) = (Some('\\'), delimiter.into());
    spec
}

#[test]
fn delimiters_line_ends_quotes_and_backslashes_are_escaped() {
    let decoded =
        decode(&escaped(";"), "x\\;y;1\nup\\\ndown;2\nD:\\\\logs;3\n\\\"q\\\";4\n\\N;5\nend\\\\;6\n");
    assert_eq!(decoded.rows, ["x;y|1", "up\ndown|2", "D:\\logs|3", "\"q\"|4", "~|5", "end\\|6"]);
    assert_eq!(decoded.lines, [1, 2, 4, 5, 6, 7]);
    assert_eq!(rows(&escaped("::"), "x\\::y::1\n"), ["x::y|1"]);
}

#[test]
fn a_field_with_other_backslashes_is_unchanged() {
    let text = "C:\\logs\\;1\n\\\\host\\share;2\n\\d+;3\n";
    assert_eq!(rows(&escaped(";"), text), ["C:\\logs\\|1", "\\\\host\\share|2", "\\d+|3"]);
}

proptest! {
    #[test]
    fn escaped_values_read_back(values in proptest::collection::vec("[ab;\"\\\\\n]{1,40}", 1..30), block in 1usize..300) {
        let escape = |c: char| if c.is_alphabetic() { c.to_string() } else { format!("\\{c}") };
        let line = |value: &String| format!("{};1\n", value.chars().map(escape).collect::<String>());
        let text: String = values.iter().map(line).collect();
        let expected: Vec<String> = values.iter().map(|value| format!("{value}|1")).collect();
        prop_assert_eq!(decode_with(&escaped(";"), text.as_bytes(), block, 97).unwrap().rows, expected);
    }
}
