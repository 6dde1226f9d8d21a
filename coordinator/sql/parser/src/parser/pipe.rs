//! CREATE and ALTER PIPE.

use std::mem::discriminant;

use stevedore_types::drift::Acceptance;
use stevedore_types::file_format::OptionValue;
use stevedore_types::options::{find_option, names_of, pipe};
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use crate::ast::{
    AcceptFiles, AdoptFiles, Adopted, CopyInto, CopyOptions, CreatePipe, DismissFiles, GivenName, ModifyCopy,
    OnError, PipeFiles, PipeOption, PipeStatement, ReloadFiles, ReplaceFiles, Statement, duration_text,
};
use crate::statement_text::text_of;
use crate::syntax::Parser;

/// The statement is stored with each batch.
const MAX_COPY_BYTES: usize = 16 * 1024;
const MIN_INTERVAL_MS: u64 = 100;

impl Parser<'_> {
    pub(super) fn pipe_name(&mut self) -> Result<String> {
        let name = self.object_name("the name of a pipe")?;
        if self.is_sym(".") {
            let error = Error::invalid("a pipe does not belong to a database").hint("write only its name");
            return Err(self.at_token(error, self.peek()));
        }
        Ok(name)
    }

    /// After CREATE [OR REPLACE] PIPE.
    pub(super) fn create_pipe(&mut self, or_replace: bool) -> Result<Statement> {
        let mode = self.create_mode(or_replace)?;
        let name = self.pipe_name()?;
        let mut options = Vec::new();
        while !self.eat_kw("AS") {
            if self.option_name().is_none() {
                return Err(self.expected("an option (NAME = value) or AS COPY INTO"));
            }
            self.pipe_option(&mut options, Self::pipe_option_value)?;
        }
        let tokens = match self.rest() {
            [open, inside @ .., close] if open.is_sym("(") && close.is_sym(")") => inside,
            all => all,
        };
        if !tokens.first().is_some_and(|first| first.is_word("COPY")) {
            return Err(self
                .expected_at("COPY INTO", tokens.first())
                .hint("a task can run other statements"));
        }
        self.skip_rest();
        let copy = Parser { text: self.text, tokens, pos: 0, depth: self.depth }.pipe_copy()?;
        let text = text_of(self.text, tokens).to_owned();
        if text.len() > MAX_COPY_BYTES {
            let error = Error::exhausted(format!("the pipe's COPY has {} bytes", text.len()));
            return Err(
                self.at_token(error.hint(format!("at most {MAX_COPY_BYTES} are allowed")), tokens.first())
            );
        }
        Ok(Statement::Pipe(PipeStatement::Create(CreatePipe { name, mode, options, copy, text })))
    }

    /// Parses all tokens as the COPY of a pipe.
    fn pipe_copy(&mut self) -> Result<Box<CopyInto>> {
        let first = self.peek();
        while !self.at_end() {
            if let Some(name) = self.option_name().filter(|name| find_option(pipe::OPTIONS, name).is_some()) {
                let error = Error::invalid(format!("{name} is an option of the pipe, not of its COPY"));
                return Err(self.at_token(error.hint("write it before AS"), self.peek()));
            }
            if self.is_sym("(") {
                self.skip_parentheses()?;
            } else {
                self.pos += 1;
            }
        }
        let statement = self.inner_statement(self.tokens)?;
        if statement.parameters() > 0 {
            return Err(self.at_token(Error::invalid("a pipe's COPY cannot have parameters (?)"), first));
        }
        let Statement::CopyIntoTable(copy) = statement else {
            let error = Error::invalid("a pipe's COPY must load a table");
            return Err(self.at_token(error.hint("a task can unload on a schedule"), first));
        };
        let Some(&Refused { what, hint, .. }) = REFUSED.iter().find(|refused| (refused.is_set)(&copy)) else {
            return Ok(copy);
        };
        let name = what.split(' ').next().unwrap_or(what);
        let error = Error::invalid(format!("a pipe's COPY cannot have {what}")).hint(hint);
        Err(self.at_token(error, self.tokens.iter().rfind(|token| token.is_word(name))))
    }

    /// After ALTER PIPE.
    pub(super) fn alter_pipe(&mut self) -> Result<Statement> {
        let if_exists = self.if_exists();
        let name = self.pipe_name()?;
        if let Some(files) = self.pipe_files()? {
            return Ok(Statement::Pipe(PipeStatement::Queue { name, if_exists, files }));
        }
        if self.eat_kw("DISMISS") {
            let files = self.optional_files()?;
            return Ok(Statement::DismissFiles(DismissFiles { pipe: name, if_exists, files }));
        }
        if self.eat_kw("ACCEPT") {
            return self.accept_files(name, if_exists);
        }
        if self.eat_kw("ADOPT") {
            return self.adopt(name, if_exists);
        }
        if self.eat_kw("RELOAD") {
            return self.reload(name, if_exists);
        }
        if self.eat_kw("REPLACE") {
            return self.replace_files(name, if_exists);
        }
        if self.eat_kws(&["MODIFY", "COPY"]) {
            let (Some(first), Some(last)) = (self.rest().first(), self.rest().last()) else {
                return Err(self.expected("options of a COPY"));
            };
            let clauses = self.text[first.start..last.end].to_owned();
            self.skip_rest();
            return Ok(Statement::ModifyCopy(ModifyCopy { pipe: name, if_exists, clauses }));
        }
        let is_set = self.eat_kw("SET");
        if !is_set && !self.eat_kw("UNSET") {
            return Err(self.expected("ACCEPT FILES, ADOPT, DISMISS, MODIFY COPY, RELOAD, REPLACE FILES, SET, UNSET, REFRESH or RETRY").hint(
                "SET PIPE_EXECUTION_PAUSED pauses or resumes a pipe; CREATE OR ALTER PIPE changes its COPY",
            ));
        }
        let mut options = Vec::new();
        while options.is_empty() || !self.at_end() {
            self.pipe_option(&mut options, |parser, name| match name {
                "AUTO_INGEST" | "START_WITH" => Err(Error::invalid(format!("{name} cannot be altered"))
                    .hint("use CREATE OR REPLACE PIPE, which does not reload any file")),
                _ if is_set => parser.pipe_option_value(name),
                _ => default_of(name),
            })?;
        }
        Ok(Statement::Pipe(PipeStatement::Alter { name, if_exists, options }))
    }

    /// `{ HISTORY | FILES } [BEFORE '…']` or `NOTHING`.
    fn adopt(&mut self, pipe: String, if_exists: bool) -> Result<Statement> {
        let choices =
            [("HISTORY", Adopted::History), ("FILES", Adopted::Files), ("NOTHING", Adopted::Nothing)];
        let Some((_, adopted)) = choices.into_iter().find(|(word, _)| self.eat_kw(word)) else {
            return Err(self.expected("HISTORY, FILES or NOTHING"));
        };
        let has_time = adopted != Adopted::Nothing && self.eat_kw("BEFORE");
        let before = has_time.then(|| self.string("a timestamp in quotes")).transpose()?;
        Ok(Statement::AdoptFiles(AdoptFiles { pipe, if_exists, adopted, before }))
    }

    /// `[PATTERN = '…'] [DRY RUN]`.
    fn reload(&mut self, pipe: String, if_exists: bool) -> Result<Statement> {
        let mut pattern = None;
        if self.eat_kw("PATTERN") {
            self.expect_equals()?;
            pattern = Some(self.pattern()?);
        }
        let dry_run = self.eat_kws(&["DRY", "RUN"]);
        Ok(Statement::ReloadFiles(ReloadFiles { pipe, if_exists, pattern, dry_run }))
    }

    /// `FILES = (…) WITH (…)`.
    fn replace_files(&mut self, pipe: String, if_exists: bool) -> Result<Statement> {
        self.expect_kw("FILES")?;
        self.expect_equals()?;
        let loaded = self.files()?;
        self.expect_kw("WITH")?;
        let corrections = self.files()?;
        Ok(Statement::ReplaceFiles(ReplaceFiles { pipe, if_exists, loaded, corrections }))
    }

    /// `FILES = (…) WITH { column NULL_IF (…) | [column] REJECT ROWS } [, …]`.
    fn accept_files(&mut self, pipe: String, if_exists: bool) -> Result<Statement> {
        self.expect_kw("FILES")?;
        self.expect_equals()?;
        let files = self.files()?;
        self.expect_kw("WITH")?;
        let mut acceptance = Acceptance::default();
        loop {
            if self.eat_kws(&["REJECT", "ROWS"]) {
                acceptance.rejects_records = true;
            } else {
                let column = self.name("a column, or REJECT ROWS")?.text;
                if self.eat_kws(&["REJECT", "ROWS"]) {
                    acceptance.rejecting_columns.insert(column);
                } else if self.eat_kw("NULL_IF") {
                    let values = self.list_of(|parser| parser.string("a string in single quotes"))?;
                    acceptance.null_values.entry(column).or_default().extend(values);
                } else {
                    return Err(self.expected("NULL_IF or REJECT ROWS"));
                }
            }
            if !self.eat_sym(",") {
                return Ok(Statement::AcceptFiles(AcceptFiles { pipe, if_exists, files, acceptance }));
            }
        }
    }

    /// `[FILES = (…)]`.
    fn optional_files(&mut self) -> Result<Option<Vec<String>>> {
        if self.at_end() {
            return Ok(None);
        }
        self.expect_kw("FILES")?;
        self.expect_equals()?;
        self.files().map(Some)
    }

    /// `[REFRESH … | RETRY …]`.
    fn pipe_files(&mut self) -> Result<Option<PipeFiles>> {
        if self.eat_kw("RETRY") {
            return Ok(Some(PipeFiles::Retry(self.optional_files()?)));
        }
        if !self.eat_kw("REFRESH") {
            return Ok(None);
        }
        let (mut prefix, mut modified_after) = (None, None);
        while !self.at_end() {
            let token = self.peek();
            let name = self.option_name().unwrap_or_default();
            let (slot, what) = match name.as_str() {
                "PREFIX" => (&mut prefix, "a path in quotes"),
                "MODIFIED_AFTER" => (&mut modified_after, "a timestamp in quotes"),
                _ => return Err(self.expected("PREFIX = '…' or MODIFIED_AFTER = '…'")),
            };
            self.pos += 2;
            let value = self.string(what)?;
            self.once(slot, value, &name, token)?;
            self.eat_sym(",");
        }
        Ok(Some(PipeFiles::Refresh { prefix: prefix.unwrap_or_default(), modified_after }))
    }

    /// Parses an option's name, and adds what `value` makes of it.
    fn pipe_option(
        &mut self,
        options: &mut Vec<PipeOption>,
        value: impl FnOnce(&mut Self, &str) -> Result<PipeOption>,
    ) -> Result<()> {
        let token = self.peek();
        let name = self.name("the name of an option")?.text.to_ascii_uppercase();
        let option = value(self, &name).map_err(|error| self.at_token(error, token))?;
        if options.iter().any(|given| discriminant(given) == discriminant(&option)) {
            return Err(self.at_token(Error::invalid(format!("option {name} is given twice")), token));
        }
        options.push(option);
        self.eat_sym(",");
        Ok(())
    }

    /// `= value`.
    fn pipe_option_value(&mut self, name: &str) -> Result<PipeOption> {
        self.expect_equals()?;
        Ok(match name {
            "AUTO_INGEST" => PipeOption::AutoIngest(self.option_value()?.0.as_bool(name)?),
            "INTEGRATION" => PipeOption::Integration(Some(self.given_name(name)?)),
            "ERROR_INTEGRATION" => PipeOption::ErrorIntegration(Some(self.given_name(name)?)),
            "WAREHOUSE" => PipeOption::Warehouse(self.option_value()?.0.as_text(name)?.to_owned()),
            "START_WITH" => match self.option_value()?.0.as_text(name)?.to_ascii_uppercase().as_str() {
                value @ ("EXISTING" | "NEW") => PipeOption::StartWith { only_new_files: value == "NEW" },
                other => {
                    return Err(
                        Error::invalid(format!("option {name} is {other}")).hint("allowed: EXISTING, NEW")
                    );
                }
            },
            "MAX_DELAY" => PipeOption::MaxDelay(Some(self.duration_ms(name)?)),
            "BATCH_SIZE" => PipeOption::BatchSize(Some(self.number("a number of files")?)),
            "LIST_INTERVAL" => PipeOption::ListInterval(Some(self.interval_ms(name)?)),
            "IDLE_ALERT_AFTER" => PipeOption::IdleAlertAfter(Some(self.interval_ms(name)?)),
            "PIPE_EXECUTION_PAUSED" => PipeOption::Paused(self.option_value()?.0.as_bool(name)?),
            "COMMENT" | "COMMENTS" => PipeOption::Comment(self.string("a comment in quotes")?),
            _ => return Err(unknown_option(name)),
        })
    }

    fn interval_ms(&mut self, option: &str) -> Result<u64> {
        match self.duration_ms(option)? {
            ms @ MIN_INTERVAL_MS.. => Ok(ms),
            _ => Err(Error::invalid(format!("{option} must be at least {}", duration_text(MIN_INTERVAL_MS)))),
        }
    }

    /// The value of an option that names another object.
    pub(super) fn given_name(&mut self, option: &str) -> Result<GivenName> {
        let token = self.peek();
        let (value, is_exact) = self.option_value()?;
        let text = value.as_text(option).map_err(|error| self.at_token(error, token))?.to_owned();
        Ok(match value {
            OptionValue::Text(_) if is_exact => GivenName::Exact(text),
            OptionValue::Text(_) => GivenName::Text(text),
            _ => GivenName::Exact(text.to_lowercase()),
        })
    }
}

fn default_of(name: &str) -> Result<PipeOption> {
    Ok(match name {
        "INTEGRATION" => PipeOption::Integration(None),
        "ERROR_INTEGRATION" => PipeOption::ErrorIntegration(None),
        "WAREHOUSE" => PipeOption::Warehouse(WorkerGroup::default().to_string()),
        "MAX_DELAY" => PipeOption::MaxDelay(None),
        "BATCH_SIZE" => PipeOption::BatchSize(None),
        "LIST_INTERVAL" => PipeOption::ListInterval(None),
        "IDLE_ALERT_AFTER" => PipeOption::IdleAlertAfter(None),
        "PIPE_EXECUTION_PAUSED" => PipeOption::Paused(false),
        "COMMENT" | "COMMENTS" => PipeOption::Comment(String::new()),
        _ => return Err(unknown_option(name)),
    })
}

fn unknown_option(name: &str) -> Error {
    let is_of_copy = find_option(CopyOptions::specs(), name).is_some();
    let is_refused = REFUSED.iter().any(|refused| refused.what == name);
    match name {
        "AWS_SNS_TOPIC" => Error::not_supported(name).hint(
            "subscribe an SQS queue to the topic, create a notification integration of TYPE = SQS for it, \
             and name that in INTEGRATION",
        ),
        _ if is_of_copy && !is_refused => {
            Error::invalid(format!("{name} is an option of the COPY, not of the pipe"))
                .hint(format!("write CREATE [OR REPLACE] PIPE … AS COPY INTO … {name} = …"))
        }
        _ => Error::invalid(format!("a pipe has no option {name}"))
            .hint(format!("allowed: {}", names_of(pipe::OPTIONS).join(", "))),
    }
}

/// Something that a COPY can have, but that makes no sense for continuous loading.
struct Refused {
    what: &'static str,
    is_set: fn(&CopyInto) -> bool,
    hint: &'static str,
}

const REFUSED: &[Refused] = &[
    Refused {
        what: "FILES",
        is_set: |copy| copy.files.is_some(),
        hint: "select files with a path or PATTERN",
    },
    Refused {
        what: "MANIFEST",
        is_set: |copy| copy.options.manifest(),
        hint: "run the COPY in a task, or use MARKER_FILE",
    },
    Refused {
        what: "FORCE",
        is_set: |copy| copy.options.force(),
        hint: "ON_CHANGE loads files again when they change, and ALTER PIPE … RELOAD when the pipe does",
    },
    Refused {
        what: "MAX_FILES",
        is_set: |copy| copy.options.max_files.is_some(),
        hint: "the pipe's BATCH_SIZE limits each batch",
    },
    Refused {
        what: "VALIDATION_MODE",
        is_set: |copy| copy.validation.is_some(),
        hint: "run the COPY on its own to validate files",
    },
    Refused {
        what: "ON_ERROR = ABORT",
        is_set: |copy| matches!(copy.options.on_error, Some(OnError::Abort | OnError::AbortAfter(_))),
        hint: "one bad file would block the others; use SKIP_FILE or CONTINUE",
    },
];
