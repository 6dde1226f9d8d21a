//! Feature levels let members of different versions run together during an upgrade.
//!
//! A level covers everything that one release adds to the messages between members and to the replicated state. Each member
//! reports the highest level that it supports. The state has a level that every coordinator supports, and features above it are
//! not used yet. Members older than the previous release are refused, and older data is migrated before anything is served.

/// The highest level that this version supports.
pub const KNOWN_LEVEL: u32 = 7;

/// The highest level that a release has shipped. Its commands, their effects and its recorded log never change.
pub const RELEASED_LEVEL: u32 = 6;

/// The first version that supports each level, starting at level 1.
const FIRST_VERSIONS: [&str; KNOWN_LEVEL as usize] =
    ["0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0"];

/// The first version of Stevedore that supports a level.
pub fn first_version(level: u32) -> &'static str {
    let place = level.checked_sub(1).and_then(|place| usize::try_from(place).ok());
    place.and_then(|place| FIRST_VERSIONS.get(place)).copied().unwrap_or("0.1.0")
}
