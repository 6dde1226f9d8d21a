//! The gRPC contracts, generated at build time from `stevedore/v1/*.proto` without `protoc`.
//! Only generated code lives here; conversions sit with the domain types they convert.

/// Package `stevedore.v1`.
#[allow(missing_docs, clippy::all, clippy::unwrap_used, clippy::expect_used)]
pub mod v1 {
    tonic::include_proto!("stevedore.v1");
}

/// Package `stevedore.internal`, which only the processes of a cluster use.
#[allow(missing_docs, clippy::all, clippy::unwrap_used, clippy::expect_used)]
pub mod internal {
    tonic::include_proto!("stevedore.internal");

    impl QueryFacts {
        /// The type of the Flight action that asks a worker for them.
        pub const ACTION: &str = "query_facts";
    }
}

/// The encoded descriptor set, for gRPC reflection.
pub const DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/stevedore.bin"));

/// The largest message within a cluster. A client's largest one fits into it with what is sent beside it.
pub const MAX_MESSAGE_BYTES: usize = 176 << 20;
