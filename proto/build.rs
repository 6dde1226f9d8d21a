//! Compiles the `.proto` files without `protoc` (protox) and writes the descriptor set for reflection.

use std::error::Error;
use std::path::PathBuf;

use prost::Message;

const FILES: [&str; 8] = ["common", "job", "worker", "lane", "raft", "admin", "stage", "ledger"];
/// Not part of the public API, and so not offered by reflection.
const INTERNAL_FILES: [&str; 2] =
    ["stevedore/internal/connection_lease.proto", "stevedore/internal/query_facts.proto"];

fn main() -> Result<(), Box<dyn Error>> {
    let paths: Vec<String> = FILES.iter().map(|name| format!("stevedore/v1/{name}.proto")).collect();
    for path in &paths {
        println!("cargo:rerun-if-changed={path}");
    }
    let descriptors = protox::compile(&paths, ["."])?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?).join("stevedore.bin");
    std::fs::write(out, descriptors.encode_to_vec())?;
    // Bulk data is shared instead of copied.
    tonic_prost_build::configure()
        .bytes(".stevedore.v1.EncodedBytes")
        .bytes(".stevedore.v1.ArrowRows")
        // Released with these traits, which prost does not derive once a message contains a list of messages.
        .message_attribute(".stevedore.v1.FileReport", "#[derive(Eq, Hash)]")
        .message_attribute(".stevedore.v1.SliceFailed", "#[derive(Eq, Hash)]")
        .compile_fds(descriptors)?;
    for path in INTERNAL_FILES {
        println!("cargo:rerun-if-changed={path}");
    }
    tonic_prost_build::configure().compile_fds(protox::compile(INTERNAL_FILES, ["."])?)?;
    Ok(())
}
