//! SQL statements: any text yields a result or an error.

use stevedore_parser::script::{completeness, split_script};

/// Checks one input.
pub fn check(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let _ = stevedore_parser::parse(&text);
    let _ = stevedore_parser::parse_script(&text);
    // Also without the quotes, which most mutations would break.
    let _ = stevedore_parser::task::statements(text.split("$$").nth(1).unwrap_or(&text));
    let _ = stevedore_parser::task::trigger_streams(&text);
    let _ = stevedore_parser::mask_signatures(&text);
    let _ = split_script(&text);
    let _ = completeness(&text);
    let _ = stevedore_parser::parse(&stevedore_parser::legacy::mark(&text));
    let _ = stevedore_parser::legacy::integer_powers(&text);
    let _ = stevedore_parser::stored_text::mentions(&text);
    let _ = stevedore_parser::stored_default::is_same(&text, "");
    let _ = stevedore_parser::mask_secrets(&text);
    let _ = stevedore_parser::mask_for_job(&text);
    let _ = stevedore_parser::mask_for_record(&text);
}
