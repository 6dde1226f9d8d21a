//! Decompresses the later members of a zip archive on other threads, while the splitting thread reads the current one.
//!
//! Rows keep their order, so a member waits in memory for its turn. This never waits for memory, and leaves half of the budget for
//! reading. The splitting thread decompresses the members that do not fit.

use std::collections::VecDeque;
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use parking_lot::Mutex;
use stevedore_decode::decompress::{PackedMember, UnpackedMember, UnpackedMembers, ZipScout};
use stevedore_types::Result;
use stevedore_types::file_format::FileFormat;

use super::resources::{Reservation, WorkerResources};

/// One thread decompresses as fast as three decode and encode. Fewer threads would gain nothing for the extra copy.
const MIN_THREADS: usize = 4;
/// A smaller member is not worth a job.
const MIN_PACKED_BYTES: u64 = 16 << 10;
/// The lead grows gradually, so that the first rows do not wait for it.
const MAX_READS_PER_CHUNK: usize = 8;

/// A member that is being decompressed.
struct Started {
    member: PackedMember,
    content: mpsc::Receiver<Content>,
}

struct Content {
    bytes: Vec<u8>,
    _memory: Reservation,
}

impl AsRef<[u8]> for Content {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Passes on the chunks of a file. Blocks like them.
pub(super) struct ZipAhead<I> {
    chunks: I,
    scout: Option<ZipScout>,
    resources: WorkerResources,
    /// The chunks that were read, and not yet passed on.
    ahead: VecDeque<(Result<Bytes>, Option<Reservation>)>,
    passed_bytes: u64,
    read_bytes: u64,
    /// The members that wait for their last bytes, a thread or memory.
    found: VecDeque<PackedMember>,
    started: Arc<Mutex<VecDeque<Started>>>,
}

impl<I: Iterator<Item = Result<Bytes>>> ZipAhead<I> {
    /// Without a format, it only passes the chunks on. With one, they must start with the file's first byte.
    pub(super) fn new(chunks: I, format: Option<&FileFormat>, resources: &WorkerResources) -> Self {
        Self {
            chunks,
            scout: format.filter(|_| resources.cpu.threads() >= MIN_THREADS).map(ZipScout::new),
            resources: resources.clone(),
            ahead: VecDeque::new(),
            passed_bytes: 0,
            read_bytes: 0,
            found: VecDeque::new(),
            started: Arc::default(),
        }
    }

    /// For the parser that receives the chunks.
    pub(super) fn members(&self) -> UnpackedMembers {
        let started = Arc::clone(&self.started);
        Box::new(move |offset| {
            let mut started = started.lock();
            started.retain(|other| other.member.offset >= offset);
            let Started { member, content } = started.pop_front_if(|next| next.member.offset == offset)?;
            let content = Bytes::from_owner(content.recv().ok()?);
            Some(UnpackedMember { packed_bytes: member.packed_bytes, content })
        })
    }

    /// Returns whether more chunks may follow.
    fn read_chunk(&mut self, memory: Option<Reservation>) -> bool {
        let Some(chunk) = self.chunks.next() else { return false };
        let is_read = chunk.is_ok();
        match (&chunk, &mut self.scout) {
            (Ok(bytes), Some(scout)) => {
                self.read_bytes += bytes.len() as u64;
                let max_bytes = self.resources.memory.bytes() / 4;
                self.found.extend(scout.push(bytes).into_iter().filter(|member| {
                    member.packed_bytes >= MIN_PACKED_BYTES
                        && member.packed_bytes.max(member.unpacked_bytes) <= max_bytes
                }));
            }
            (Err(_), _) => self.scout = None,
            (Ok(_), None) => {}
        }
        self.ahead.push_back((chunk, memory));
        is_read
    }

    fn try_reserve(&self, bytes: u64) -> Option<Reservation> {
        let memory = &self.resources.memory;
        if memory.used() + bytes > memory.bytes() / 2 {
            return None;
        }
        memory.try_reserve(bytes)
    }

    fn has_idle_thread(&self) -> bool {
        self.started.lock().len() < self.resources.cpu.threads()
    }

    fn is_read(&self, member: &PackedMember) -> bool {
        member.offset + member.packed_bytes <= self.read_bytes
    }

    fn start_members(&mut self) {
        self.found.retain(|member| member.offset >= self.passed_bytes);
        while let Some(member) = self.found.front().copied()
            && self.is_read(&member)
            && self.has_idle_thread()
            && let Some(memory) = self.try_reserve(member.unpacked_bytes)
        {
            self.found.pop_front();
            let pieces = self.pieces_of(&member);
            let (reply, content) = mpsc::channel();
            self.started.lock().push_back(Started { member, content });
            self.resources.cpu.start_decoding(move || {
                // Without a reply, the parser decompresses the member, and reports what is wrong with it.
                let unpacked = std::panic::catch_unwind(|| member.unpack(&pieces));
                if let Ok(Some(bytes)) = unpacked {
                    let _ = reply.send(Content { bytes, _memory: memory });
                }
            });
        }
    }

    fn pieces_of(&self, member: &PackedMember) -> Vec<Bytes> {
        let mut pieces = Vec::new();
        let mut start = self.passed_bytes;
        for chunk in self.ahead.iter().filter_map(|(chunk, _)| chunk.as_ref().ok()) {
            let in_chunk = |offset: u64| offset.saturating_sub(start).min(chunk.len() as u64) as usize;
            let range = in_chunk(member.offset)..in_chunk(member.offset + member.packed_bytes);
            if !range.is_empty() {
                pieces.push(chunk.slice(range));
            }
            start += chunk.len() as u64;
        }
        pieces
    }

    /// Whether reading on could start another member.
    fn wants_chunk(&self) -> bool {
        let may_find_more = self.scout.as_ref().is_some_and(|scout| !scout.has_ended());
        may_find_more && self.found.front().is_none_or(|next| !self.is_read(next)) && self.has_idle_thread()
    }
}

impl<I: Iterator<Item = Result<Bytes>>> Iterator for ZipAhead<I> {
    type Item = Result<Bytes>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut has_more = !self.ahead.is_empty() || self.read_chunk(None);
        self.start_members();
        for _ in 0..MAX_READS_PER_CHUNK {
            if !has_more || !self.wants_chunk() {
                break;
            }
            let last = self.ahead.back().and_then(|(chunk, _)| chunk.as_ref().ok());
            let Some(memory) = self.try_reserve(last.map_or(0, Bytes::len) as u64) else { break };
            has_more = self.read_chunk(Some(memory));
            self.start_members();
        }
        let (chunk, _) = self.ahead.pop_front()?;
        self.passed_bytes += chunk.as_ref().map_or(0, Bytes::len) as u64;
        Some(chunk)
    }
}

#[cfg(test)]
mod tests;
