//! A stage or URL with its options, used as a table in a query.

use stevedore_types::Result;

use super::Parser;
use crate::ast::StageSource;
use crate::lexer::Token;

/// Parses `location [( NAME => value, … )]` at the start of the tokens. Also returns the number of tokens consumed.
pub(crate) fn read_stage_source(text: &str, tokens: &[Token]) -> Result<(StageSource, usize)> {
    let mut parser = Parser { text, tokens, pos: 0, depth: 0 };
    let source = parser.stage_source()?;
    Ok((source, parser.pos))
}

impl Parser<'_> {
    fn stage_source(&mut self) -> Result<StageSource> {
        let location = self.location("a location")?;
        let mut source = StageSource {
            location,
            file_format: None,
            pattern: None,
            files: None,
            case_sensitive: false,
            hive_partitioning: None,
            positions: Vec::new(),
        };
        let is_options = self.is_sym("(")
            && (self.peek_at(1).is_some_and(|token| token.is_sym(")"))
                || self.peek_at(2).is_some_and(|token| token.is_sym("=>") || token.is_sym("=")));
        if !is_options {
            return Ok(source);
        }
        self.pos += 1;
        let mut case_sensitive = None;
        while !self.is_sym(")") {
            let token = self.peek();
            let name = self.name("the name of an option")?.text.to_ascii_uppercase();
            self.expect_equals()?;
            match name.as_str() {
                "FILE_FORMAT" => {
                    let format = self.file_format()?;
                    self.once(&mut source.file_format, format, &name, token)?;
                }
                "PATTERN" => {
                    let pattern = self.pattern()?;
                    self.once(&mut source.pattern, pattern, &name, token)?;
                }
                "FILES" => {
                    let files = self.files()?;
                    self.once(&mut source.files, files, &name, token)?;
                }
                "CONNECTION" => {
                    let (spec, at) = self.connection_spec()?;
                    self.attach_connection(&mut source.location, spec, at)?;
                }
                "CASE_SENSITIVE" => {
                    let value = self.option_value()?.0;
                    let value = value.as_bool(&name).map_err(|e| self.at_token(e, token))?;
                    self.once(&mut case_sensitive, value, &name, token)?;
                }
                "HIVE_PARTITIONING" => {
                    let value = self.option_value()?.0;
                    let value = value.as_bool(&name).map_err(|e| self.at_token(e, token))?;
                    self.once(&mut source.hive_partitioning, value, &name, token)?;
                }
                other => {
                    let error = super::unknown_option(
                        "a location in a query",
                        other,
                        "FILE_FORMAT, PATTERN, FILES, CONNECTION, CASE_SENSITIVE, HIVE_PARTITIONING",
                    );
                    return Err(self.at_token(error, token));
                }
            }
            self.eat_sym(",");
        }
        self.pos += 1;
        source.case_sensitive = case_sensitive.unwrap_or(false);
        Ok(source)
    }
}
