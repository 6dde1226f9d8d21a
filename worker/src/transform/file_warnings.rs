//! What holds for every file that a transform reads: directory keys without a column, and an unusual time zone.

use std::sync::Arc;

use stevedore_decode::binding::unmatched_keys_note;
use stevedore_query::scans::file_columns::FileColumn;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::sql_type::SqlType;

use super::{OutputSource, Transform, TransformRequest};

impl Transform {
    /// If the table evolves, the decoder judges the keys together with a file's fields. Otherwise an unmatched key only gets a
    /// note, because `source$file` has its value.
    #[must_use]
    pub(crate) fn with_directory_keys(mut self, request: &TransformRequest<'_>) -> Self {
        let read = self.read_keys();
        let keys: Vec<&str> = request.folders.names.iter().map(String::as_str).collect();
        let columns = request.table.columns.iter().map(|column| &column.name);
        let known: Vec<&str> = columns.chain(&read).map(String::as_str).collect();
        let spec = &mut self.spec;
        let unread = spec.contract.fields_besides(&known, &keys, request.case_sensitive);
        let unread: Vec<String> = unread.into_iter().map(|position| keys[position].to_owned()).collect();

        let decoder_reports_them = request.evolves && spec.of_table && !spec.rescues;
        // A SELECT that lists its fields leaves out the others on purpose.
        let loads_all_fields = request.sql.is_empty() || spec.of_table;
        if !unread.is_empty() && loads_all_fields && !decoder_reports_them {
            let note = unmatched_keys_note(&unread, spec);
            Arc::make_mut(&mut spec.selection).notes.push(note);
        }
        let selection = Arc::make_mut(&mut spec.selection);
        selection.read_keys = read;
        if request.evolves || spec.contract.rules.awaits_header {
            selection.unread_keys = unread;
        }
        self
    }

    fn read_keys(&self) -> Vec<String> {
        let mut keys: Vec<String> =
            self.path_fallbacks.iter().map(|fallback| fallback.folder.folder.clone()).collect();
        for column in &self.file_columns {
            if let FileColumn::Folder(column) = column {
                keys.push(column.folder.clone());
            }
        }
        keys
    }

    /// Warns if the load fills a timestamp column in another time zone than the table's other loads.
    #[must_use]
    pub(crate) fn with_timezone_warning(mut self) -> Self {
        let Some(usual) = &self.spec.contract.rules.usual_timezone else { return self };
        let mut loaded = self.outputs.iter().filter(|output| !matches!(output.source, OutputSource::Default));
        if !loaded.any(|output| has_timestamps(&output.column.ty)) {
            return self;
        }
        let text = format!(
            "times without an offset are read in {}, but the table's feed has them in {usual}; to read them alike, \
             load with SET timezone = '{usual}' (stevedore load --timezone {usual}); REVERT undoes a load",
            self.cast.timezone
        );
        Arc::make_mut(&mut self.spec.selection).notes.push(Note::new(Code::OTHER_TIMEZONE, text));
        self
    }
}

fn has_timestamps(ty: &SqlType) -> bool {
    match ty {
        SqlType::Timestamp | SqlType::TimestampTz => true,
        SqlType::Array(element) | SqlType::Map(_, element) => has_timestamps(element),
        SqlType::Tuple(fields) => fields.iter().any(|(_, ty)| has_timestamps(ty)),
        _ => false,
    }
}
