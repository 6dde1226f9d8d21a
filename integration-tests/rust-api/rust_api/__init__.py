"""Records the public Rust API of a release, and checks that later versions still offer it."""
