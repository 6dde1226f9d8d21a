//! Warns of `name=value` directories inside an archive. They supply no columns, because a load is planned before it is unpacked.

use std::sync::Arc;

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::location::hive_partitions::folder_values;

use crate::blocks::TextBlock;
use crate::errors::some_names;
use crate::findings::Findings;
use crate::spec::DecodeSpec;

#[derive(Debug)]
pub(super) struct MemberDirectories {
    names: Vec<String>,
    findings: Arc<Findings>,
}

impl MemberDirectories {
    pub(super) fn new(path: &str, spec: &DecodeSpec) -> Option<Self> {
        let findings = spec.findings.clone()?;
        Some(Self { findings, names: folder_values(path).into_iter().map(|folder| folder.name).collect() })
    }

    /// Reports the names that are not also fields, judging by the member's first block.
    pub(super) fn report(mut self, block: &TextBlock) {
        self.names.retain(|name| match &block.header {
            Some(header) => !header.fields().iter().any(|field| field.eq_ignore_ascii_case(name)),
            None => memchr::memmem::find(&block.bytes, format!("\"{name}\":").as_bytes()).is_none(),
        });
        if !self.names.is_empty() {
            let names = some_names(self.names.iter().map(String::as_str));
            let text = format!("directories inside an archive supply no columns; unpack it to load: {names}");
            self.findings.add_note(Note::new(Code::PARENT_ATTRIBUTES, text));
        }
    }
}
