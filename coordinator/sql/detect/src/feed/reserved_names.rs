//! Gives other names to the columns whose names Iceberg reserves, because Spark cannot read those. An alias keeps their fields.

use stevedore_types::schema::special_names::{is_reserved, replacement};
use stevedore_types::{Error, Result};

use super::Feed;

pub fn rename_reserved(name: &mut String) {
    if is_reserved(name) {
        *name = replacement(name);
    }
}

impl Feed {
    pub fn rename_reserved_columns(&mut self) -> Result<()> {
        let names = self.columns.iter().map(|column| column.name.clone());
        for old in names.filter(|name| is_reserved(name)).collect::<Vec<_>>() {
            let new = replacement(&old);
            if self.columns.iter().any(|column| column.has_name(&new)) {
                return Err(Error::invalid(format!(
                    "the files have a column '{new}', but the script needs that name"
                )));
            }
            let attributes = &mut self.attributes;
            let aliases = [std::slice::from_ref(&old), attributes.aliases.of_column(&old)].concat();
            attributes.aliases.set(&new, aliases);
            let markers = attributes.null_markers.of_column(&old).to_vec();
            attributes.null_markers.set(&new, markers);
            if attributes.provisional.remove(&old) {
                attributes.provisional.insert(new);
            }
        }
        let names = self.columns.iter_mut().map(|column| &mut column.name);
        names
            .chain(&mut self.required)
            .chain(&mut self.optional)
            .chain(&mut self.checked_key)
            .for_each(rename_reserved);
        Ok(())
    }
}
