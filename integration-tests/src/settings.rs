//! Sizes and seeds of tests, which environment variables can override.

/// The value of an environment variable, or `default` if it is not set.
pub fn number(variable: &str, default: u64) -> u64 {
    let parse =
        |text: String| text.parse().unwrap_or_else(|_| panic!("{variable} is not a number: '{text}'"));
    std::env::var(variable).map_or(default, parse)
}

/// Whether `STEVEDORE_TEST_FULL=1` asks for the larger sizes.
pub fn is_full() -> bool {
    number("STEVEDORE_TEST_FULL", 0) == 1
}

/// The seed of a test's random choices: `STEVEDORE_SEED`, or 1. It is printed, so a failure shows it.
pub fn seed() -> u64 {
    let seed = number("STEVEDORE_SEED", 1);
    println!("STEVEDORE_SEED={seed}");
    seed
}
