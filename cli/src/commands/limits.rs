//! Limits on the resources that one file may use on a worker.

use clap::Args;
use stevedore_files::read::ReadLimits;

use crate::config::WorkerFile;

#[derive(Debug, Args)]
pub(super) struct LimitArgs {
    /// Maximum size of a record in a text file [default: 64 MiB]
    #[arg(long, env = "STEVEDORE_MAX_RECORD_BYTES", value_name = "SIZE", value_parser = crate::size::parse::<usize>)]
    max_record_bytes: Option<usize>,
    /// Maximum decompressed size of a Parquet page or Avro block [default: 128 MiB]
    #[arg(long, env = "STEVEDORE_MAX_BLOCK_BYTES", value_name = "SIZE", value_parser = crate::size::parse::<usize>)]
    max_block_bytes: Option<usize>,
    /// Maximum decompressed size of a text file [default: 1 TiB]
    #[arg(long, env = "STEVEDORE_MAX_DECOMPRESSED_BYTES", value_name = "SIZE", value_parser = crate::size::parse::<u64>)]
    max_decompressed_bytes: Option<u64>,
    /// Maximum compression ratio of a text file, checked beyond 256 MiB of output [default: 1000]
    #[arg(long, env = "STEVEDORE_MAX_DECOMPRESSION_RATIO")]
    max_decompression_ratio: Option<u64>,
}

impl LimitArgs {
    /// Takes each limit from the flags, then the configuration file, then the defaults.
    pub(super) fn or(&self, file: &WorkerFile) -> ReadLimits {
        let known = ReadLimits::default();
        ReadLimits {
            max_record_bytes: self
                .max_record_bytes
                .or(file.max_record_bytes)
                .unwrap_or(known.max_record_bytes),
            max_block_bytes: self.max_block_bytes.or(file.max_block_bytes).unwrap_or(known.max_block_bytes),
            max_decompressed_bytes: self
                .max_decompressed_bytes
                .or(file.max_decompressed_bytes)
                .unwrap_or(known.max_decompressed_bytes),
            max_decompression_ratio: self
                .max_decompression_ratio
                .or(file.max_decompression_ratio)
                .unwrap_or(known.max_decompression_ratio),
        }
    }
}
