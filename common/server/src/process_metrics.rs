//! Process metrics, under the names that Prometheus client libraries use.

use std::fmt::Write as _;
use std::sync::OnceLock;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::platform;

/// The approximate start time of the process: the time of the first call.
pub fn started_at() -> SystemTime {
    static STARTED: OnceLock<SystemTime> = OnceLock::new();
    *STARTED.get_or_init(SystemTime::now)
}

/// The metrics in Prometheus' text format.
pub fn render() -> String {
    let usage = platform::process_usage();
    let started = started_at().duration_since(UNIX_EPOCH).ok();
    let float = |count: Option<u64>| count.map(|count| count as f64);
    let mut text = String::new();
    let mut add = |name: &str, kind: &str, help: &str, value: Option<f64>| {
        if let Some(value) = value {
            let _ = write!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n");
        }
    };
    add(
        "process_cpu_seconds_total",
        "counter",
        "Total CPU time used by the process, in seconds.",
        usage.cpu_seconds,
    );
    add(
        "process_resident_memory_bytes",
        "gauge",
        "Resident memory size in bytes.",
        float(usage.resident_bytes),
    );
    add("process_virtual_memory_bytes", "gauge", "Virtual memory size in bytes.", float(usage.virtual_bytes));
    add("process_threads", "gauge", "Threads.", float(usage.threads));
    add("process_open_fds", "gauge", "Open files and connections.", float(usage.open_files));
    add(
        "process_max_fds",
        "gauge",
        "Maximum number of open files and connections.",
        float(usage.max_open_files),
    );
    let started = started.map(|since| since.as_secs_f64());
    add(
        "process_start_time_seconds",
        "gauge",
        "Start time of the process, in seconds since the Unix epoch.",
        started,
    );
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_metrics_of_this_process_are_there() {
        let text = render();
        for name in ["process_cpu_seconds_total", "process_resident_memory_bytes", "process_open_fds"] {
            assert!(text.contains(&format!("\n{name} ")), "{text}");
        }
    }
}
