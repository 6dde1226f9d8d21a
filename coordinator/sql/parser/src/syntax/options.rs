//! Parses `NAME = value` lists, with or without commas, and interprets FILE_FORMAT, CONNECTION, PATTERN and FILES.

use stevedore_types::file_format::{FileFormat, FormatKind, OptionValue};
use stevedore_types::secret::{MASK, Secret};
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result};

use super::Parser;
use crate::ast::{ConnectionRef, ConnectionSpec, FileFormatRef, LocationRef};
use crate::connection::StoreOptions;
use crate::lexer::{AtPath, Tok, Token, at_of_string};

/// One `NAME = value`.
#[derive(Debug)]
pub(crate) struct OptionPair<'a> {
    /// In upper case.
    pub(crate) name: String,
    pub(crate) value: OptionValue,
    /// Whether the value was double-quoted, so that it names an object exactly.
    pub(crate) exact: bool,
    pub(crate) token: &'a Token,
}

/// The storage type of a URL in a statement. A URL that was copied from masked output is refused.
pub(crate) fn storage_type_of(url: &str) -> Result<StoreKind> {
    if url.split_once('?').is_some_and(|(_, query)| query.contains(MASK)) {
        return Err(masked_secret());
    }
    StoreKind::of_uri(url)
}

pub(crate) fn masked_secret() -> Error {
    Error::invalid(format!("{MASK} is the mask that replaces a secret in output"))
        .hint("write the real secret")
}

impl<'a> Parser<'a> {
    /// The name of an option at the cursor, in upper case, when `=` or `=>` follows it.
    pub(crate) fn option_name(&self) -> Option<String> {
        let Some(Tok::Word(name)) = self.peek().map(|token| &token.tok) else { return None };
        self.peek_at(1)
            .is_some_and(|token| token.is_sym("=") || token.is_sym("=>"))
            .then(|| name.to_ascii_uppercase())
    }

    /// Consumes `=` or `=>`.
    pub(crate) fn expect_equals(&mut self) -> Result<()> {
        if self.eat_sym("=") || self.eat_sym("=>") { Ok(()) } else { Err(self.expected("'='")) }
    }

    /// A value: a string, a word (hyphens allowed inside), a number, or a list of strings or numbers.
    pub(crate) fn option_value(&mut self) -> Result<(OptionValue, bool)> {
        let negative = self.is_sym("-") && matches!(self.peek_at(1).map(|t| &t.tok), Some(Tok::Number(_)));
        if negative {
            self.pos += 1;
        }
        let value = match self.peek().map(|token| &token.tok) {
            Some(Tok::Str(text)) => OptionValue::Text(text.clone()),
            Some(Tok::Quoted(text)) => {
                let text = text.clone();
                self.pos += 1;
                return Ok((OptionValue::Text(text), true));
            }
            Some(Tok::Number(text)) => {
                OptionValue::Word(format!("{}{text}", if negative { "-" } else { "" }))
            }
            Some(Tok::Word(text)) => {
                let mut word = text.clone();
                self.pos += 1;
                while self.is_sym("-") {
                    let Some(Tok::Word(part)) = self.peek_at(1).map(|token| &token.tok) else { break };
                    word = format!("{word}-{part}");
                    self.pos += 2;
                }
                // `skip_file_5%`
                if self.is_sym("%") {
                    self.pos += 1;
                    word.push('%');
                }
                return Ok((OptionValue::Word(word), false));
            }
            Some(Tok::Sym("("))
                if matches!(self.peek_at(1).map(|token| &token.tok), Some(Tok::Number(_))) =>
            {
                return Ok((OptionValue::List(self.list_of(|parser| parser.number("a number"))?), false));
            }
            Some(Tok::Sym("(")) => return Ok((OptionValue::List(self.string_list()?), false)),
            _ => return Err(self.expected("a value")),
        };
        self.pos += 1;
        Ok((value, false))
    }

    /// Parses `('a', 'b')`. The list may be empty or have a trailing comma.
    pub(crate) fn string_list(&mut self) -> Result<Vec<String>> {
        self.list_of(|parser| parser.string("a string"))
    }

    pub(crate) fn list_of(&mut self, item: impl Fn(&mut Self) -> Result<String>) -> Result<Vec<String>> {
        self.expect_sym("(")?;
        let mut list = Vec::new();
        while !self.is_sym(")") {
            list.push(item(self)?);
            if !self.eat_sym(",") {
                break;
            }
        }
        self.expect_sym(")")?;
        Ok(list)
    }

    /// `( NAME = value [,] … )`.
    pub(crate) fn option_list(&mut self) -> Result<Vec<OptionPair<'a>>> {
        self.expect_sym("(")?;
        let pairs = self.open_option_list()?;
        self.expect_sym(")")?;
        Ok(pairs)
    }

    /// Parses `NAME = value [,] …` for as long as options follow.
    pub(crate) fn open_option_list(&mut self) -> Result<Vec<OptionPair<'a>>> {
        let mut pairs: Vec<OptionPair<'a>> = Vec::new();
        while let Some(token) = self.peek().filter(|token| !token.is_sym(")")) {
            let (Tok::Word(name) | Tok::Quoted(name)) = &token.tok else {
                return Err(self.expected("the name of an option"));
            };
            self.pos += 1;
            self.expect_equals()?;
            let (value, exact) = self.option_value()?;
            pairs.push(OptionPair { name: name.to_ascii_uppercase(), value, exact, token });
            // A trailing comma is allowed inside parentheses.
            if self.eat_sym(",") && self.at_end() {
                return Err(self.expected("the name of an option"));
            }
        }
        Ok(pairs)
    }

    /// Rejects a duplicate option.
    pub(crate) fn once<T>(
        &self,
        slot: &mut Option<T>,
        value: T,
        name: &str,
        token: Option<&Token>,
    ) -> Result<()> {
        if slot.is_some() {
            return Err(self.at_token(Error::invalid(format!("option {name} is given twice")), token));
        }
        *slot = Some(value);
        Ok(())
    }

    // --- FILE_FORMAT ------------------------------------------------------------------------------

    /// `(FORMAT_NAME = 'x')` or `(TYPE = … options)`.
    fn file_format_options(&mut self) -> Result<FileFormatRef> {
        let open = self.peek();
        let pairs = self.option_list()?;
        if let Some(named) = pairs.iter().find(|pair| pair.name == "FORMAT_NAME") {
            if let Some(other) = pairs.iter().find(|pair| pair.name != "FORMAT_NAME") {
                let error =
                    Error::invalid(format!("options FORMAT_NAME and {} are mutually exclusive", other.name));
                return Err(self.at_token(error, Some(other.token)));
            }
            if pairs.len() > 1 {
                return Err(self.at_token(Error::invalid("option FORMAT_NAME is given twice"), open));
            }
            let name = named.value.as_text("FORMAT_NAME").map_err(|e| self.at_token(e, Some(named.token)))?;
            return Ok(FileFormatRef::Named(if named.exact { name.to_owned() } else { name.to_lowercase() }));
        }
        Ok(FileFormatRef::Inline(Box::new(self.inline_file_format(&pairs, open)?)))
    }

    /// Builds the format for `TYPE = … options`. An error points at the option that causes it.
    pub(crate) fn inline_file_format(
        &self,
        pairs: &[OptionPair<'a>],
        otherwise: Option<&Token>,
    ) -> Result<FileFormat> {
        let options: Vec<(String, OptionValue)> =
            pairs.iter().map(|pair| (pair.name.clone(), pair.value.clone())).collect();
        FileFormat::from_options(&options).map_err(|error| {
            // Find the fewest leading options that, with TYPE, give the same error.
            let is_too_few = |count: &usize| {
                let kept = options.iter().enumerate().filter(|(at, (name, _))| at < count || name == "TYPE");
                let kept: Vec<_> = kept.map(|(_, option)| option.clone()).collect();
                FileFormat::from_options(&kept).err().as_ref() != Some(&error)
            };
            let culprit = match Vec::from_iter(0..pairs.len()).partition_point(is_too_few) {
                0 => pairs.iter().rfind(|pair| pair.name == "TYPE"),
                count => pairs.get(count - 1),
            };
            self.at_token(error, culprit.map(|pair| pair.token).or(otherwise))
        })
    }

    /// Parses the value of FILE_FORMAT: options in parentheses, or a name.
    pub(crate) fn file_format(&mut self) -> Result<FileFormatRef> {
        match self.peek().map(|token| &token.tok) {
            Some(Tok::Sym("(")) => self.file_format_options(),
            Some(Tok::Quoted(name)) => {
                self.pos += 1;
                Ok(FileFormatRef::Named(name.clone()))
            }
            Some(Tok::Str(name) | Tok::Word(name)) => {
                self.pos += 1;
                Ok(FileFormatRef::Named(name.to_lowercase()))
            }
            _ => Err(self.expected("the name of a file format, or (TYPE = …)")),
        }
    }

    // --- CONNECTION -------------------------------------------------------------------------------

    /// Parses `(CONNECTION_NAME = 'x')` or `(key = 'value' …)` without knowing the storage type.
    pub(crate) fn connection_spec(&mut self) -> Result<(ConnectionSpec, Option<&'a Token>)> {
        let open = self.peek();
        let pairs = self.option_list()?;
        if let Some(named) = pairs.iter().find(|pair| pair.name == "CONNECTION_NAME") {
            if let Some(other) = pairs.iter().find(|pair| pair.name != "CONNECTION_NAME") {
                let error = Error::invalid(format!(
                    "options CONNECTION_NAME and {} are mutually exclusive",
                    other.name
                ));
                return Err(self.at_token(error, Some(other.token)));
            }
            if pairs.len() > 1 {
                return Err(self.at_token(Error::invalid("option CONNECTION_NAME is given twice"), open));
            }
            let name =
                named.value.as_text("CONNECTION_NAME").map_err(|e| self.at_token(e, Some(named.token)))?;
            let name = if named.exact { name.to_owned() } else { name.to_lowercase() };
            return Ok((ConnectionSpec::Named(name), open));
        }
        Ok((ConnectionSpec::Inline(self.secret_pairs(&pairs)?), open))
    }

    pub(crate) fn secret_pairs(&self, pairs: &[OptionPair<'a>]) -> Result<Vec<(String, Secret<String>)>> {
        pairs
            .iter()
            .map(|pair| {
                let value = pair.value.as_text(&pair.name).map_err(|e| self.at_token(e, Some(pair.token)))?;
                if value == MASK {
                    return Err(self.at_token(masked_secret(), Some(pair.token)));
                }
                Ok((pair.name.clone(), Secret::new(value.to_owned())))
            })
            .collect()
    }

    /// Returns the connection of a URI, or an error if the keys are not valid for its storage type.
    pub(crate) fn connection_of(
        &self,
        spec: ConnectionSpec,
        url: &str,
        token: Option<&Token>,
    ) -> Result<ConnectionRef> {
        let storage_type = StoreKind::of_uri(url).map_err(|e| self.at_token(e, token))?;
        match spec {
            ConnectionSpec::Named(name) => Ok(ConnectionRef::Named { name, storage_type }),
            ConnectionSpec::Inline(pairs) => StoreOptions::for_url(url, pairs)
                .map(ConnectionRef::Inline)
                .map_err(|e| self.at_token(e, token)),
        }
    }

    // --- locations --------------------------------------------------------------------------------

    /// `@stage/path`, `@~/path`, `'@stage/path'` or `'scheme://…'`, without a connection.
    pub(crate) fn location(&mut self, what: &str) -> Result<LocationRef> {
        let token = self.peek();
        let location = match token.map(|token| &token.tok) {
            Some(Tok::At(at)) => self.stage_location(at, token)?,
            Some(Tok::Str(text)) => match at_of_string(text) {
                Some(at) => self.stage_location(&at, token)?,
                None => self.uri_location(text, token)?,
            },
            Some(Tok::Uri(text)) => self.uri_location(text, token)?,
            _ => return Err(self.expected(what)),
        };
        self.pos += 1;
        Ok(location)
    }

    fn stage_location(&self, at: &AtPath, token: Option<&Token>) -> Result<LocationRef> {
        let path = at.path.clone();
        if path.split('/').any(|segment| segment == "..") {
            return Err(self.at_token(Error::invalid("'..' is not allowed in a path"), token));
        }
        if path.contains('\0') {
            return Err(self.at_token(Error::invalid("a path contains a NUL character"), token));
        }
        if at.name == "~" && !at.quoted {
            return Ok(LocationRef::UserStage { path });
        }
        let name = if at.quoted { at.name.clone() } else { at.name.to_lowercase() };
        Ok(LocationRef::Stage { name, path })
    }

    fn uri_location(&self, text: &str, token: Option<&Token>) -> Result<LocationRef> {
        storage_type_of(text).map_err(|e| self.at_token(e, token))?;
        Ok(LocationRef::Uri { url: text.to_owned(), connection: None })
    }

    /// Attaches a CONNECTION to a location.
    pub(crate) fn attach_connection(
        &self,
        location: &mut LocationRef,
        spec: ConnectionSpec,
        token: Option<&Token>,
    ) -> Result<()> {
        match location {
            LocationRef::Uri { url, connection } => {
                if connection.is_some() {
                    return Err(self.at_token(Error::invalid("option CONNECTION is given twice"), token));
                }
                *connection = Some(self.connection_of(spec, url, token)?);
                Ok(())
            }
            LocationRef::Stage { .. } | LocationRef::UserStage { .. } => Err(self.at_token(
                Error::invalid(
                    "a stage has its own connection; CONNECTION is allowed only with a 'scheme://…' location",
                ),
                token,
            )),
        }
    }

    // --- FILES and PATTERN ------------------------------------------------------------------------

    pub(crate) fn pattern(&mut self) -> Result<String> {
        let token = self.peek();
        let pattern = self.string("a regular expression in quotes")?;
        crate::pattern::check(&pattern).map_err(|e| self.at_token(e, token))?;
        Ok(pattern)
    }

    pub(crate) fn files(&mut self) -> Result<Vec<String>> {
        let token = self.peek();
        let files = self.string_list()?;
        if files.is_empty() {
            return Err(self.at_token(Error::invalid("option FILES is an empty list"), token));
        }
        if let Some(file) = files.iter().find(|file| file.is_empty() || file.split('/').any(|s| s == "..")) {
            let error =
                Error::invalid(format!("option FILES contains '{file}', which is not a relative path"));
            return Err(self.at_token(error, token));
        }
        Ok(files)
    }

    /// Parses the value of an option that is one of several words.
    pub(crate) fn choice<T: Copy>(&mut self, option: &str, choices: &[(&str, T)]) -> Result<T> {
        let token = self.peek();
        let (value, _) = self.option_value()?;
        let text = value.as_text(option).map_err(|error| self.at_token(error, token))?;
        let chosen = choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(text));
        chosen.map(|(_, value)| *value).ok_or_else(|| {
            let allowed = choices.iter().map(|(word, _)| word.to_uppercase()).collect::<Vec<_>>().join(", ");
            self.at_token(Error::invalid(format!("option {option} is '{text}'; allowed: {allowed}")), token)
        })
    }
}

impl Parser<'_> {
    // --- connections and file formats as objects --------------------------------------------------

    /// After CREATE CONNECTION.
    pub(crate) fn create_connection(&mut self, or_replace: bool) -> Result<crate::ast::Statement> {
        let mode = self.create_mode(or_replace)?;
        let name_token = self.peek();
        let name = self.object_name("the name of a connection")?;
        let in_parentheses = self.eat_sym("(");
        let pairs = self.open_option_list()?;
        if in_parentheses {
            self.expect_sym(")")?;
        }
        let mut storage_type = None;
        for pair in pairs.iter().filter(|pair| pair.name == "STORAGE_TYPE") {
            let parsed = pair.value.as_text("STORAGE_TYPE").and_then(StoreKind::parse);
            let parsed = parsed.map_err(|e| self.at_token(e, Some(pair.token)))?;
            self.once(&mut storage_type, parsed, "STORAGE_TYPE", Some(pair.token))?;
        }
        let Some(storage_type) = storage_type else {
            let error = Error::invalid("a connection needs STORAGE_TYPE = '…'")
                .hint(format!("allowed: {}", StoreKind::storage_types()));
            return Err(self.at_token(error, name_token));
        };
        let mut keys = Vec::new();
        for pair in pairs.iter().filter(|pair| pair.name != "STORAGE_TYPE") {
            keys.extend(self.secret_pairs(std::slice::from_ref(pair))?);
            // Validate after adding each key, so that an error points at the key that caused it.
            StoreOptions::of_keys(storage_type, keys.iter().cloned())
                .map_err(|e| self.at_token(e, Some(pair.token)))?;
        }
        let options =
            StoreOptions::from_pairs(storage_type, keys).map_err(|e| self.at_token(e, name_token))?;
        Ok(crate::ast::Statement::CreateConnection { name, mode, options })
    }

    /// After ALTER CONNECTION.
    pub(crate) fn alter_connection(&mut self) -> Result<crate::ast::Statement> {
        let (if_exists, name) = (self.if_exists(), self.object_name("the name of a connection")?);
        let mut alter = crate::ast::AlterConnection { name, if_exists, set: Vec::new(), unset: Vec::new() };
        if self.eat_kw("UNSET") {
            while alter.unset.is_empty() || self.eat_sym(",") {
                alter.unset.push(self.name("the name of an option")?.text.to_ascii_uppercase());
            }
            if self.at_end() {
                return Ok(crate::ast::Statement::AlterConnection(alter));
            }
        }
        if !self.eat_kw("SET") {
            return Err(self.expected("SET or UNSET"));
        }
        let in_parentheses = self.eat_sym("(");
        let pairs = self.open_option_list()?;
        if pairs.is_empty() {
            return Err(self.expected("the name of an option"));
        }
        if in_parentheses {
            self.expect_sym(")")?;
        }
        alter.set = self.secret_pairs(&pairs)?;
        Ok(crate::ast::Statement::AlterConnection(alter))
    }

    /// After CREATE FILE FORMAT.
    pub(crate) fn create_file_format(&mut self, or_replace: bool) -> Result<crate::ast::Statement> {
        let mode = self.create_mode(or_replace)?;
        let token = self.peek();
        let name = self.object_name("the name of a file format")?;
        if FormatKind::is_reserved_name(&name) {
            let error = Error::invalid(format!("'{name}' is the name of a built-in file format"));
            return Err(self.at_token(error, token));
        }
        self.eat_sym("=");
        let in_parentheses = self.eat_sym("(");
        let pairs = self.open_option_list()?;
        if in_parentheses {
            self.expect_sym(")")?;
        }
        let format = Box::new(self.inline_file_format(&pairs, token)?);
        Ok(crate::ast::Statement::CreateFileFormat { name, mode, format })
    }
}
