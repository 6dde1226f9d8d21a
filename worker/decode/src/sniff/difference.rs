//! Suggests, for an error message, the option that a format needs in order to read a file.

use stevedore_types::file_format::{Compression, FileFormat};

use super::{SniffResult, option_text};

/// Describes the first difference between the `used` format and the detected one that explains why the file's records fail to
/// load. Returns `None` if detection has no better suggestion.
pub fn difference(used: &FileFormat, look: &SniffResult) -> Option<String> {
    let found = &look.format;
    let option = |name: &str, text: String| Some(format!("{text}: {name}"));
    if used.kind != found.kind && !(used.kind.is_delimited() && found.kind.is_delimited()) {
        return option(&format!("TYPE = {}", found.kind), format!("the file looks like {}", found.kind));
    }
    if found.compression != Compression::Auto && used.compression != found.compression {
        return option(
            &format!("COMPRESSION = {}", found.compression),
            format!("the file looks {}-compressed", found.compression.as_str().to_lowercase()),
        );
    }
    if found.encoding != used.encoding && found.explicit.iter().any(|set| set == "ENCODING") {
        return option(
            &format!("ENCODING = '{0}'", found.encoding),
            format!("the text is {}", found.encoding),
        );
    }
    if let Some(likely) = look.likely_encoding {
        return option(&format!("ENCODING = '{likely}'"), format!("the text looks like {likely}"));
    }
    if used.kind.is_json() {
        return None;
    }
    if found.record_delimiter != used.record_delimiter && found.record_delimiter == "\r" {
        return option("RECORD_DELIMITER = '\\r'", "lines end with a carriage return only".to_owned());
    }
    if found.field_delimiter != used.field_delimiter {
        let delimiter = option_text(found, "FIELD_DELIMITER");
        if !found.has_fields() {
            return option(&delimiter, "each line looks like a single value".to_owned());
        }
        let shown = |delimiter: &str| delimiter.escape_debug().to_string();
        return option(
            &delimiter,
            format!(
                "the delimiter looks like '{}', not '{}'",
                shown(&found.field_delimiter),
                shown(&used.field_delimiter)
            ),
        );
    }
    if found.quote != used.quote {
        let literal = if found.quote == '\'' { "''''".to_owned() } else { format!("'{}'", found.quote) };
        return option(&format!("QUOTE = {literal}"), format!("fields are quoted with {}", found.quote));
    }
    if found.escape != used.escape && found.escape.is_some() {
        return option(
            "ESCAPE = '\\\\'",
            "quotes, delimiters or line breaks inside fields are escaped with a backslash".to_owned(),
        );
    }
    if found.trim_space && !used.trim_space {
        return option("TRIM_SPACE = TRUE", "quoted fields are preceded by whitespace".to_owned());
    }
    if found.comment_prefix != used.comment_prefix && !found.comment_prefix.is_empty() {
        return option(
            &format!("COMMENT_PREFIX = '{}'", found.comment_prefix),
            format!("lines that begin with {} are comments", found.comment_prefix),
        );
    }
    let lines_above = found.skip_header + u64::from(found.parse_header);
    if used.parse_header {
        return (found.skip_header != used.skip_header).then(|| {
            format!("the header is on line {}: SKIP_HEADER = {}", found.skip_header + 1, found.skip_header)
        });
    }
    // A single line could be either a header or data.
    if lines_above > used.skip_header && look.records > 0 {
        return option(
            &format!("SKIP_HEADER = {lines_above}"),
            match lines_above {
                1 => "the first line is a header".to_owned(),
                lines => format!("the first {lines} lines are not data"),
            },
        );
    }
    None
}
