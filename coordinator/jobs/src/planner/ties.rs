//! Refuses options that would double a snapshot or load only part of it, if a keyed table WITH TIES follows the table.

use stevedore_state::keyed::KeyedDefinition;
use stevedore_state::view::ReadView;
use stevedore_state::{jobs, keyed};
use stevedore_types::file_identity::OnChange;
use stevedore_types::ids::JobId;
use stevedore_types::load_rules::LoadRules;
use stevedore_types::{Error, Result};

/// Without SEQUENCE BY, a snapshot is a single file, and `name_order` refuses to load it twice.
pub(super) fn check(view: &dyn ReadView, job: JobId, rules: &LoadRules) -> Result<()> {
    let Some(table) = jobs::job(view, job)?.and_then(|job| job.table) else { return Ok(()) };
    let followers = keyed::ranking_tables_of(view, table)?;
    let mut followers = followers.iter().map(|keyed| &keyed.definition);
    if rules.single_file_snapshots == Some(true) && !rules.is_strict() {
        return Err(Error::invalid("SINGLE_FILE_SNAPSHOTS needs a strict table")
            .hint("remove the option, or run ALTER TABLE … SET STRICT = TRUE"));
    }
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
    let Some(spec) = jobs::job_spec(view, job)? else { return Ok(()) };
    let options = jobs::load_options(view, job)?;
    if spec.force && !matches!(options.on_change, Some(OnChange::Replace | OnChange::Append)) {
        return Err(Error::invalid(
            "FORCE would load rows twice, and a keyed table WITH TIES keeps both copies",
        )
        .hint("add ON_CHANGE = REPLACE to reload the files in place, or ON_CHANGE = APPEND to keep both"));
    }
    let has_deliveries = options.marker_file.is_some() || options.manifest.is_some();
    if has_deliveries && spec.on_error.mode.takes_whole_files() && !rules.skips_deliveries {
        return Err(Error::invalid(
            "with ON_ERROR = SKIP_FILE, part of a delivery could replace a whole one in a keyed table WITH TIES",
        )
        .hint("set ON_ERROR = SKIP_DELIVERY"));
    }
    Ok(())
}
