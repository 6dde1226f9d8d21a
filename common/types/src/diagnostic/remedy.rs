//! Advice with typed settings in it, which each client renders in its own syntax.
//!
//! The text of an error or a note always has SQL's wording, because older clients and SQL users read it. Its remedies travel beside it,
//! in its [`Diagnostic`](super::Diagnostic). A client replaces a whole remedy in that text, and nothing else.

use std::cmp::Reverse;
use std::fmt::Display;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::setting::{Setting, Settings};

/// The feature level from which commands and the replicated state contain remedies.
pub const LEVEL: u32 = 6;

/// Remedies beyond these limits keep SQL's wording. Those of an error travel in a header.
const MAX_TEXT_BYTES: usize = 2048;
const MAX_REMEDIES: usize = 64;

/// Settings that take more words in SQL than `NAME = value`.
const PHRASES: [(&str, Setting); 1] =
    [("ON_ERROR = CONTINUE with REJECTS", Setting::constant("REJECTS", "FILE"))];

/// Builds a [`Remedy`] as `format!` builds a string, but only with `{}`. Backticks in the template enclose options or flags, and an
/// argument may be another remedy: ``remedy!("line {} is skipped; use `SKIP_HEADER = {}` to read it", line, line - 1)``.
#[macro_export]
macro_rules! remedy {
    ($template:literal $(, $argument:expr)* $(,)?) => {{
        // The compiler counts the arguments, and `concat!` makes it reject `{name}`.
        let _ = format_args!(concat!($template) $(, stringify!($argument))*);
        $crate::diagnostic::Remedy::from_template($template, &[$(&$argument),*])
    }};
}

/// It has no `Display`, so that formatting cannot lose its settings by accident.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remedy {
    text: String,
    /// In the order of the text.
    suggestions: Vec<Suggestion>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Suggestion {
    /// The bytes of the text that state the settings.
    span: Range<usize>,
    settings: Vec<Setting>,
}

/// An argument of [`remedy!`].
pub trait Argument {
    fn append_to(&self, remedy: &mut Remedy);
}

impl<T: Display> Argument for T {
    fn append_to(&self, remedy: &mut Remedy) {
        remedy.text += &self.to_string();
    }
}

impl Argument for Remedy {
    fn append_to(&self, remedy: &mut Remedy) {
        let offset = remedy.text.len();
        for Suggestion { span, settings } in self.suggestions.iter().cloned() {
            remedy.suggestions.push(Suggestion { span: span.start + offset..span.end + offset, settings });
        }
        remedy.text += &self.text;
    }
}

impl Remedy {
    pub fn from_template(template: &str, arguments: &[&dyn Argument]) -> Self {
        let mut remedy = Self::default();
        let mut arguments = arguments.iter();
        let mut span_start = None;
        let mut chars = template.chars();
        while let Some(c) = chars.next() {
            match c {
                '`' => match span_start.take() {
                    Some(start) => remedy.suggest(start..remedy.text.len()),
                    None => span_start = Some(remedy.text.len()),
                },
                // A brace is doubled, or else starts `{}`.
                '{' | '}' if chars.next() != Some(c) => {
                    if let Some(argument) = arguments.next() {
                        argument.append_to(&mut remedy);
                    }
                }
                _ => remedy.text.push(c),
            }
        }
        remedy
    }

    /// For a message that has to be a constant, and suggests `options`.
    pub fn from_constant(text: &'static str, options: &str) -> Self {
        let mut remedy = Self::from(text);
        if let Some(start) = text.find(options) {
            remedy.suggest(start..start + options.len());
        }
        remedy
    }

    /// A setting with wording of its own in SQL.
    pub fn from_phrase(text: String, setting: Setting) -> Self {
        Self { suggestions: vec![Suggestion { span: 0..text.len(), settings: vec![setting] }], text }
    }

    fn suggest(&mut self, span: Range<usize>) {
        if let Some(settings) = parse_settings(&self.text[span.clone()]) {
            self.suggestions.push(Suggestion { span, settings });
        }
    }

    /// In SQL's wording.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The first options that it suggests, as written.
    pub fn first_option(&self) -> Option<&str> {
        self.text.get(self.suggestions.first()?.span.clone())
    }

    /// Settings for which `spell` returns `None` stay as they are written.
    pub fn render(&self, spell: impl Fn(&[Setting]) -> Option<String>) -> String {
        let mut text = self.text.clone();
        for Suggestion { span, settings } in self.suggestions.iter().rev() {
            // The span may come from another process.
            if text.get(span.clone()).is_some()
                && let Some(spelling) = spell(settings)
            {
                text.replace_range(span.clone(), &spelling);
            }
        }
        text
    }
}

fn parse_settings(text: &str) -> Option<Vec<Setting>> {
    if let Some((_, setting)) = PHRASES.into_iter().find(|(phrase, _)| *phrase == text) {
        return Some(vec![setting]);
    }
    if !text.starts_with("--") {
        return Some(Settings::parse(text)?.0);
    }
    let mut flags: Vec<Setting> = Vec::new();
    for word in shlex::split(text)? {
        if word.starts_with("--") {
            flags.push(Setting::new(word, ""));
        } else {
            flags.last_mut()?.value = word.into();
        }
    }
    Some(flags)
}

/// Text without settings.
impl<T: Into<String>> From<T> for Remedy {
    fn from(text: T) -> Self {
        Self { text: text.into(), suggestions: Vec::new() }
    }
}

/// The remedies in a text. They repeat it, so they do not affect equality.
#[derive(Debug, Clone, Default, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Remedies(Vec<Remedy>);

impl PartialEq for Remedies {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl From<&Remedy> for Remedies {
    fn from(remedy: &Remedy) -> Self {
        let mut remedies = Self::default();
        remedies.add(remedy);
        remedies
    }
}

impl Remedies {
    pub fn add(&mut self, remedy: &Remedy) {
        let is_small = remedy.text.len() <= MAX_TEXT_BYTES && self.0.len() < MAX_REMEDIES;
        if is_small && !remedy.suggestions.is_empty() && !self.0.contains(remedy) {
            self.0.push(remedy.clone());
        }
    }

    pub fn add_all(&mut self, others: &Self) {
        others.0.iter().for_each(|remedy| self.add(remedy));
    }

    /// Those that are part of `text`.
    pub fn within(&self, text: &str) -> Self {
        Self(self.0.iter().filter(|remedy| text.contains(&remedy.text)).cloned().collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn is_omitted(&self) -> bool {
        self.0.is_empty() || super::SERIALIZED_LEVEL.get() < LEVEL
    }

    /// Renders each remedy once in the `parts` of a message, where it occurs last: advice follows the values that it is about.
    pub fn render_in(&self, parts: &mut [String], spell: impl Fn(&[Setting]) -> Option<String>) {
        let mut remedies = Vec::from_iter(&self.0);
        // One may contain another.
        remedies.sort_by_key(|remedy| Reverse(remedy.text.len()));
        for remedy in remedies {
            let last = parts.iter_mut().rev().find_map(|part| Some((part.rfind(&remedy.text)?, part)));
            if let Some((start, part)) = last {
                part.replace_range(start..start + remedy.text.len(), &remedy.render(&spell));
            }
        }
    }

    /// One JSON value for each, because the released Protobuf messages of diagnostics cannot grow.
    pub fn encode(&self) -> Vec<String> {
        self.0.iter().map(|remedy| serde_json::json!(remedy).to_string()).collect()
    }

    /// Skips a form that this release does not know.
    pub fn decode(encoded: &[String]) -> Self {
        Self(encoded.iter().flat_map(|json| serde_json::from_str(json)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Error;
    use crate::diagnostic::{Code, Note, serialize_at_level};

    fn in_brackets(settings: &[Setting]) -> Option<String> {
        Some(settings.iter().map(|Setting { name, value }| format!("[{name}:{value}]")).collect())
    }

    #[test]
    fn only_backticks_of_the_template_make_settings() {
        let inner = remedy!("`--exclude {} --force`", r#""a \$b""#);
        let remedy =
            remedy!("{{{}}}: use `NULL_IF = ({}) QUOTE = NONE` or {}", "`TYPE = A`", "'`', '{}'", inner);
        assert_eq!(
            remedy.text(),
            r#"{`TYPE = A`}: use NULL_IF = ('`', '{}') QUOTE = NONE or --exclude "a \$b" --force"#
        );
        assert_eq!(
            remedy.render(in_brackets),
            "{`TYPE = A`}: use [NULL_IF:('`', '{}')][QUOTE:NONE] or [--exclude:a $b][--force:]"
        );
    }

    #[test]
    fn a_value_that_repeats_the_remedy_stays() {
        let error = Error::bad_data("invalid value 'use TYPE = A'").suggest(remedy!("use `TYPE = A`"));
        let rendered = error.rendered(in_brackets).rendered(in_brackets);
        assert_eq!(rendered.to_string(), "invalid value 'use TYPE = A'; use [TYPE:A]");
    }

    #[test]
    fn an_error_keeps_its_remedy_when_it_gets_a_code() {
        let error = Error::bad_data("bad").suggest(remedy!("use `TYPE = CSV`"));
        assert_eq!(error.diagnostic(), None);
        assert!(error.clone().with_file("a.csv").has_code(&Code::FILE_ERROR));
        assert_eq!(error.diagnosed(Code::CONTAINER_ERROR).with_file("a.csv").remedies().0.len(), 1);
    }

    #[test]
    fn released_levels_store_no_remedies() {
        let typed = remedy!("use `TYPE = CSV`");
        let plain = Remedy::from(typed.text());
        let stored = |level, remedy: &Remedy| {
            let error = Error::bad_data("bad").suggest(remedy.clone());
            let coded = error.clone().diagnosed(Code::FILE_ERROR);
            let note = Note::new(Code::FORMAT_GUESS, remedy.clone());
            serialize_at_level(level, || serde_json::json!([error, coded, note]).to_string())
        };
        for level in 0..LEVEL {
            assert_eq!(stored(level, &typed), stored(level, &plain));
        }
        assert_eq!(stored(LEVEL, &typed).matches("remedies").count(), 3);
    }
}
