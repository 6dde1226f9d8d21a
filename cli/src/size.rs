//! Sizes in flags and configuration files: a number of bytes, or a number with a unit such as `2GB` or `512MiB`.

use bytesize::ByteSize;
use serde::{Deserialize, Deserializer, de};

use crate::instance::instance_memory;

/// The value parser of a flag.
pub(crate) fn parse<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    let size = text.parse::<ByteSize>().ok().and_then(narrow);
    size.ok_or_else(|| "expected a number of bytes, or a size such as 2GB or 512MiB".to_owned())
}

/// Like [`parse`]. A cache below 1 MiB is useless, so its unit was probably forgotten.
pub(crate) fn parse_cache_size(text: &str) -> Result<u64, String> {
    let bytes = parse(text)?;
    if bytes < bytesize::MIB {
        return Err("expected at least 1MiB; add a unit, as in 512MiB".to_owned());
    }
    Ok(bytes)
}

/// Like [`parse`], or `auto` for the budget that `stevedore local` derives from the machine or container.
pub(crate) fn parse_memory_budget(text: &str) -> Result<u64, String> {
    if text.eq_ignore_ascii_case("auto") {
        return Ok(instance_memory());
    }
    parse(text).map_err(|expected| expected + ", or auto")
}

pub(crate) fn deserialize_memory_budget<'de, D: Deserializer<'de>>(
    input: D,
) -> Result<Option<u64>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a number of bytes, or a size such as \"2GB\", or \"auto\"")]
    enum Budget {
        Bytes(u64),
        Text(String),
    }
    match Budget::deserialize(input)? {
        Budget::Bytes(bytes) => Ok(Some(bytes)),
        Budget::Text(text) => parse_memory_budget(&text).map(Some).map_err(de::Error::custom),
    }
}

/// The deserializer of an optional configuration key.
pub(crate) fn deserialize<'de, D: Deserializer<'de>, T: TryFrom<u64>>(
    input: D,
) -> Result<Option<T>, D::Error> {
    narrow(ByteSize::deserialize(input)?).map(Some).ok_or_else(|| de::Error::custom("the size is too large"))
}

fn narrow<T: TryFrom<u64>>(size: ByteSize) -> Option<T> {
    size.as_u64().try_into().ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::config::WorkerFile;

    #[test]
    fn flags_accept_bytes_and_units() {
        for (text, bytes) in
            [("268435457", 268_435_457), ("2GB", 2_000_000_000), ("512 MiB", 512 << 20), ("1.5gib", 3 << 29)]
        {
            assert_eq!(parse::<u64>(text), Ok(bytes), "{text}");
        }
        for text in ["", "GB", "-1", "2 apples"] {
            assert!(parse::<u64>(text).unwrap_err().contains("2GB"), "{text}");
        }
    }

    #[test]
    fn a_cache_size_without_its_unit_is_refused() {
        assert_eq!(parse_cache_size("1MiB"), Ok(1 << 20));
        assert!(parse_cache_size("512").unwrap_err().contains("add a unit"));
    }

    #[test]
    fn an_automatic_memory_budget_is_that_of_a_local_instance() {
        assert_eq!(parse_memory_budget("auto"), Ok(instance_memory()));
        let file: WorkerFile = toml::from_str("memory_budget = 'auto'").unwrap();
        assert_eq!(file.memory_budget, Some(instance_memory()));
        assert!(parse_memory_budget("all").unwrap_err().ends_with("or auto"));
    }

    #[test]
    fn configuration_keys_accept_integers_and_strings() {
        let file: WorkerFile = toml::from_str("memory_budget = '2GB'\nmax_record_bytes = 1000").unwrap();
        assert_eq!(
            (file.memory_budget, file.max_record_bytes, file.max_block_bytes),
            (Some(2_000_000_000), Some(1000), None)
        );
        assert!(toml::from_str::<WorkerFile>("memory_budget = -1").is_err());
    }
}
