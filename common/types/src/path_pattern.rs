//! Regular expressions that must match a whole path: PATTERN, MEMBER_PATTERN and SHEET_PATTERN.
//!
//! All patterns are compiled here, with limits on their size. Errors name the option and the problem in the expression.

use regex::{Regex, RegexBuilder};

use crate::{Error, Result};

const MAX_PATTERN_BYTES: usize = 4096;
/// The maximum size of a compiled pattern.
const MAX_COMPILED_BYTES: usize = 4 << 20;

/// Compiles the value of `option`; the result matches only whole paths.
///
/// # Errors
/// Invalid input, if the expression is invalid or too large.
pub fn compile(option: &str, pattern: &str) -> Result<Regex> {
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err(Error::invalid(format!(
            "option {option} has {} bytes; at most {MAX_PATTERN_BYTES} are allowed",
            pattern.len()
        )));
    }
    // Compile the bare pattern first, because the anchoring group could hide unbalanced parentheses.
    for text in [pattern.to_owned(), format!("^(?:{pattern})$")] {
        let compiled = RegexBuilder::new(&text)
            .size_limit(MAX_COMPILED_BYTES)
            .dfa_size_limit(MAX_COMPILED_BYTES)
            .build();
        match compiled {
            Ok(regex) if text.len() != pattern.len() => return Ok(regex),
            Ok(_) => {}
            Err(error) => {
                let what = error.to_string();
                let last = what.lines().last().unwrap_or("").trim().trim_start_matches("error: ").to_owned();
                let error =
                    Error::invalid(format!("option {option} is not a valid regular expression: {last}"));
                if !pattern.starts_with('*') {
                    return Err(error);
                }
                let regex = pattern.replace("**/", "*").replace("**", "*").replace('.', "[.]");
                let regex = crate::quote::literal(&regex.replace('?', ".").replace('*', ".*"));
                return Err(error.hint(format!("instead of this glob, write {regex}")));
            }
        }
    }
    Err(Error::internal("a pattern was not compiled"))
}
