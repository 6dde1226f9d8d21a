//! Parses Raft messages that arrive from the network.
//!
//! `protobuf` 2, which raft-rs requires, has an advisory for unbounded recursion on nested groups (RUSTSEC-2024-0437)
//! and no fixed release. Raft messages contain no groups, so a message that has one is rejected before `protobuf`
//! sees it.

use bytes::Bytes;
use protobuf::Message as _;
use raft::eraftpb::{EntryType, Message, MessageType};
use stevedore_types::{Error, Result};

/// The fields of a message type that hold messages, by field number. No type of `eraftpb` contains itself, so the check
/// recurses at most three levels.
struct Nested(&'static [(u64, Nested)]);

const FLAT: Nested = Nested(&[]);
/// `entries`, and `snapshot.metadata.conf_state`.
const MESSAGE: Nested = Nested(&[(7, FLAT), (9, Nested(&[(2, Nested(&[(1, FLAT)]))]))]);
const CONF_CHANGE_V2: Nested = Nested(&[(2, FLAT)]);

/// Parses messages and rejects those that are not addressed to this node.
pub(crate) fn decode(messages: &[Bytes], me: u64) -> Result<Vec<Message>> {
    messages
        .iter()
        .map(|bytes| {
            let message = parse(bytes)?;
            // A read request is forwarded with its origin, and returns there if that node has become the leader.
            let own = message.from == me && message.msg_type != MessageType::MsgReadIndex;
            if message.to != me || message.from == 0 || own {
                return Err(Error::invalid(format!(
                    "a raft message from node {} to node {} reached node {me}",
                    message.from, message.to
                )));
            }
            Ok(message)
        })
        .collect()
}

/// Parses one message.
pub(crate) fn parse(bytes: &Bytes) -> Result<Message> {
    check(bytes, &MESSAGE)?;
    let message = Message::parse_from_carllerche_bytes(bytes).map_err(unreadable)?;
    // The data of a membership change is a message too, which is parsed when it is proposed or applied.
    for entry in &message.entries {
        match entry.entry_type {
            EntryType::EntryNormal => {}
            EntryType::EntryConfChange => check(&entry.data, &FLAT)?,
            EntryType::EntryConfChangeV2 => check(&entry.data, &CONF_CHANGE_V2)?,
        }
    }
    Ok(message)
}

fn unreadable(reason: impl std::fmt::Display) -> Error {
    Error::invalid(format!("a raft message cannot be read: {reason}"))
}

/// Walks the fields of an encoded message and of the messages in it, without reading their values.
fn check(mut bytes: &[u8], nested: &Nested) -> Result<()> {
    while !bytes.is_empty() {
        // `protobuf` would truncate a longer tag, and so read another field than the one checked here.
        let tag = u32::try_from(varint(&mut bytes)?).map_err(|_| unreadable("a tag is too large"))?;
        let field = u64::from(tag >> 3);
        match tag & 7 {
            0 => _ = varint(&mut bytes)?,
            1 => _ = take(&mut bytes, 8)?,
            2 => {
                let length = varint(&mut bytes)?;
                let value = take(&mut bytes, length)?;
                if let Some((_, inner)) = nested.0.iter().find(|(number, _)| *number == field) {
                    check(value, inner)?;
                }
            }
            3 | 4 => return Err(unreadable(format_args!("field {field} is a group"))),
            5 => _ = take(&mut bytes, 4)?,
            other => return Err(unreadable(format_args!("field {field} has unknown wire type {other}"))),
        }
    }
    Ok(())
}

fn take<'a>(bytes: &mut &'a [u8], length: u64) -> Result<&'a [u8]> {
    let value = usize::try_from(length).ok().and_then(|length| bytes.split_off(..length));
    value.ok_or_else(|| unreadable("it is truncated"))
}

fn varint(bytes: &mut &[u8]) -> Result<u64> {
    stevedore_types::varint::read(bytes).ok_or_else(|| unreadable("a varint is truncated or too long"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;
    use protobuf::CodedOutputStream;
    use raft::eraftpb::{ConfChange, Entry};

    use super::*;

    /// The start and end tags of a group in field 20, which no Raft message has.
    const START: [u8; 2] = [0xA3, 1];
    const END: [u8; 2] = [0xA4, 1];

    fn groups(depth: usize) -> Vec<u8> {
        [START.repeat(depth), END.repeat(depth)].concat()
    }

    /// `value` inside the length-delimited fields of `path`, outermost first.
    fn inside(path: &[u32], value: Vec<u8>) -> Vec<u8> {
        path.iter().rev().fold(value, |value, field| {
            let mut bytes = Vec::new();
            let mut output = CodedOutputStream::vec(&mut bytes);
            output.write_bytes(*field, &value).unwrap();
            output.flush().unwrap();
            drop(output);
            bytes
        })
    }

    fn append(entry_type: EntryType, data: Vec<u8>) -> Message {
        let entry = Entry { entry_type, data: data.into(), index: u64::MAX, ..Entry::default() };
        let mut message = Message { from: 2, to: 1, priority: -1, ..Message::default() };
        message.entries.push(entry);
        message
    }

    fn encoded(message: &Message) -> Bytes {
        message.write_to_bytes().unwrap().into()
    }

    fn assert_group_is_rejected(bytes: Bytes) {
        let error = decode(&[bytes], 1).unwrap_err();
        assert_eq!(error.message(), "a raft message cannot be read: field 20 is a group");
    }

    #[test]
    fn groups_are_rejected_in_every_nested_message() {
        for depth in [1, 100_000] {
            for path in [&[][..], &[7], &[9], &[9, 2], &[9, 2, 1]] {
                assert_group_is_rejected(inside(path, groups(depth)).into());
            }
            assert_group_is_rejected(encoded(&append(EntryType::EntryConfChange, groups(depth))));
            for path in [&[][..], &[2]] {
                let change = inside(path, groups(depth));
                assert_group_is_rejected(encoded(&append(EntryType::EntryConfChangeV2, change)));
            }
        }
    }

    #[test]
    fn opaque_bytes_may_look_like_groups() {
        let change = ConfChange { node_id: 4, context: groups(3).into(), ..ConfChange::default() };
        let mut snapshot = append(EntryType::EntryNormal, groups(3));
        snapshot.context = groups(3).into();
        snapshot.mut_snapshot().data = groups(3).into();
        snapshot.mut_snapshot().mut_metadata().mut_conf_state().voters = vec![163, 164];
        for message in [snapshot, append(EntryType::EntryConfChange, change.write_to_bytes().unwrap())] {
            assert_eq!(decode(&[encoded(&message)], 1).unwrap(), [message]);
        }
    }

    #[test]
    fn a_tag_beyond_32_bits_cannot_hide_a_nested_message() {
        // Field 7 once the tag is truncated to 32 bits.
        let bytes = [&[0xBA, 0x80, 0x80, 0x80, 0x10, 4][..], &groups(1)].concat();
        let error = parse(&bytes.into()).unwrap_err();
        assert!(error.message().ends_with("a tag is too large"), "{error}");
    }

    proptest! {
        #[test]
        fn a_damaged_message_is_rejected_or_parsed_as_protobuf_parses_it(
            changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        ) {
            let mut bytes = encoded(&append(EntryType::EntryNormal, b"a command".to_vec())).to_vec();
            for (position, value) in changes {
                *position.get_mut(&mut bytes) = value;
            }
            match parse(&bytes.clone().into()) {
                Ok(message) => prop_assert_eq!(message, Message::parse_from_bytes(&bytes).unwrap()),
                Err(error) => prop_assert_eq!(error.kind(), unreadable("").kind()),
            }
        }
    }
}
