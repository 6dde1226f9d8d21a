//! Refuses to store the results of SQL that a coordinator of 0.3.0 or earlier may have sent with another meaning.
//!
//! A newer coordinator rewrites these operators in the objects that such a version stored.

use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, Tokenizer};
use stevedore_proto::v1::SliceSpec;
use stevedore_proto::v1::slice_spec::Source;
use stevedore_types::{Error, Result};

/// The feature level of 0.4.0.
pub(super) const CHANGED_AT_LEVEL: u32 = 3;

pub(super) fn check_operators(spec: &SliceSpec) -> Result<()> {
    let sql = match &spec.source {
        _ if spec.feature_level >= CHANGED_AT_LEVEL => None,
        Some(Source::Copy(copy)) => Some(&copy.transform),
        Some(Source::Query(query)) => Some(&query.sql),
        Some(Source::Mutation(mutation)) => mutation.changes.as_ref().map(|query| &query.sql),
        Some(Source::Unload(unload)) => unload.query.as_ref().map(|query| &query.sql),
        Some(Source::Ingest(_)) | None => None,
    };
    let Some(operator) = sql.and_then(|sql| changed_operator(sql)) else { return Ok(()) };
    Err(Error::invalid(format!("the versions in this cluster give {operator} different meanings"))
        .hint("finish the upgrade of the coordinators"))
}

fn changed_operator(sql: &str) -> Option<&'static str> {
    let mut tokens = Tokenizer::new(&GenericDialect, sql).tokenize().ok()?;
    tokens.retain(|token| !matches!(token, Token::Whitespace(_)));
    tokens.windows(2).find_map(|pair| {
        let [Token::Word(first), Token::Word(second)] = pair else { return None };
        match (first.keyword, second.keyword) {
            (Keyword::AT, Keyword::TIME) => Some("AT TIME ZONE"),
            (Keyword::SIMILAR, Keyword::TO) => Some("SIMILAR TO"),
            _ => None,
        }
    })
}

#[cfg(test)]
mod tests {
    use stevedore_proto::v1::CopySource;

    use super::*;

    #[test]
    fn changed_operators_wait_for_the_coordinators() {
        for (sql, feature_level, is_accepted) in [
            ("SELECT a AT TIME ZONE 'UTC'", 2, false),
            ("SELECT a NOT SIMILAR TO 'x'", 2, false),
            ("SELECT a AT TIME ZONE 'UTC'", 3, true),
            ("SELECT 'SIMILAR TO', \"at\" \"time\"", 2, true),
        ] {
            let source = Source::Copy(CopySource { transform: sql.to_owned(), ..CopySource::default() });
            let spec = SliceSpec { source: Some(source), feature_level, ..SliceSpec::default() };
            assert_eq!(check_operators(&spec).is_ok(), is_accepted, "{sql}");
        }
    }
}
