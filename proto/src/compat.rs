//! Types of released versions that Stevedore no longer uses, kept so that programs which name them still compile.

#![allow(deprecated, missing_docs)]

#[deprecated(since = "0.3.0", note = "the replicated log stores `stevedore_state::Envelope` as JSON")]
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct CommandEnvelope {
    #[prost(uint32, tag = "1")]
    pub format: u32,
    #[prost(string, tag = "2")]
    pub proposer: String,
    #[prost(uint64, tag = "3")]
    pub sequence: u64,
    #[prost(int64, tag = "4")]
    pub time_ms: i64,
    #[prost(bytes = "vec", tag = "5")]
    pub body: Vec<u8>,
}
