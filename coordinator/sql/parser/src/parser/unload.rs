//! COPY INTO a stage or location.

use stevedore_types::{Error, Result};

use crate::ast::{AnalyzedQuery, FileFormatRef, Statement, Unload};
use crate::lexer::{Tok, Token, tokenize};
use crate::query;
use crate::syntax::{Parser, unknown_option};

const OPTIONS: &str = "FILE_FORMAT, PARTITION BY, SINGLE, MAX_FILE_SIZE, OVERWRITE, INCLUDE_QUERY_ID, USE_RAW_PATH, \
                       DETAILED_OUTPUT, CONNECTION, HEADER";
/// The default MAX_FILE_SIZE, in bytes.
const DEFAULT_FILE_SIZE: u64 = 64 << 20;

/// The source of the rows, as written in the statement.
enum UnloadSource<'a> {
    Table(String),
    Query(&'a [Token]),
}

impl Parser<'_> {
    /// After COPY INTO.
    pub(super) fn unload(&mut self) -> Result<Statement> {
        let mut location = self.location("a location")?;
        while !self.is_kw("FROM") {
            let token = self.peek();
            match self.option_name().as_deref() {
                Some("CONNECTION") => {
                    self.pos += 1;
                    self.expect_equals()?;
                    let (spec, at) = self.connection_spec()?;
                    self.attach_connection(&mut location, spec, at)?;
                    self.eat_sym(",");
                }
                _ => return Err(self.expected_at("FROM", token)),
            }
        }
        self.pos += 1;
        let from = self.peek();
        let rows = if self.is_sym("(") {
            let start = self.pos;
            self.skip_parentheses()?;
            UnloadSource::Query(self.tokens.get(start + 1..self.pos.saturating_sub(1)).unwrap_or(&[]))
        } else {
            let table = self.object_ref("the name of a table, or (SELECT …)")?;
            UnloadSource::Table(crate::catalog_names::quoted(&table))
        };
        let (mut file_format, mut partition, mut header) = (None, None, None);
        let (mut single, mut max_file_size, mut overwrite) = (None, None, None);
        let (mut include_query_id, mut use_raw_path, mut detailed_output) = (None, None, None);
        self.eat_sym(",");
        while !self.at_end() {
            let token = self.peek();
            if self.eat_kws(&["PARTITION", "BY"]) {
                let start = self.pos;
                if !self.is_sym("(") {
                    return Err(self.expected("'('"));
                }
                self.skip_parentheses()?;
                let inside = self.tokens.get(start + 1..self.pos.saturating_sub(1)).unwrap_or(&[]);
                let text = self.text_of(inside);
                if text.is_empty() {
                    return Err(self.at_token(Error::invalid("PARTITION BY is empty"), token));
                }
                if self.has_variables(inside) {
                    let error = Error::not_supported_yet("variables in PARTITION BY");
                    return Err(self.at_token(error, token));
                }
                self.once(&mut partition, text, "PARTITION BY", token)?;
                self.eat_sym(",");
                continue;
            }
            let option = self.option_name().ok_or_else(|| self.expected(OPTIONS))?;
            self.pos += 1;
            self.expect_equals()?;
            let flag = |parser: &mut Self| {
                let value = parser.option_value()?.0;
                value.as_bool(&option).map_err(|e| parser.at_token(e, token))
            };
            match option.as_str() {
                "FILE_FORMAT" => {
                    let format = self.file_format()?;
                    self.once(&mut file_format, format, "FILE_FORMAT", token)?;
                }
                "CONNECTION" => {
                    let (spec, at) = self.connection_spec()?;
                    self.attach_connection(&mut location, spec, at)?;
                }
                "HEADER" => {
                    let value = flag(self)?;
                    self.once(&mut header, value, "HEADER", token)?;
                }
                "SINGLE" => {
                    let value = flag(self)?;
                    self.once(&mut single, value, "SINGLE", token)?;
                }
                "MAX_FILE_SIZE" => {
                    let value = self.option_value()?.0;
                    let value = value.as_u64(&option).map_err(|e| self.at_token(e, token))?;
                    if value == 0 {
                        return Err(self.at_token(
                            Error::invalid("MAX_FILE_SIZE is 0; it must be at least 1 byte"),
                            token,
                        ));
                    }
                    self.once(&mut max_file_size, value, "MAX_FILE_SIZE", token)?;
                }
                "OVERWRITE" => {
                    let value = flag(self)?;
                    self.once(&mut overwrite, value, "OVERWRITE", token)?;
                }
                "INCLUDE_QUERY_ID" => {
                    let value = flag(self)?;
                    self.once(&mut include_query_id, value, "INCLUDE_QUERY_ID", token)?;
                }
                "USE_RAW_PATH" => {
                    let value = flag(self)?;
                    self.once(&mut use_raw_path, value, "USE_RAW_PATH", token)?;
                }
                "DETAILED_OUTPUT" => {
                    let value = flag(self)?;
                    self.once(&mut detailed_output, value, "DETAILED_OUTPUT", token)?;
                }
                "VALIDATION_MODE" => {
                    self.skip_rest();
                    return Ok(Statement::NotSupportedYet("VALIDATION_MODE of COPY INTO a location".into()));
                }
                other => {
                    let error = unknown_option("COPY INTO a location", other, OPTIONS);
                    return Err(self.at_token(error, token));
                }
            }
            self.eat_sym(",");
        }
        if header == Some(true) {
            enable_header(file_format.as_mut())?;
        }
        let query = self.unloaded_query(&rows, partition.as_deref(), from)?;
        let use_raw_path = use_raw_path.unwrap_or(single == Some(true) && has_extension(location.path()));
        let unload = Unload {
            location,
            query,
            partitioned: partition.is_some(),
            file_format,
            single: single.unwrap_or(false),
            max_file_size: max_file_size.unwrap_or(DEFAULT_FILE_SIZE),
            overwrite: overwrite.unwrap_or(false),
            include_query_id: include_query_id.unwrap_or(true),
            use_raw_path,
            detailed_output: detailed_output.unwrap_or(false),
        };
        check(&unload, max_file_size.is_some())?;
        Ok(Statement::Unload(Box::new(unload)))
    }

    fn text_of(&self, tokens: &[Token]) -> String {
        match (tokens.first(), tokens.last()) {
            (Some(first), Some(last)) => self.text.get(first.start..last.end).unwrap_or_default().to_owned(),
            _ => String::new(),
        }
    }

    /// Whether the original text of these tokens refers to variables. The tokens themselves already hold the values.
    fn has_variables(&self, tokens: &[Token]) -> bool {
        tokenize(&self.text_of(tokens))
            .is_ok_and(|tokens| tokens.iter().any(|token| matches!(token.tok, Tok::Variable(_))))
    }

    fn unloaded_query(
        &self,
        rows: &UnloadSource<'_>,
        partition: Option<&str>,
        from: Option<&Token>,
    ) -> Result<AnalyzedQuery> {
        let source = match rows {
            UnloadSource::Table(name) => name.clone(),
            UnloadSource::Query(tokens) => {
                // Analyse the user's own text first, so that errors are reported at their original positions.
                let query =
                    query::analyze_statement(self.text, tokens).map_err(|e| self.at_token(e, from))?;
                match partition {
                    None => return Ok(query),
                    Some(_) if query.parameters > 0 => {
                        return Err(Error::not_supported_yet(
                            "parameters together with PARTITION BY in COPY INTO a location",
                        ));
                    }
                    Some(_) if self.has_variables(tokens) => {
                        return Err(Error::not_supported_yet(
                            "variables together with PARTITION BY in COPY INTO a location",
                        ));
                    }
                    Some(_) => format!("({}) AS \"unloaded rows\"", self.text_of(tokens)),
                }
            }
        };
        let text = match partition {
            Some(expression) => format!("SELECT *, ({expression}) AS \"partition path\" FROM {source}"),
            None => format!("SELECT * FROM {source}"),
        };
        let made = |e: Error| Error::new(e.kind(), e.message().to_owned()).context("PARTITION BY");
        let tokens = tokenize(&text).map_err(|e| made(e.error))?;
        let analyze = if partition.is_some() { query::analyze_partitioned } else { query::analyze_statement };
        analyze(&text, &tokens).map_err(|e| self.at_token(made(e), from))
    }
}

/// True for `report.csv`, but not for `v1.2` or `report.csv/`.
fn has_extension(path: &str) -> bool {
    path.rsplit_once('.').is_some_and(|(_, extension)| {
        extension.starts_with(|c: char| c.is_ascii_alphabetic())
            && extension.chars().all(char::is_alphanumeric)
    })
}

/// Snowflake's HEADER = TRUE. Formats without a header line always store the column names.
fn enable_header(format: Option<&mut FileFormatRef>) -> Result<()> {
    let Some(FileFormatRef::Inline(format)) = format else {
        return Err(Error::not_supported("HEADER without FILE_FORMAT = (TYPE = …)")
            .hint("remove it, and set OUTPUT_HEADER = TRUE in the CSV or TSV file format"));
    };
    format.output_header = format.kind.is_delimited();
    Ok(())
}

/// Rejects conflicting options.
fn check(unload: &Unload, sized: bool) -> Result<()> {
    let wrong = |what: &str, hint: &str| Err(Error::invalid(what).hint(hint));
    if unload.single && sized {
        return wrong("SINGLE = true and MAX_FILE_SIZE are mutually exclusive", "remove one of them");
    }
    if unload.single && unload.partitioned {
        return wrong("SINGLE = true and PARTITION BY are mutually exclusive", "remove one of them");
    }
    if unload.use_raw_path && !unload.single {
        return wrong(
            "USE_RAW_PATH = true names one file, so it needs SINGLE = true",
            "add SINGLE = true, or remove USE_RAW_PATH",
        );
    }
    Ok(())
}
