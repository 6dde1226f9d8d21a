//! Asks the C library.

#![expect(unsafe_code, reason = "macOS reports these values only through C functions")]

use std::ffi::CStr;
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::ptr::null_mut;

use listeners::{Protocol, SocketState};

use super::ProcessUsage;

/// Lets `call` fill in a value, and returns it if `call` reports success.
///
/// # Safety
/// Every bit pattern must be a valid `T`.
unsafe fn filled<T>(call: impl FnOnce(*mut T) -> bool) -> Option<T> {
    let mut value = MaybeUninit::<T>::zeroed();
    // SAFETY: all bytes are initialized, and the caller vouches for their validity.
    call(value.as_mut_ptr()).then(|| unsafe { value.assume_init() })
}

/// Reads a number of 32 or 64 bits. All Macs are little-endian.
fn sysctl(name: &CStr) -> Option<u64> {
    let mut size = size_of::<u64>();
    // SAFETY: the call writes at most `size` bytes of an integer.
    unsafe {
        filled::<u64>(|out| libc::sysctlbyname(name.as_ptr(), out.cast(), &mut size, null_mut(), 0) == 0)
    }
}

pub fn host_name() -> Option<String> {
    const SIZE: usize = 256;
    // SAFETY: the call writes at most `SIZE` bytes.
    let bytes = unsafe { filled::<[u8; SIZE]>(|out| libc::gethostname(out.cast(), SIZE) == 0) }?;
    let name = CStr::from_bytes_until_nul(&bytes).ok()?.to_str().ok()?;
    (!name.is_empty()).then(|| name.to_owned())
}

pub fn total_memory() -> Option<u64> {
    sysctl(c"hw.memsize")
}

pub fn free_memory() -> Option<u64> {
    let percent = sysctl(c"kern.memorystatus_level").filter(|percent| (1..=100).contains(percent))?;
    Some(total_memory()? / 100 * percent)
}

/// The memory of this process, excluding mapped files.
pub(crate) fn private_memory() -> Option<u64> {
    // SAFETY: the flavor selects this struct, which has only integers.
    let usage = unsafe {
        filled::<libc::rusage_info_v2>(|out| {
            libc::proc_pid_rusage(libc::getpid(), libc::RUSAGE_INFO_V2, out.cast()) == 0
        })
    };
    usage.map(|usage| usage.ri_phys_footprint)
}

/// The account that has a socket open from an address of this machine. Only root sees the sockets of other accounts.
pub(crate) fn socket_owner(from: SocketAddr, _to: SocketAddr) -> Option<u32> {
    const SIZE: libc::c_int = size_of::<libc::proc_bsdinfo>() as libc::c_int;
    let socket = listeners::get_all().ok()?.into_iter().find(|socket| {
        (socket.protocol, socket.state) == (Protocol::TCP, SocketState::Established)
            && socket.socket.port() == from.port()
            && socket.socket.ip().to_canonical() == from.ip().to_canonical()
    })?;
    let pid = socket.process.pid.try_into().ok()?;
    // SAFETY: the flavor selects this struct, which has only integers.
    let process = unsafe {
        filled::<libc::proc_bsdinfo>(|out| {
            libc::proc_pidinfo(pid, libc::PROC_PIDTBSDINFO, 0, out.cast(), SIZE) == SIZE
        })
    };
    process.map(|process| process.pbi_uid)
}

pub(crate) fn process_usage() -> ProcessUsage {
    const SIZE: libc::c_int = size_of::<libc::proc_taskinfo>() as libc::c_int;
    // SAFETY: each call gets the struct that it expects, and these have only integers.
    let (task, times, limit) = unsafe {
        (
            filled::<libc::proc_taskinfo>(|out| {
                libc::proc_pidinfo(libc::getpid(), libc::PROC_PIDTASKINFO, 0, out.cast(), SIZE) == SIZE
            }),
            filled::<libc::rusage>(|out| libc::getrusage(libc::RUSAGE_SELF, out) == 0),
            filled::<libc::rlimit>(|out| libc::getrlimit(libc::RLIMIT_NOFILE, out) == 0),
        )
    };
    let seconds = |time: libc::timeval| time.tv_sec as f64 + f64::from(time.tv_usec) / 1e6;
    ProcessUsage {
        cpu_seconds: times.map(|times| seconds(times.ru_utime) + seconds(times.ru_stime)),
        resident_bytes: task.map(|task| task.pti_resident_size),
        virtual_bytes: task.map(|task| task.pti_virtual_size),
        threads: task.and_then(|task| task.pti_threadnum.try_into().ok()),
        open_files: std::fs::read_dir("/dev/fd").map(|files| files.count() as u64).ok(),
        max_open_files: limit.map(|limit| limit.rlim_cur),
    }
}
