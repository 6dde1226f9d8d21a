//! Stages, LIST, REMOVE, PRESIGN, PUT, GET, and locations inside queries.

use stevedore_types::file_selector::StagePattern;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result};

use crate::ast::{
    AlterStage, CopyOptions, CreateStage, FileMonitoring, GetFiles, ListFiles, LocationRef, PresignFile,
    PutFiles, Statement,
};
use crate::lexer::{Tok, Token};
use crate::syntax::Parser;
use crate::syntax::options::storage_type_of;

const STAGE_OPTIONS: &str =
    "URL, CONNECTION, FILE_FORMAT, COPY_OPTIONS, COMMENT, MONITOR_FILES, IGNORE_PATTERN";

/// The default and the maximum EXPIRE of PRESIGN, in seconds.
const DEFAULT_PRESIGN: u32 = 3600;
const MAX_PRESIGN: u32 = 7 * 24 * 3600;

impl<'a> Parser<'a> {
    /// Parses a directory URL. A path needs a trailing slash, unless it is on a web server.
    fn stage_url(&mut self) -> Result<String> {
        let token = self.peek();
        let mut url = match token.map(|token| &token.tok) {
            Some(Tok::Str(url) | Tok::Uri(url)) => url.clone(),
            _ => return Err(self.expected("a URL in quotes, as in 's3://bucket/path/'")),
        };
        let wrong = |error: Error| Err(self.at_token(error, token));
        let store_kind = match storage_type_of(&url) {
            Ok(store_kind) => store_kind,
            Err(error) => return wrong(error),
        };
        if url.split('/').any(|segment| segment == "..") {
            return wrong(Error::invalid(format!("'..' is not allowed in the URL '{url}'")));
        }
        let is_bucket =
            url.split_once("://").is_some_and(|(_, rest)| !rest.is_empty() && !rest.contains(['/', '?']));
        if is_bucket && !matches!(store_kind, StoreKind::Https | StoreKind::Fs) {
            url.push('/');
        }
        if store_kind != StoreKind::Https && !url.ends_with('/') {
            return wrong(
                Error::invalid(format!("the stage URL '{url}' must refer to a directory"))
                    .hint(format!("write {}", crate::quote::literal(&format!("{url}/")))),
            );
        }
        self.pos += 1;
        Ok(url)
    }

    /// At the value of MONITOR_FILES or IGNORE_PATTERN.
    fn monitoring_option(
        &mut self,
        option: &str,
        monitoring: &mut FileMonitoring,
        token: Option<&Token>,
    ) -> Result<()> {
        if option == "MONITOR_FILES" {
            let is_enabled = self.checked_value(|value| value.as_bool(option))?;
            return self.once(&mut monitoring.is_enabled, is_enabled, option, token);
        }
        let value = self.peek();
        let pattern = self.string("a regular expression in quotes")?;
        StagePattern::new(&pattern).map_err(|error| self.at_token(error.context(option), value))?;
        self.once(&mut monitoring.ignore_pattern, pattern, option, token)
    }

    pub(super) fn create_stage(&mut self, or_replace: bool) -> Result<Statement> {
        let mode = self.create_mode(or_replace)?;
        let name_token = self.peek();
        let name = self.object_name("the name of a stage")?;
        if name.is_empty() || name == "~" || name.contains('/') {
            return Err(
                self.at_token(Error::invalid("a stage name cannot contain '/' or be '~'"), name_token)
            );
        }
        let mut url = None;
        let mut monitoring = FileMonitoring::default();
        let (mut connection, mut file_format, mut copy_options, mut comment) = (None, None, None, None);
        if matches!(self.peek().map(|token| &token.tok), Some(Tok::Str(_) | Tok::Uri(_))) {
            url = Some(self.stage_url()?);
        }
        while !self.at_end() {
            let token = self.peek();
            let option = self.option_name().ok_or_else(|| self.expected(STAGE_OPTIONS))?;
            self.pos += 1;
            self.expect_equals()?;
            match option.as_str() {
                "URL" => {
                    let value = self.stage_url()?;
                    self.once(&mut url, value, "URL", token)?;
                }
                "CONNECTION" => {
                    let spec = self.connection_spec()?;
                    self.once(&mut connection, spec, "CONNECTION", token)?;
                }
                "FILE_FORMAT" => {
                    let format = self.file_format()?;
                    self.once(&mut file_format, format, "FILE_FORMAT", token)?;
                }
                "COPY_OPTIONS" => {
                    let options = self.copy_options()?;
                    self.once(&mut copy_options, options, "COPY_OPTIONS", token)?;
                }
                "COMMENT" => {
                    let text = self.string("a comment in quotes")?;
                    self.once(&mut comment, text, "COMMENT", token)?;
                }
                "MONITOR_FILES" | "IGNORE_PATTERN" => {
                    self.monitoring_option(&option, &mut monitoring, token)?
                }
                "CREDENTIALS" | "ENCRYPTION" => {
                    let error = Error::invalid(format!("a stage has no option {option}"))
                        .hint(format!("put credentials in CONNECTION = (…); allowed: {STAGE_OPTIONS}"));
                    return Err(self.at_token(error, token));
                }
                other => {
                    let error = crate::syntax::unknown_option("a stage", other, STAGE_OPTIONS);
                    return Err(self.at_token(error, token));
                }
            }
            self.eat_sym(",");
        }
        let mut location = url.map(|url| LocationRef::Uri { url, connection: None });
        if let Some((spec, token)) = connection {
            match &mut location {
                Some(location) => self.attach_connection(location, spec, token)?,
                None => {
                    let error = Error::invalid("CONNECTION needs a URL: without one the stage is internal");
                    return Err(self.at_token(error, token));
                }
            }
        }
        Ok(Statement::CreateStage(Box::new(CreateStage {
            name,
            mode,
            location,
            file_format,
            copy_options: CopyOptions {
                monitoring: monitoring.or(&FileMonitoring::default()),
                ..copy_options.unwrap_or_default()
            },
            comment,
        })))
    }

    /// After ALTER STAGE.
    pub(super) fn alter_stage(&mut self) -> Result<Statement> {
        let if_exists = self.if_exists();
        let name = self.object_name("the name of a stage")?;
        let mut alter = AlterStage::unchanged(name, if_exists);
        if self.eat_kw("UNSET") {
            let in_parentheses = self.eat_sym("(");
            loop {
                let token = self.peek();
                match self.name("FILE_FORMAT or COMMENT")?.text.to_ascii_uppercase().as_str() {
                    "FILE_FORMAT" => alter.unset_file_format = true,
                    "COMMENT" => alter.unset_comment = true,
                    _ => return Err(self.expected_at("FILE_FORMAT or COMMENT", token)),
                }
                if !self.eat_sym(",") && (self.at_end() || self.is_sym(")")) {
                    break;
                }
            }
            if in_parentheses {
                self.expect_sym(")")?;
            }
            return Ok(Statement::AlterStage(Box::new(alter)));
        }
        if !self.eat_kw("SET") {
            return Err(self.expected("SET or UNSET"));
        }
        let mut monitoring = FileMonitoring::default();
        loop {
            let token = self.peek();
            let option = self.option_name().ok_or_else(|| self.expected(STAGE_OPTIONS))?;
            self.pos += 1;
            self.expect_equals()?;
            match option.as_str() {
                "URL" => {
                    let url = self.stage_url()?;
                    self.once(&mut alter.url, url, "URL", token)?;
                }
                "CONNECTION" => {
                    let (spec, _) = self.connection_spec()?;
                    self.once(&mut alter.connection, spec, "CONNECTION", token)?;
                }
                "FILE_FORMAT" => {
                    let format = self.file_format()?;
                    self.once(&mut alter.file_format, format, "FILE_FORMAT", token)?;
                }
                "COPY_OPTIONS" => {
                    let options = self.copy_options()?;
                    self.once(&mut alter.copy_options, options, "COPY_OPTIONS", token)?;
                }
                "COMMENT" => {
                    let text = self.string("a comment in quotes")?;
                    self.once(&mut alter.comment, text, "COMMENT", token)?;
                }
                "MONITOR_FILES" | "IGNORE_PATTERN" => {
                    self.monitoring_option(&option, &mut monitoring, token)?
                }
                other => {
                    let error = crate::syntax::unknown_option("a stage", other, STAGE_OPTIONS);
                    return Err(self.at_token(error, token));
                }
            }
            self.eat_sym(",");
            if self.at_end() {
                break;
            }
        }
        if !monitoring.is_unset() {
            monitoring.is_alone = alter.copy_options.is_none();
            alter.copy_options.get_or_insert_default().monitoring = monitoring;
        }
        Ok(Statement::AlterStage(Box::new(alter)))
    }

    /// Parses the trailing `NAME = value` options of a statement. `take` is called with the cursor at the value, and returns
    /// false for an unknown option.
    fn options_to_end(
        &mut self,
        statement: &str,
        expected: &str,
        allowed: &str,
        mut take: impl FnMut(&mut Self, &str, Option<&Token>) -> Result<bool>,
    ) -> Result<()> {
        while !self.at_end() {
            let token = self.peek();
            let option = self.option_name().ok_or_else(|| self.expected(expected))?;
            self.pos += 1;
            self.expect_equals()?;
            if !take(self, &option, token)? {
                let error = Error::invalid(format!("{statement} has no option {option}"));
                return Err(self.at_token(error.hint(format!("allowed: {allowed}")), token));
            }
            self.eat_sym(",");
        }
        Ok(())
    }

    /// After LIST or REMOVE.
    pub(super) fn list_files(&mut self, verb: &str) -> Result<ListFiles> {
        let token = self.peek();
        let mut location = self.location("a stage, as in @stage/path")?;
        if verb == "REMOVE" && matches!(location, LocationRef::Uri { .. }) {
            return Err(self.expected_at("a stage, as in @stage/path", token));
        }
        let mut pattern = None;
        self.options_to_end(verb, "PATTERN = '…'", "PATTERN", |parser, option, token| {
            match option {
                "PATTERN" => {
                    let value = parser.pattern()?;
                    parser.once(&mut pattern, value, "PATTERN", token)?;
                }
                "CONNECTION" => {
                    let (spec, at) = parser.connection_spec()?;
                    parser.attach_connection(&mut location, spec, at)?;
                }
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(ListFiles { location, pattern })
    }

    /// `fs:///…`, in quotes or not.
    fn local_path(&mut self) -> Result<String> {
        let token = self.peek();
        let local = match token.map(|token| &token.tok) {
            Some(Tok::Str(text) | Tok::Uri(text)) => text.clone(),
            _ => return Err(self.expected("a local path, as in fs:///directory/*.csv")),
        };
        if !local.to_ascii_lowercase().starts_with("fs://")
            && !local.to_ascii_lowercase().starts_with("file://")
        {
            let error =
                Error::invalid(format!("'{local}' is not a local path")).hint("write fs:///directory/file");
            return Err(self.at_token(error, token));
        }
        self.pos += 1;
        Ok(local)
    }

    fn stage_of_transfer(&mut self) -> Result<LocationRef> {
        let token = self.peek();
        let location = self.location("a stage, as in @stage/path")?;
        if matches!(location, LocationRef::Uri { .. }) {
            return Err(self.expected_at("a stage, as in @stage/path", token));
        }
        Ok(location)
    }

    pub(super) fn presign(&mut self) -> Result<Statement> {
        self.pos += 1;
        let upload = self.eat_kw("UPLOAD");
        if !upload {
            self.eat_kw("DOWNLOAD");
        }
        let location = self.stage_of_transfer()?;
        let (mut expire, mut content_type) = (None, None);
        let allowed = "EXPIRE, and CONTENT_TYPE for UPLOAD";
        self.options_to_end("PRESIGN", "EXPIRE = seconds", allowed, |parser, option, token| {
            match option {
                "EXPIRE" => {
                    let at = parser.peek();
                    let seconds: u32 = parser.number("a number of seconds")?;
                    if !(1..=MAX_PRESIGN).contains(&seconds) {
                        let error = Error::invalid(format!("EXPIRE is {seconds}"))
                            .hint(format!("allowed: 1 to {MAX_PRESIGN} seconds (a week)"));
                        return Err(parser.at_token(error, at));
                    }
                    parser.once(&mut expire, seconds, "EXPIRE", token)?;
                }
                "CONTENT_TYPE" if upload => {
                    let value = parser.string("a media type in quotes, as in 'text/csv'")?;
                    parser.once(&mut content_type, value, "CONTENT_TYPE", token)?;
                }
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(Statement::Presign(PresignFile {
            location,
            upload,
            expire_seconds: expire.unwrap_or(DEFAULT_PRESIGN),
            content_type,
        }))
    }

    pub(super) fn put(&mut self) -> Result<Statement> {
        self.pos += 1;
        let local = self.local_path()?;
        let location = self.stage_of_transfer()?;
        let (mut auto_compress, mut parallel) = (None, None);
        let (expected, allowed) = ("PARALLEL or AUTO_COMPRESS", "PARALLEL, AUTO_COMPRESS");
        self.options_to_end("PUT", expected, allowed, |parser, option, token| {
            let value = parser.option_value()?.0;
            match option {
                "AUTO_COMPRESS" => {
                    let value = value.as_bool(option).map_err(|e| parser.at_token(e, token))?;
                    parser.once(&mut auto_compress, value, "AUTO_COMPRESS", token)?;
                }
                "PARALLEL" => {
                    let value = parser.parallel(&value, token)?;
                    parser.once(&mut parallel, value, "PARALLEL", token)?;
                }
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(Statement::Put(PutFiles {
            local,
            location,
            auto_compress: auto_compress.unwrap_or(false),
            parallel,
        }))
    }

    pub(super) fn get(&mut self) -> Result<Statement> {
        self.pos += 1;
        let location = self.stage_of_transfer()?;
        let local = self.local_path()?;
        let (mut pattern, mut parallel) = (None, None);
        let (expected, allowed) = ("PARALLEL or PATTERN", "PARALLEL, PATTERN");
        self.options_to_end("GET", expected, allowed, |parser, option, token| {
            match option {
                "PATTERN" => {
                    let value = parser.pattern()?;
                    parser.once(&mut pattern, value, "PATTERN", token)?;
                }
                "PARALLEL" => {
                    let value = parser.option_value()?.0;
                    let value = parser.parallel(&value, token)?;
                    parser.once(&mut parallel, value, "PARALLEL", token)?;
                }
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(Statement::Get(GetFiles { location, local, pattern, parallel }))
    }

    fn parallel(
        &self,
        value: &stevedore_types::file_format::OptionValue,
        token: Option<&Token>,
    ) -> Result<u32> {
        let n = value.as_u64("PARALLEL").map_err(|e| self.at_token(e, token))?;
        match u32::try_from(n) {
            Ok(n) if (1..=99).contains(&n) => Ok(n),
            _ => {
                Err(self.at_token(Error::invalid(format!("option PARALLEL is {n}; allowed: 1 to 99")), token))
            }
        }
    }
}
