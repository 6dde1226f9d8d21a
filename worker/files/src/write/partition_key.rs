//! A partition as the key of a map.

use std::hash::{Hash, Hasher};

use iceberg::spec::{Literal, PrimitiveLiteral, Struct};

/// The values of a partition, compared as the Iceberg specification requires: all NaNs are one partition, but 0.0 and -0.0 are
/// two. Engines read an identity column from the partition value, so sharing a partition would change the sign of some values.
#[derive(Debug, Clone)]
pub(super) struct PartitionKey(pub(super) Struct);

impl PartitionKey {
    fn negative_zeros(&self) -> impl Iterator<Item = bool> {
        self.0.iter().map(|value| match value {
            Some(Literal::Primitive(PrimitiveLiteral::Float(x))) => x.0 == 0.0 && x.0.is_sign_negative(),
            Some(Literal::Primitive(PrimitiveLiteral::Double(x))) => x.0 == 0.0 && x.0.is_sign_negative(),
            _ => false,
        })
    }
}

impl PartialEq for PartitionKey {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0 && self.negative_zeros().eq(other.negative_zeros())
    }
}

impl Eq for PartitionKey {}

impl Hash for PartitionKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}
