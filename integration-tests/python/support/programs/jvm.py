"""Options for JVMs that spend most of their short lives loading classes."""

SHORT_RUN_OPTIONS = (
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    # The option above shrinks the code cache to 48 MiB.
    "-XX:ReservedCodeCacheSize=200M",
    # Each growth of the metaspace costs a full collection.
    "-XX:MetaspaceSize=400M",
    "-XX:+UnlockDiagnosticVMOptions",
    "-XX:-BytecodeVerificationRemote",
)
