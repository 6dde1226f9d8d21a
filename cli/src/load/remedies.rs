//! Renders remedies as flags that can be pasted into a shell or, if the Python module has started this process, as arguments of its
//! `load`.

use stevedore_api::flight_sql::FixRequest;
use stevedore_proto::v1;
use stevedore_types::Error;
use stevedore_types::diagnostic::setting::{Setting, Settings};
use stevedore_types::diagnostic::{Code, Remedies};
use stevedore_types::file_format::FormatKind;
use stevedore_types::quote::shell_word;

use super::Load;
use crate::client::Client;

const PYTHON_VARIABLE: &str = "STEVEDORE_FROM_PYTHON";

/// The flags that take no value.
const SWITCHES: [&str; 8] = [
    "--allow-unrelated-files",
    "--dry-run",
    "--evolve",
    "--flatten",
    "--force",
    "--no-create",
    "--replace",
    "--with-ties",
];

/// Like [`stevedore_types::remedy!`], for a message of this program that names flags. Returns the rendered string.
macro_rules! client_text {
    ($($template_and_arguments:tt)*) => {
        stevedore_types::remedy!($($template_and_arguments)*).render($crate::load::remedies::spell)
    };
}
pub(crate) use client_text;

/// Fetches the remedies in a job's error, its notes and the errors of its files.
pub(super) async fn of_job(client: &Client, job: &v1::Job) -> Remedies {
    if job.error.is_none() && job.notes.is_empty() && job.progress.unwrap_or_default().errors == 0 {
        return Remedies::default();
    }
    // Without them, the advice keeps SQL's wording.
    client.fix_request(&FixRequest::GetRemedies { job_id: job.job_id.clone() }).await.unwrap_or_default()
}

pub(crate) fn render_text(text: &str, remedies: &Remedies) -> String {
    Scope::AllTables.render_text(text, remedies)
}

pub(crate) fn render_error(error: Error) -> Error {
    Scope::AllTables.render_error(error)
}

/// The tables to which a remedy for the format is to apply.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) enum Scope<'a> {
    #[default]
    AllTables,
    Table(&'a str),
}

impl<'a> Scope<'a> {
    /// For one of the `tables` of a command.
    pub(crate) fn among(tables: usize, table: &'a str) -> Self {
        if tables > 1 { Self::Table(table) } else { Self::AllTables }
    }

    pub(crate) fn render_text(self, text: &str, remedies: &Remedies) -> String {
        let mut parts = [text.to_owned()];
        remedies.render_in(&mut parts, |settings| self.spell(settings));
        parts.concat()
    }

    pub(crate) fn render_error(self, error: Error) -> Error {
        error.rendered(|settings| self.spell(settings))
    }

    fn spell(self, settings: &[Setting]) -> Option<String> {
        match std::env::var_os(PYTHON_VARIABLE) {
            Some(_) => as_arguments(settings, self),
            None => as_flags(settings, self),
        }
    }

    /// `separator` follows the name of a table.
    fn prefix(self, separator: &str) -> String {
        match self {
            Self::AllTables => String::new(),
            Self::Table(table) => format!("{table}{separator}"),
        }
    }
}

/// What to add to a note or an error, because SQL has no such remedy.
pub(super) fn for_code(code: &str, load: &Load) -> String {
    if code == Code::UNMATCHED_FIELDS.as_str() && load.is_converted_by_python() && !load.evolve {
        client_text!("; with `--evolve`, the table gains new fields")
    } else if code != Code::DUPLICATE_CONTENT.as_str() {
        String::new()
    } else if load.replace {
        client_text!("; remove the copy, or skip it with `--exclude`")
    } else {
        client_text!(
            "; if all files of the table have moved, `--replace` loads them again, in place of its rows"
        )
    }
}

/// Applies [`for_code`] to the error of a load that a warning has stopped.
pub(super) fn with_code_hint(error: Error, load: &Load) -> Error {
    let aborted = error.diagnostic().filter(|found| found.code == Code::WARNING_ABORT);
    let more = for_code(aborted.and_then(|found| found.value.as_deref()).unwrap_or_default(), load);
    if more.is_empty() {
        return error;
    }
    let hint = format!("{}{more}", error.hint_text().unwrap_or("nothing was loaded"));
    error.hint(hint)
}

/// The value of `--types` for these columns, as a word of a shell.
pub(crate) fn types_word<'a>(types: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let pairs = types.into_iter().map(|(column, ty)| match column.contains('=') || column.starts_with('-') {
        true => format!("\"{column}\"={ty}"),
        false => format!("{column}={ty}"),
    });
    shell_word(&Vec::from_iter(pairs).join(","))
}

/// How the user enters the settings. `None` if that is how they are written, or if `load` has no flag for one of them.
pub(crate) fn spell(settings: &[Setting]) -> Option<String> {
    Scope::AllTables.spell(settings)
}

fn as_flags(settings: &[Setting], scope: Scope<'_>) -> Option<String> {
    if settings.iter().all(Setting::is_flag) {
        return None;
    }
    let words =
        flags_of(settings, scope)?.into_iter().map(|Setting { name, value }| match (&*name, &*value) {
            ("--header", "yes") | (_, "") => name.to_string(),
            ("--header", _) => format!("{name}={}", shell_word(&value)),
            _ => format!("{name} {}", shell_word(&value)),
        });
    Some(Vec::from_iter(words).join(" "))
}

/// The flags that have the effect of the settings.
fn flags_of(settings: &[Setting], scope: Scope<'_>) -> Option<Vec<Setting>> {
    let mut flags = Vec::new();
    let mut format_options = Vec::new();
    for setting in settings {
        let value = setting.value.to_lowercase();
        let flag = format!("--{}", setting.name.to_lowercase().replace('_', "-"));
        match &*setting.name {
            _ if setting.is_flag() => flags.push(setting.clone()),
            "TYPE" if matches!(scope, Scope::Table(_)) => format_options.push(setting.clone()),
            "TYPE" => flags.push(Setting::new("--format", value)),
            "PARSE_HEADER" => {
                let answer = if value == "true" { "yes" } else { "no" };
                flags.push(Setting::new("--header", scope.prefix("=") + answer));
            }
            "ON_CHANGE" | "ON_ERROR" | "ON_WARNING" => flags.push(Setting::new(flag, value)),
            "EXCLUDE" => flags.push(Setting::new(flag, "GLOB")),
            "REJECTS" => flags.push(Setting::new(flag, "FILE")),
            _ if SWITCHES.contains(&flag.as_str()) && value == "true" => flags.push(Setting::new(flag, "")),
            name if FormatKind::ALL.iter().any(|kind| kind.traits().options.contains(&name)) => {
                format_options.push(setting.clone());
            }
            _ => return None,
        }
    }
    if !format_options.is_empty() {
        flags.push(Setting::new(
            "--format-options",
            format!("{}{}", scope.prefix(": "), Settings(format_options)),
        ));
    }
    Some(flags)
}

fn as_arguments(settings: &[Setting], scope: Scope<'_>) -> Option<String> {
    let mut arguments = Vec::new();
    for repeated in flags_of(settings, scope)?.chunk_by(|a, b| a.name == b.name) {
        let Setting { name: flag, value } = &repeated[0];
        let name = if flag == "--columns" {
            "names".to_owned()
        } else {
            flag.trim_start_matches('-').replace('-', "_")
        };
        arguments.push(match &**flag {
            flag if SWITCHES.contains(&flag) => format!("{name}=True"),
            _ if value.is_empty() => format!("`{name}`"),
            "--header" => {
                let answer = if value.ends_with("yes") { "True" } else { "False" };
                match value.split_once('=') {
                    Some((table, _)) => format!("header={{{}: {answer}}}", python_string(table)),
                    None => format!("header={answer}"),
                }
            }
            "--format-options" if matches!(scope, Scope::Table(_)) => {
                let (table, options) = value.split_once(": ")?;
                format!("{name}={{{}: {}}}", python_string(table), python_string(options))
            }
            "--max-tables" => format!("{name}={value}"),
            "--types" => {
                let (column, ty) = value.rsplit_once('=')?;
                format!("types={{{}: {}}}", python_string(column), python_string(ty))
            }
            _ if repeated.len() > 1 => {
                let values = repeated.iter().map(|setting| python_string(&setting.value));
                format!("{name}=[{}]", Vec::from_iter(values).join(", "))
            }
            _ => format!("{name}={}", python_string(value)),
        });
    }
    Some(arguments.join(", "))
}

/// Chooses the quotes as `repr` does.
fn python_string(text: &str) -> String {
    let text = text.replace('\\', r"\\");
    if text.contains('\'') && !text.contains('"') {
        return format!("\"{text}\"");
    }
    format!("'{}'", text.replace('\'', r"\'"))
}

#[cfg(test)]
mod tests {
    use stevedore_types::remedy;

    use super::*;

    #[test]
    fn settings_become_flags_and_arguments() {
        for (settings, flags, arguments) in [
            ("PARSE_HEADER = FALSE", "--header=no", "header=False"),
            ("SKIP_HEADER = 2", "--format-options 'SKIP_HEADER = 2'", "format_options='SKIP_HEADER = 2'"),
            (r#"QUOTE = '"'"#, r#"--format-options "QUOTE = '\"'""#, r#"format_options='QUOTE = \'"\''"#),
            (
                r"ESCAPE = '\\'",
                r#"--format-options "ESCAPE = '\\\\'""#,
                r#"format_options="ESCAPE = '\\\\'""#,
            ),
            (
                "TYPE = CSV NULL_IF = ('a)', '$') PARSE_HEADER = true QUOTE = NONE",
                r#"--format csv --header --format-options "NULL_IF = ('a)', '"'$'"') QUOTE = NONE""#,
                r#"format='csv', header=True, format_options="NULL_IF = ('a)', '$') QUOTE = NONE""#,
            ),
            (
                "FORCE = TRUE ON_CHANGE = REPLACE",
                "--force --on-change replace",
                "force=True, on_change='replace'",
            ),
            ("ON_ERROR = CONTINUE with REJECTS", "--rejects FILE", "rejects='FILE'"),
            ("LOSSLESS = FALSE", "LOSSLESS = FALSE", "LOSSLESS = FALSE"),
            ("--key", "--key", "`key`"),
            ("--max-tables 7", "--max-tables 7", "max_tables=7"),
            ("--types 'a=DECIMAL(9,2)'", "--types 'a=DECIMAL(9,2)'", "types={'a': 'DECIMAL(9,2)'}"),
            (
                r#"--exclude "*.md" --exclude "a b""#,
                r#"--exclude "*.md" --exclude "a b""#,
                "exclude=['*.md', 'a b']",
            ),
        ] {
            let remedy = remedy!("`{}`", settings);
            assert_eq!(remedy.render(|settings| as_flags(settings, Scope::AllTables)), flags);
            assert_eq!(remedy.render(|settings| as_arguments(settings, Scope::AllTables)), arguments);
        }
    }

    #[test]
    fn a_remedy_for_one_of_several_tables_names_it() {
        let (remedy, scope) = (remedy!("`PARSE_HEADER = TRUE TYPE = TSV`"), Scope::among(2, "parts"));
        let flags = remedy.render(|settings| as_flags(settings, scope));
        assert_eq!(flags, "--header=parts=yes --format-options 'parts: TYPE = TSV'");
        let arguments = remedy.render(|settings| as_arguments(settings, scope));
        assert_eq!(arguments, "header={'parts': True}, format_options={'parts': 'TYPE = TSV'}");
    }
}
