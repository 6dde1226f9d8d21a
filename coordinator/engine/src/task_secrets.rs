//! Keeps the signatures of URLs in a task's SQL encrypted.
//!
//! The stored SQL has placeholders, so it can be listed, compared and analyzed. Only a run opens the SQL as it was written.

use stevedore_parser::without_signatures;
use stevedore_state::sealing::{SecretLocation, task_owner};
use stevedore_state::tasks::{BODY, CONDITION, TaskDefinition};
use stevedore_types::Result;
use stevedore_types::secret::Secret;

use crate::core::Engine;

impl Engine {
    pub(crate) fn seal_task(&self, name: &str, mut definition: TaskDefinition) -> Result<TaskDefinition> {
        for (part, sql) in [(BODY, Some(&mut definition.body)), (CONDITION, definition.condition.as_mut())] {
            let Some(sql) = sql else { continue };
            let public = without_signatures(sql);
            if public != *sql {
                let place = SecretLocation::Task { name: name.to_owned(), part: part.to_owned() };
                let written = Secret::new(std::mem::replace(sql, public));
                definition.sealed.insert(part.to_owned(), self.stores.seal(&place.owner(), &written)?);
            }
        }
        Ok(definition)
    }

    /// The definition with the SQL as it was written.
    ///
    /// # Errors
    /// Permission denied, if this coordinator lacks the sealing key.
    pub fn open_task(&self, name: &str, mut definition: TaskDefinition) -> Result<TaskDefinition> {
        let written = self.stores.open_all(&task_owner(name), &definition.sealed)?;
        for (part, sql) in [(BODY, Some(&mut definition.body)), (CONDITION, definition.condition.as_mut())] {
            if let Some((sql, written)) = sql.zip(written.get(part)) {
                sql.clone_from(written.expose());
            }
        }
        Ok(definition)
    }
}
