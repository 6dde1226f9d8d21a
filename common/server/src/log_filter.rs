//! Lets a log filter name a module by its public path, although its events carry the name of an internal crate.

/// Public paths, and the targets of their events.
const MOVED: &[(&str, &str)] = &[
    ("stevedore_coordinator::api", "stevedore_api"),
    ("stevedore_coordinator::cluster", "stevedore_cluster"),
    ("stevedore_coordinator::cluster::backup", "stevedore_admin::backup"),
    ("stevedore_coordinator::cluster::restore", "stevedore_admin::restore"),
    ("stevedore_coordinator::config", "stevedore_cluster::config"),
    ("stevedore_coordinator::context", "stevedore_tables::context"),
    ("stevedore_coordinator::engine", "stevedore_engine"),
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
    let mut directives: Vec<(&str, &str)> = filter
        .split(',')
        .map(str::trim)
        .map(|directive| directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len())))
        .filter(|(target, _)| target.starts_with("stevedore_"))
        .collect();
    // Of two directives for one target, the later wins. So specific paths follow general ones, and the user's own come last.
    directives.sort_by_key(|(target, _)| target.len());
    let mut all = Vec::new();
    for (target, rest) in directives {
        for (public, internal) in MOVED {
            // Targets match by prefix.
            if let Some(below) = target.strip_prefix(public).or(public.starts_with(target).then_some("")) {
                all.push(format!("{internal}{below}{rest}"));
            }
        }
    }
    all.push(filter.to_owned());
    all.join(",")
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
    fn other_filters_are_unchanged() {
        for filter in ["", "warn,stevedore=info", "stevedore_raft=debug,[job{id=1}]=trace"] {
            assert_eq!(with_moved_targets(filter), filter);
        }
    }
}
