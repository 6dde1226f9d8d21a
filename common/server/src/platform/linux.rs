//! Reads `/proc`.

use std::net::SocketAddr;

use super::ProcessUsage;
use crate::container::number_behind;

/// Linux reports CPU time to user space in hundredths of a second, regardless of the kernel's tick rate.
const TICKS_PER_SECOND: f64 = 100.0;

fn read(name: &str) -> String {
    std::fs::read_to_string(format!("/proc/{name}")).unwrap_or_default()
}

/// Finds a size that the kernel reports in KiB.
fn bytes_in(text: &str, name: &str) -> Option<u64> {
    Some(number_behind(text, name)?.saturating_mul(1024))
}

pub fn host_name() -> Option<String> {
    Some(read("sys/kernel/hostname").trim().to_owned()).filter(|name| !name.is_empty())
}

pub fn total_memory() -> Option<u64> {
    bytes_in(&read("meminfo"), "MemTotal:")
}

pub fn free_memory() -> Option<u64> {
    bytes_in(&read("meminfo"), "MemAvailable:")
}

/// The memory of this process, excluding mapped files.
pub(crate) fn private_memory() -> Option<u64> {
    bytes_in(&read("self/status"), "RssAnon:")
}

pub(crate) fn process_usage() -> ProcessUsage {
    let status = read("self/status");
    ProcessUsage {
        cpu_seconds: cpu_ticks(&read("self/stat")).map(|spent| spent as f64 / TICKS_PER_SECOND),
        resident_bytes: bytes_in(&status, "VmRSS:"),
        virtual_bytes: bytes_in(&status, "VmSize:"),
        threads: number_behind(&status, "Threads:"),
        open_files: std::fs::read_dir("/proc/self/fd").map(|files| files.count() as u64).ok(),
        max_open_files: max_open_files(&read("self/limits")),
    }
}

/// The account that has a socket open from one address of this machine to another.
pub(crate) fn socket_owner(from: SocketAddr, to: SocketAddr) -> Option<u32> {
    // Java reaches an IPv4 address through an IPv6 socket.
    let ends = |from: SocketAddr, to: SocketAddr| [from, to].map(|end| (end.ip().to_canonical(), end.port()));
    let mut sockets =
        [procfs::net::tcp, procfs::net::tcp6].into_iter().flat_map(|list| list().unwrap_or_default());
    // A closed socket has no inode, and is listed as one of root.
    sockets
        .find(|socket| {
            socket.inode != 0 && ends(socket.local_address, socket.remote_address) == ends(from, to)
        })
        .map(|socket| socket.uid)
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
}
