//! Refuses the values of options that selected older rules. A pipe or task from before the upgrade still runs with them.

use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{FileFormatRef, KeyedAction, Statement};
use stevedore_state::rules_upgrade::RulesUpgrade;
use stevedore_state::view::ReadView;
use stevedore_types::file_format::FileFormat;
use stevedore_types::options::table::refuse_removed;
use stevedore_types::{Error, Result};

pub(super) fn check(view: &dyn ReadView, handle: &StatementHandle, statement: &Statement) -> Result<()> {
    let options = match statement {
        Statement::CreateTable(create) => &create.options,
        Statement::CreateOrAlter { create, .. } => return check(view, handle, create),
        Statement::Keyed(keyed) => match &keyed.action {
            KeyedAction::Create(create) => &create.table.options,
            _ => return Ok(()),
        },
        Statement::AlterTableSetOptions { options, .. } => options,
        Statement::CreateFileFormat { format, .. } => return check_format(view, handle, format),
        Statement::CreateStage(create) => match &create.file_format {
            Some(FileFormatRef::Inline(format)) => return check_format(view, handle, format),
            _ => return Ok(()),
        },
        _ => return Ok(()),
    };
    if is_from_before_upgrade(view, handle)? {
        return Ok(());
    }
    options.iter().try_for_each(|(name, value)| refuse_removed(name, value))
}

pub(crate) fn check_format(view: &dyn ReadView, handle: &StatementHandle, format: &FileFormat) -> Result<()> {
    if !format.has_old_change_notations() || is_from_before_upgrade(view, handle)? {
        return Ok(());
    }
    Err(Error::invalid("CHANGE_VERSION = 1 is no longer supported, because all change files follow the same rules").hint(
        "remove it; a table from before 0.8.0 keeps its notations, and ON_WARNING = ABORT EXCEPT (unsafe_changes) in the COPY \
         accepts the settings of its producer",
    ))
}

fn is_from_before_upgrade(view: &dyn ReadView, handle: &StatementHandle) -> Result<bool> {
    let Some(defined_on_ms) = handle.defined_on_ms else { return Ok(false) };
    Ok(RulesUpgrade::read(view)?.follows(defined_on_ms))
}
