//! Process metrics, under the names that Prometheus client libraries use.
//!
//! They are read from `/proc` on each scrape, and are absent on systems without it.

use std::fmt::Write as _;
use std::sync::OnceLock;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::container::number_behind;

/// Linux reports CPU time to user space in hundredths of a second, regardless of the kernel's tick rate.
const TICKS_PER_SECOND: f64 = 100.0;

/// The approximate start time of the process: the time of the first call.
pub fn started_at() -> SystemTime {
    static STARTED: OnceLock<SystemTime> = OnceLock::new();
    *STARTED.get_or_init(SystemTime::now)
}

/// The metrics in Prometheus' text format.
pub fn render() -> String {
    let read = |name: &str| std::fs::read_to_string(format!("/proc/self/{name}")).unwrap_or_default();
    let (stat, status, limits) = (read("stat"), read("status"), read("limits"));
    let open = std::fs::read_dir("/proc/self/fd").map(Iterator::count).ok();
    let started = started_at().duration_since(UNIX_EPOCH).ok();
    let kib = |name| number_behind(&status, name).map(|kib| (kib * 1024) as f64);
    let mut text = String::new();
    let mut add = |name: &str, kind: &str, help: &str, value: Option<f64>| {
        if let Some(value) = value {
            let _ = write!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n");
        }
    };
    let cpu = cpu_ticks(&stat).map(|spent| spent as f64 / TICKS_PER_SECOND);
    add("process_cpu_seconds_total", "counter", "Total CPU time used by the process, in seconds.", cpu);
    add("process_resident_memory_bytes", "gauge", "Resident memory size in bytes.", kib("VmRSS:"));
    add("process_virtual_memory_bytes", "gauge", "Virtual memory size in bytes.", kib("VmSize:"));
    add("process_threads", "gauge", "Threads.", number_behind(&status, "Threads:").map(|count| count as f64));
    add("process_open_fds", "gauge", "Open files and connections.", open.map(|count| count as f64));
    add(
        "process_max_fds",
        "gauge",
        "Maximum number of open files and connections.",
        max_open_files(&limits).map(|count| count as f64),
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

/// User and system time, from `/proc/self/stat`.
fn cpu_ticks(stat: &str) -> Option<u64> {
    // The program name may contain spaces and parentheses.
    let (_, behind_name) = stat.rsplit_once(')')?;
    let mut fields = behind_name.split_whitespace().skip(11);
    let mut next = || fields.next()?.parse::<u64>().ok();
    Some(next()? + next()?)
}

/// The effective limit on open files, from `/proc/self/limits`.
fn max_open_files(limits: &str) -> Option<u64> {
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_system_says_is_read() {
        let stat = "7 (a (b) c) S 1 7 7 0 -1 4194560 100 0 0 0 250 50 0 0 20 0 9 0 100 1 2";
        assert_eq!(cpu_ticks(stat), Some(300));
        assert_eq!(max_open_files("Max processes 5 6 x\nMax open files   1024   4096   files\n"), Some(1024));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_metrics_of_this_process_are_there() {
        let text = render();
        for name in ["process_cpu_seconds_total", "process_resident_memory_bytes", "process_open_fds"] {
            assert!(text.contains(&format!("\n{name} ")), "{text}");
        }
    }
}
