//! Lets a log filter name a module by its public path, although its events carry the name of an internal crate.

use tracing::level_filters::LevelFilter;

/// Public paths, and the targets of their events.
const MOVED: &[(&str, &str)] = &[
    ("stevedore_coordinator::api", "stevedore_api"),
    ("stevedore_coordinator::cluster", "stevedore_cluster"),
    ("stevedore_coordinator::cluster::backup", "stevedore_admin::backup"),
    ("stevedore_coordinator::cluster::restore", "stevedore_admin::restore"),
    ("stevedore_coordinator::config", "stevedore_cluster::config"),
    ("stevedore_coordinator::context", "stevedore_tables::context"),
    ("stevedore_coordinator::engine", "stevedore_engine"),
    ("stevedore_coordinator::engine::statements::accounts", "stevedore_engine::accounts"),
    ("stevedore_coordinator::jobs", "stevedore_jobs"),
    ("stevedore_coordinator::pipes", "stevedore_pipes"),
    ("stevedore_coordinator::security", "stevedore_cluster::security"),
    ("stevedore_coordinator::security::sealing", "stevedore_admin::sealing"),
    ("stevedore_coordinator::tables", "stevedore_tables"),
    ("stevedore_coordinator::tables::maintenance", "stevedore_jobs::maintenance"),
    ("stevedore_coordinator::tables::warehouse_health", "stevedore_cluster::warehouse_health"),
    ("stevedore_worker::health", "stevedore_files::health"),
    ("stevedore_worker::infer", "stevedore_files::infer"),
    ("stevedore_worker::query", "stevedore_query"),
    ("stevedore_worker::query::error", "stevedore_compute::error"),
    ("stevedore_worker::query::execution", "stevedore_compute::execution"),
    ("stevedore_worker::query::functions", "stevedore_compute::functions"),
    ("stevedore_worker::read", "stevedore_files::read"),
    ("stevedore_worker::spare_memory", "stevedore_files::spare_memory"),
    ("stevedore_worker::spool", "stevedore_files::spool"),
    ("stevedore_worker::write", "stevedore_files::write"),
];

/// Adds directives for the internal targets that the directives of `filter` select by their public paths.
pub(crate) fn with_moved_targets(filter: &str) -> String {
    let mut directives: Vec<_> =
        filter.split(',').map(str::trim).filter(|text| !text.is_empty()).map(split_target).collect();
    // Of two directives for one target, the later wins. So specific paths follow general ones, and the user's own come last.
    directives.sort_by_key(|(target, _)| target.len());
    let mut moved = Vec::new();
    for (target, rest) in directives.iter().filter(|(target, _)| target.starts_with("stevedore_")) {
        for (public, internal) in MOVED {
            // Targets match by prefix.
            if let Some(below) = target.strip_prefix(public).or(public.starts_with(target).then_some("")) {
                moved.push((format!("{internal}{below}"), rest));
            }
        }
    }
    // A module that moved below another one keeps the level of its own public path.
    let mut all = Vec::new();
    for (public, internal) in MOVED {
        if moved.iter().any(|(target, _)| internal.starts_with(target)) {
            let own = directives
                .iter()
                .rfind(|(target, rest)| public.starts_with(target) && !rest.starts_with('['));
            all.push(format!("{internal}{}", own.map_or("=off", |(_, level)| level)));
        }
    }
    all.extend(moved.iter().map(|(target, rest)| format!("{target}{rest}")));
    all.push(filter.to_owned());
    all.join(",")
}

/// Splits a directive after its target. A level alone has the empty target, which matches everything.
fn split_target(directive: &str) -> (&str, String) {
    if directive.parse::<LevelFilter>().is_ok() {
        return ("", format!("={directive}"));
    }
    let (target, rest) = directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len()));
    (target, rest.to_owned())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    use super::*;

    fn logs_debug(filter: &str, target: &str) -> bool {
        with_moved_targets(filter).parse::<Targets>().unwrap().would_enable(target, &Level::DEBUG)
    }

    #[test]
    fn public_paths_select_internal_targets() {
        let planner = "info,stevedore_coordinator::jobs::planner=debug";
        assert!(logs_debug(planner, "stevedore_jobs::planner::copy"));
        assert!(!logs_debug(planner, "stevedore_jobs::scheduler"));
        assert!(logs_debug("stevedore_coordinator", "stevedore_admin::backup"));
        assert!(logs_debug("stevedore_coordinator::engine::statements", "stevedore_engine::accounts"));
        assert!(!logs_debug("stevedore_coordinator", "stevedore_raft"));
    }

    #[test]
    fn specific_directive_overrides_general_one() {
        for specific in ["stevedore_coordinator::api", "stevedore_api"] {
            let filter = format!("{specific}=warn,stevedore_coordinator=debug");
            assert!(!logs_debug(&filter, "stevedore_api::auth"));
            assert!(logs_debug(&filter, "stevedore_engine"));
        }
    }

    #[test]
    fn module_does_not_inherit_the_level_of_its_new_parent() {
        let sign_in = "stevedore_cluster::security::sign_in";
        assert!(!logs_debug("stevedore_coordinator::cluster=debug", sign_in));
        assert!(logs_debug("debug,stevedore_coordinator::cluster=off", sign_in));
        assert!(!logs_debug("debug,stevedore_coordinator::cluster=off", "stevedore_cluster::replica"));
        assert!(logs_debug(
            "warn,stevedore=debug,stevedore_coordinator::jobs=off",
            "stevedore_jobs::maintenance"
        ));
    }

    #[test]
    fn other_filters_are_unchanged() {
        for filter in ["", "warn,stevedore=info", "stevedore_raft=debug,[job{id=1}]=trace"] {
            assert_eq!(with_moved_targets(filter), filter);
        }
    }
}
