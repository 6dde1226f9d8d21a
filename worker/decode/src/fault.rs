//! Why a row is rejected, as fields. Its message is rendered from them.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, LazyLock};

use stevedore_types::diagnostic::{Code, Diagnostic, FailedCast, Remedies, Remedy};
use stevedore_types::rejects::RejectCode;
use stevedore_types::sql_type::SqlType;
use stevedore_types::wording::counted;
use stevedore_types::{Error, remedy};

use crate::changes::DECIMAL_WITHOUT_SCHEMA;
use crate::errors::cut;
use crate::json::floats::FLOATS_ONLY;
use crate::json::unescape::{LONE_SURROGATE, LONE_SURROGATE_IN_FILE};
use crate::ndjson::records::SEVERAL_OBJECTS;
use crate::parse::Reason;
use crate::spec::{DecodeSpec, DecodedBatch, RowError};

/// The reasons that suggest options. Parsers return constants, so that a bad value costs no allocation.
const REASONS_WITH_OPTIONS: [(Reason, &str); 5] = [
    (FLOATS_ONLY, "NULL_IF = ('NaN')"),
    (LONE_SURROGATE, "ENCODING_ERROR_MODE = REPLACE"),
    (LONE_SURROGATE_IN_FILE, "ENCODING_ERROR_MODE = REPLACE"),
    (SEVERAL_OBJECTS, "TYPE = JSON"),
    (DECIMAL_WITHOUT_SCHEMA, "BINARY_FORMAT = BASE64"),
];

static MISSING_FIELD_HINT: LazyLock<Remedy> =
    LazyLock::new(|| remedy!("to load records that lack fields, set `MISSING_FIELD_AS = FIELD_DEFAULT`"));
static TOO_FEW_FIELDS_HINT: LazyLock<Remedy> = LazyLock::new(|| {
    remedy!(
        "to set such rows aside, use `ON_ERROR = CONTINUE with REJECTS`, or skip a footer with SKIP_FOOTER; only if they \
         lack their last fields, set `ERROR_ON_COLUMN_COUNT_MISMATCH = FALSE`"
    )
});
static TOO_MANY_FIELDS_HINT: LazyLock<Remedy> = LazyLock::new(|| {
    remedy!(
        "to drop the last fields of such rows, set `ERROR_ON_COLUMN_COUNT_MISMATCH = FALSE`; if a header lacks \
         its first name, skip it with SKIP_HEADER and load by position instead"
    )
});

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum FaultKind {
    /// One of very many errors in a block.
    #[default]
    Undescribed,
    InvalidValue,
    InvalidEncoding,
    NullValue,
    TooFewFields,
    TooManyFields,
    MissingField,
    UnknownField,
    Quotes,
    Malformed,
    Expression,
    /// Neither the file nor its path has a Hive partition column.
    MissingPartition,
    CheckViolation,
}

/// The faults of a batch mostly differ only in their values, so they share the rest. Changing a shared field copies it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fault {
    /// As the message shows it.
    pub value: Option<String>,
    template: Arc<Template>,
}

/// A [`Fault`] without its value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Template {
    pub kind: FaultKind,
    /// The 1-based number and the name.
    pub column: Option<(usize, String)>,
    /// The type that the value should have.
    ty: String,
    pub reason: String,
    /// The option that the reason or the advice suggests.
    pub option: Option<String>,
    /// Those in the reason, and in advice that was plain text when it was added.
    pub remedies: Remedies,
    /// Remedies, which follow the reason.
    advice: Vec<Remedy>,
    /// Whether the last remedy is a guess from a single line.
    pub has_line_advice: bool,
    pub is_invalid_utf8: bool,
    /// Whether the record has absorbed an unknown number of rows.
    pub swallows_rows: bool,
}

impl Deref for Fault {
    type Target = Template;

    #[inline]
    fn deref(&self) -> &Template {
        &self.template
    }
}

impl DerefMut for Fault {
    fn deref_mut(&mut self) -> &mut Template {
        Arc::make_mut(&mut self.template)
    }
}

/// Wraps a change that does not concern the value, so that consecutive faults with equal templates share one result.
pub fn once_per_template(change: impl Fn(Fault) -> Fault) -> impl FnMut(Fault) -> Fault {
    let mut last: Option<(Arc<Template>, Fault)> = None;
    move |fault: Fault| {
        let Fault { value, template } = fault;
        last.take_if(|(known, _)| *known != template);
        let (_, changed) =
            last.get_or_insert_with(|| (Arc::clone(&template), change(Fault { value: None, template })));
        changed.with_value(value)
    }
}

impl Fault {
    pub fn new(kind: FaultKind, reason: impl Into<String>) -> Self {
        Self {
            value: None,
            template: Arc::new(Template { kind, reason: reason.into(), ..Template::default() }),
        }
    }

    pub fn invalid_value(value: &str, ty: &impl fmt::Display, reason: &str) -> Self {
        Self::of_cast(
            Some(cut(value).into_owned()),
            ty.to_string(),
            reason.to_owned(),
            None,
            Remedies::default(),
        )
    }

    fn of_cast(
        value: Option<String>,
        ty: String,
        reason: String,
        option: Option<String>,
        remedies: Remedies,
    ) -> Self {
        let template =
            Template { kind: FaultKind::InvalidValue, ty, reason, option, remedies, ..Template::default() };
        Self { value, template: Arc::new(template) }
    }

    /// `hint` is the end of the reason.
    #[must_use]
    pub(crate) fn with_reason_hint(mut self, hint: Option<&Arc<Remedy>>) -> Self {
        if let Some(hint) = hint {
            self.option = hint.first_option().map(str::to_owned);
            self.remedies.add(hint);
        }
        self
    }

    #[inline]
    pub(crate) fn with_value(&self, value: Option<String>) -> Self {
        Self { value, template: Arc::clone(&self.template) }
    }

    pub fn null_value(number: usize, name: &str, ty: &SqlType) -> Self {
        Self::new(FaultKind::NullValue, "NULL is not allowed").in_column(number, name, ty)
    }

    pub(crate) fn malformed(reason: impl Into<String>) -> Self {
        Self::new(FaultKind::Malformed, reason)
    }

    pub(crate) fn missing_field(field: &str) -> Self {
        Self::new(FaultKind::MissingField, format!("missing field '{}'", cut(field)))
    }

    pub(crate) fn unknown_field(field: &str) -> Self {
        Self::new(FaultKind::UnknownField, format!("field '{}' matches no column of the table", cut(field)))
    }

    pub(crate) fn column_count(expected: usize, found: usize) -> Self {
        let kind = if found < expected { FaultKind::TooFewFields } else { FaultKind::TooManyFields };
        Self::new(kind, format!("expected {}, found {found}", counted(expected as u64, "column")))
    }

    /// The error of an expression whose cast has this fault.
    pub fn to_cast_error(&self) -> Error {
        let cast = Some(Box::new(FailedCast { to: self.ty.clone(), reason: self.reason.clone() }));
        Error::invalid(self.to_string()).diagnosed(Diagnostic { cast, ..self.diagnostic() })
    }

    /// The inverse of [`Fault::to_cast_error`]. Any other error becomes the reason.
    pub fn of_expression(error: &Error) -> Self {
        let text = error.message_with_context();
        match error.diagnostic().filter(|_| text.len() == error.message().len()).cloned() {
            Some(Diagnostic { cast: Some(cast), value, option, remedies, .. }) => {
                Self::of_cast(value, cast.to, cast.reason, option, remedies)
            }
            _ => Self::new(FaultKind::Expression, text),
        }
    }

    /// Equals [`Fault::of_expression`] of [`Fault::to_cast_error`], without rendering the message.
    #[must_use]
    pub fn into_expression_fault(self) -> Self {
        let hinted = self.hint_and_option().map(|(_, option)| option.to_owned());
        let Template { ty, option, reason, remedies, .. } = Arc::unwrap_or_clone(self.template);
        Self::of_cast(self.value, ty, reason, option.or(hinted), remedies)
    }

    /// A failed cast keeps its own type.
    #[must_use]
    pub fn in_column(mut self, number: usize, name: &str, ty: &SqlType) -> Self {
        if self.ty.is_empty() {
            self.ty = ty.to_string();
        }
        self.column = Some((number, name.to_owned()));
        self
    }

    pub fn column_name(&self) -> Option<&str> {
        self.column.as_ref().map(|(_, name)| name.as_str())
    }

    /// Adds a remedy, which replaces a guess from a single line.
    pub fn advise(&mut self, text: impl Into<Remedy>, option: Option<&str>) {
        if std::mem::take(&mut self.has_line_advice) {
            self.advice.pop();
            self.option = None;
        }
        self.advice.push(text.into());
        self.option = option.map(str::to_owned).or(self.option.take());
    }

    #[must_use]
    pub fn without_advice(&self) -> Self {
        let mut fault = self.clone();
        fault.advice.clear();
        fault
    }

    /// The reason and the remedies.
    pub fn explanation(&self) -> String {
        match self.kind {
            FaultKind::Undescribed => self.to_string(),
            _ => self.advice.iter().fold(self.reason.clone(), |text, advice| text + "; " + advice.text()),
        }
    }

    pub fn code(&self) -> RejectCode {
        match self.kind {
            FaultKind::InvalidValue => RejectCode::InvalidValue,
            FaultKind::InvalidEncoding => RejectCode::InvalidEncoding,
            FaultKind::NullValue => RejectCode::NullValue,
            FaultKind::TooFewFields | FaultKind::TooManyFields => RejectCode::ColumnCount,
            FaultKind::MissingField | FaultKind::MissingPartition => RejectCode::MissingField,
            FaultKind::UnknownField => RejectCode::UnknownField,
            FaultKind::Undescribed | FaultKind::Quotes | FaultKind::Malformed => RejectCode::MalformedRecord,
            FaultKind::Expression => RejectCode::ExpressionError,
            FaultKind::CheckViolation => RejectCode::CheckViolation,
        }
    }

    /// What to do if the fault fails a load and has no remedy of its own.
    pub fn hint(&self) -> Option<&'static Remedy> {
        self.hint_and_option().map(|(hint, _)| hint)
    }

    fn hint_and_option(&self) -> Option<(&'static Remedy, &'static str)> {
        const ANY_COUNT: &str = "ERROR_ON_COLUMN_COUNT_MISMATCH = FALSE";
        match self.kind {
            _ if !self.advice.is_empty() => None,
            FaultKind::MissingField => Some((&MISSING_FIELD_HINT, "MISSING_FIELD_AS = FIELD_DEFAULT")),
            FaultKind::TooFewFields => Some((&TOO_FEW_FIELDS_HINT, ANY_COUNT)),
            FaultKind::TooManyFields => Some((&TOO_MANY_FIELDS_HINT, ANY_COUNT)),
            _ => None,
        }
    }

    pub fn diagnostic(&self) -> Diagnostic {
        let code = Code::new(self.code().name());
        let mut found =
            Diagnostic { value: self.value.clone(), remedies: self.remedies.clone(), ..code.into() };
        for (reason, options) in REASONS_WITH_OPTIONS {
            if self.reason.contains(reason) {
                found.remedies.add(&Remedy::from_constant(reason, options));
            }
        }
        let found = self.advice.iter().fold(found, Diagnostic::with_remedy);
        let found = self.column_name().into_iter().fold(found, Diagnostic::with_column);
        let option = self.option.as_deref().or(self.hint_and_option().map(|(_, option)| option));
        option.into_iter().fold(found, Diagnostic::with_option)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Template { ty, reason, .. } = &*self.template;
        match (self.kind, &self.value, &self.column) {
            (FaultKind::Undescribed, ..) => {
                f.write_str("invalid row; too many errors nearby to describe each")
            }
            (FaultKind::CheckViolation, ..) => f.write_str(reason),
            (_, Some(value), Some((number, name))) => {
                write!(f, "invalid value '{value}' for column {number} ({name} {ty}): {reason}")
            }
            (_, Some(value), None) => write!(f, "invalid value '{value}' for {ty}: {reason}"),
            (FaultKind::NullValue, _, Some((number, name))) => {
                write!(f, "{reason} for column {number} ({name} {ty} NOT NULL)")
            }
            (FaultKind::MissingField, _, Some((number, name))) => {
                write!(f, "{reason} for column {number} ({name} {ty})")
            }
            (_, None, Some((number, name))) => write!(f, "column {number} ({name} {ty}): {reason}"),
            (_, None, None) => f.write_str(reason),
        }?;
        self.advice.iter().try_for_each(|advice| write!(f, "; {}", advice.text()))
    }
}

/// The typed form of a [`RowError`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowFault {
    pub line: u64,
    pub row: u64,
    pub fault: Fault,
}

/// Makes equal templates one allocation, if they are close to each other.
fn share_templates(faults: Vec<RowFault>) -> Vec<Fault> {
    const RECENT: usize = 8;
    let mut templates: Vec<Arc<Template>> = Vec::new();
    let mut shared = Vec::with_capacity(faults.len());
    for RowFault { mut fault, .. } in faults {
        match templates.iter().rev().take(RECENT).find(|known| **known == fault.template) {
            Some(known) => fault.template = Arc::clone(known),
            None => templates.push(Arc::clone(&fault.template)),
        }
        shared.push(fault);
    }
    shared
}

impl DecodedBatch {
    /// Sets the rejected rows.
    pub(crate) fn with_faults(mut self, faults: Vec<RowFault>, spec: &DecodeSpec) -> Self {
        let error = |(index, RowFault { line, row, fault }): (usize, &RowFault)| RowError {
            line: *line,
            row: *row,
            message: if spec.omits_messages && index > 0 { String::new() } else { fault.to_string() },
        };
        self.errors = faults.iter().enumerate().map(error).collect();
        if spec.keeps_faults {
            self.kept_faults = share_templates(faults);
        }
        self
    }

    /// Counts a template once for each run of faults that share it.
    pub(crate) fn fault_bytes(&self) -> usize {
        let values = self
            .kept_faults
            .iter()
            .map(|fault| size_of::<Fault>() + fault.value.as_ref().map_or(0, String::len));
        let runs = self.kept_faults.chunk_by(|one, next| Arc::ptr_eq(&one.template, &next.template));
        values.sum::<usize>()
            + runs.map(|run| size_of::<Template>() + run[0].template.reason.len()).sum::<usize>()
    }

    /// One for each of `errors`. Without [`DecodeSpec::keeps_faults`], each has only its message.
    pub fn faults(&self) -> Vec<RowFault> {
        let mut kept =
            self.kept_faults.iter().filter(|_| self.kept_faults.len() == self.errors.len()).cloned();
        let typed = |RowError { line, row, message }: &RowError| {
            let fault = kept.next().unwrap_or_else(|| Fault::malformed(message));
            RowFault { line: *line, row: *row, fault }
        };
        self.errors.iter().map(typed).collect()
    }
}
