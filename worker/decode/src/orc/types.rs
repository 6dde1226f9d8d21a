//! Checks that a footer's types form a tree, before the library traverses them.
//!
//! The library recurses from each type into the types that it references. A reference to the type itself or an ancestor would
//! crash the process, and many references to the same type would take forever. So each type must be referenced exactly once,
//! come after its parent, and not be nested too deeply. Anything that cannot be parsed here is rejected, because the library
//! might parse it.

use super::message::{Value, field};

/// The maximum nesting of types.
const MAX_DEPTH: usize = 100;
/// Field numbers: the footer's types, and a type's kind and subtypes.
pub(super) const TYPES: u64 = 4;
pub(super) const KIND: u64 = 1;
const SUBTYPES: u64 = 2;
const STRUCT: u64 = 12;

pub(super) const UNREADABLE: &str = "a type cannot be read";
pub(super) const NO_RECORDS: &str = "its values are not structs, so they have no columns";

/// Checks the types of a footer.
///
/// # Errors
/// The reason why they are invalid.
pub(super) fn check(mut footer: &[u8]) -> Result<(), &'static str> {
    // The depth of each type referenced so far, or 0 if it has not been referenced.
    let mut depths: Vec<usize> = vec![1];
    let mut place = 0;
    while !footer.is_empty() {
        let outer = field(&mut footer).ok_or(UNREADABLE)?;
        if outer.number != TYPES {
            continue;
        }
        let depth = depths.get(place).copied().unwrap_or(0);
        let (mut ty, mut kind) = (outer.bytes(), 0);
        while !ty.is_empty() {
            let inner = field(&mut ty).ok_or(UNREADABLE)?;
            if inner.number == KIND {
                kind = inner.number_value();
            }
            if inner.number != SUBTYPES {
                continue;
            }
            let mut children = Vec::new();
            match inner.value {
                Value::Number(child) => children.push(child),
                // Some writers give leaf types an empty list of subtypes.
                Value::Bytes(mut packed) => {
                    while !packed.is_empty() {
                        children.push(stevedore_types::varint::read(&mut packed).ok_or(UNREADABLE)?);
                    }
                }
            }
            for child in children {
                let child = usize::try_from(child).unwrap_or(usize::MAX);
                if child <= place {
                    return Err("a type refers to itself or to an earlier type");
                }
                // Each type takes at least two bytes.
                if child > footer.len() + outer.bytes().len() + place {
                    return Err("a type refers to a type that does not exist");
                }
                if depths.len() <= child {
                    depths.resize(child + 1, 0);
                }
                if depths[child] != 0 {
                    return Err("a type is referenced twice");
                }
                depths[child] = depth + 1;
                if depth + 1 > MAX_DEPTH {
                    return Err("its types are nested too deeply");
                }
            }
        }
        if place == 0 && kind != STRUCT {
            return Err(NO_RECORDS);
        }
        place += 1;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a footer of structs that reference the types at these indexes.
    fn footer(types: &[&[u8]]) -> Vec<u8> {
        let mut footer = Vec::new();
        for children in types {
            let mut ty = vec![8, 12];
            if !children.is_empty() {
                ty.extend_from_slice(&[18, children.len() as u8]);
                ty.extend_from_slice(children);
            }
            footer.extend_from_slice(&[34, ty.len() as u8]);
            footer.extend_from_slice(&ty);
        }
        footer
    }

    #[test]
    fn types_are_a_tree() {
        assert_eq!(check(&footer(&[&[1, 3], &[2], &[], &[]])), Ok(()));
        assert_eq!(check(&footer(&[&[0]])), Err("a type refers to itself or to an earlier type"));
        assert_eq!(check(&footer(&[&[1], &[2], &[1]])), Err("a type refers to itself or to an earlier type"));
        assert_eq!(check(&footer(&[&[1, 2], &[3], &[3], &[]])), Err("a type is referenced twice"));
        assert_eq!(check(&footer(&[&[100]])), Err("a type refers to a type that does not exist"));
        // A protobuf group, which other parsers skip, followed by a self-referencing type.
        let grouped = [&[0x3b, 0x3c][..], &footer(&[&[0]])].concat();
        assert_eq!(check(&grouped), Err(UNREADABLE));
    }

    #[test]
    fn types_nest_so_deep_and_no_deeper() {
        let chain = |depth: u8| -> Vec<[u8; 1]> { (1..=depth).map(|n| [n]).collect() };
        for (depth, result) in [(98, Ok(())), (120, Err("its types are nested too deeply"))] {
            let chain = chain(depth);
            let mut types: Vec<&[u8]> = chain.iter().map(|children| &children[..]).collect();
            types.push(&[]);
            assert_eq!(check(&footer(&types)), result);
        }
    }

    #[test]
    fn a_type_may_say_that_it_contains_none() {
        // A struct with an integer field that has an empty list of subtypes.
        assert_eq!(check(&[34, 5, 8, 12, 18, 1, 1, 34, 4, 8, 4, 18, 0]), Ok(()));
        // A top-level integer.
        assert_eq!(check(&[34, 2, 8, 4]), Err(NO_RECORDS));
    }
}
