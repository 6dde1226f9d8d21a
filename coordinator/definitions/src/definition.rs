//! A CREATE statement as a list of clauses, so that what is shown is also what is compared.

use std::fmt;

use stevedore_parser::ast::duration_text;
use stevedore_parser::stored_text::normalized;
use stevedore_parser::{legacy, mask_signatures};
use stevedore_types::quote::literal;
use stevedore_types::worker_group::WorkerGroup;

/// Displayed as the statement that creates the object, with its secrets masked.
#[derive(Default)]
pub struct Definition {
    clauses: Vec<Clause>,
}

struct Clause {
    name: String,
    text: String,
    /// Equal for clauses that mean the same. It is never shown.
    identity: String,
    /// Whether a list of changes quotes the text.
    is_option: bool,
}

impl Definition {
    /// What differs from an `earlier` definition of the object.
    pub fn changes_from(&self, earlier: &Self) -> Vec<String> {
        let is_new =
            |clause: &&Clause| earlier.named(&clause.name).is_none_or(|old| old.identity != clause.identity);
        let set = self.clauses.iter().filter(is_new).map(|clause| match clause.is_option {
            true => format!("set {}", clause.text),
            false => format!("change {}", clause.name),
        });
        let unset = earlier.clauses.iter().filter(|clause| self.named(&clause.name).is_none());
        set.chain(unset.map(|clause| format!("unset {}", clause.name))).collect()
    }

    fn named(&self, name: &str) -> Option<&Clause> {
        self.clauses.iter().find(|clause| clause.name == name)
    }

    pub(crate) fn clause(&mut self, name: &str, text: String) {
        self.clauses.push(Clause { name: name.to_owned(), identity: text.clone(), text, is_option: true });
    }

    /// A clause that a list of changes only names.
    pub(crate) fn long_clause(&mut self, name: &str, text: String, identity: String) {
        self.clauses.push(Clause { name: name.to_owned(), text, identity, is_option: false });
    }

    /// An option whose text does not identify its value, as with a masked secret.
    pub(crate) fn identified(&mut self, name: &str, value: &str, identity: String) {
        self.clauses.push(Clause {
            name: name.to_owned(),
            text: format!("{name} = {value}"),
            identity,
            is_option: true,
        });
    }

    pub(crate) fn option(&mut self, name: &str, value: Option<impl fmt::Display>) {
        if let Some(value) = value {
            self.clause(name, format!("{name} = {value}"));
        }
    }

    /// Omitted if empty.
    pub(crate) fn string(&mut self, name: &str, value: &str) {
        self.option(name, (!value.is_empty()).then(|| literal(value)));
    }

    pub(crate) fn duration(&mut self, name: &str, ms: Option<u64>) {
        self.option(name, ms.map(duration_text));
    }

    pub(crate) fn warehouse(&mut self, group: &WorkerGroup) {
        self.option("WAREHOUSE", (!group.is_default()).then(|| literal(group.as_str())));
    }

    /// SQL as the user wrote it. Its layout and comments are not compared.
    pub(crate) fn sql(&mut self, name: &str, keyword: &str, text: &str) {
        self.long_clause(name, format!("{keyword} {}", mask_signatures(text)), normalized(text));
        self.legacy_rules(name, text);
    }

    /// Makes a list of changes show that SQL no longer depends on the rules of 0.3.0.
    pub(crate) fn legacy_rules(&mut self, name: &str, text: &str) {
        if text.contains(legacy::MARKER) {
            self.long_clause(
                &format!("the SQL rules of version 0.3 for {name}"),
                String::new(),
                String::new(),
            );
        }
    }
}

impl fmt::Display for Definition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts = self.clauses.iter().map(|clause| clause.text.as_str());
        f.write_str(&texts.filter(|text| !text.is_empty()).collect::<Vec<_>>().join(" "))
    }
}
