//! Refuses options that would double a snapshot or load only part of it, if a keyed table WITH TIES follows the table.

use stevedore_state::keyed::{self, KeyedDefinition};
use stevedore_types::file_identity::OnChange;
use stevedore_types::{Error, Result, remedy};

use super::Load;

/// Without SEQUENCE BY, a snapshot is a single file, and `name_order` refuses to load it twice.
pub(super) fn check(load: &Load) -> Result<()> {
    let rules = &load.rules;
    let followers = keyed::ranking_tables_of(&*load.replica.local(), load.table.id)?;
    let mut followers = followers.iter().map(|keyed| &keyed.definition);
    // The keyed table is absent while it is rebuilt, but another kind shows that the option is misplaced.
    let shows_snapshots = |keyed: &KeyedDefinition| keyed.with_ties && keyed.key.is_empty();
    if rules.single_file_snapshots == Some(true)
        && followers.len() > 0
        && !followers.clone().any(shows_snapshots)
    {
        return Err(Error::invalid("SINGLE_FILE_SNAPSHOTS needs a keyed table WITH TIES and without ON")
            .hint("remove the option"));
    }
    if !followers.any(|keyed| keyed.with_ties && !keyed.sequence.is_empty()) {
        return Ok(());
    }
    if load.rule.force && !matches!(load.options.on_change, Some(OnChange::Replace | OnChange::Append)) {
        return Err(Error::invalid(
            "FORCE would load rows twice, and a keyed table WITH TIES keeps both copies",
        )
        .suggest(remedy!(
            "add `ON_CHANGE = REPLACE` to reload the files in place, or `ON_CHANGE = APPEND` to keep both"
        )));
    }
    if load.has_deliveries() && load.error_mode.takes_whole_files() && !rules.skips_deliveries {
        return Err(Error::invalid(
            "with ON_ERROR = SKIP_FILE, part of a delivery could replace a whole one in a keyed table WITH TIES",
        )
        .hint("set ON_ERROR = SKIP_DELIVERY"));
    }
    Ok(())
}
