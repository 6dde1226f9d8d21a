//! The released paths of modules that are now in other crates.

// Paths that moved or were renamed.
// Each module `in_…` is re-exported by the module that it is named after.

pub mod in_root {
    #[deprecated(since = "0.3.0", note = "use `stevedore_iceberg::data_file_json`")]
    pub use stevedore_iceberg::data_file_json;
    #[deprecated(since = "0.3.0", note = "use `stevedore_server::container`")]
    pub use stevedore_server::container;
    #[deprecated(since = "0.3.0", note = "use `stevedore_server::http_port`")]
    pub use stevedore_server::http_port;
    #[deprecated(since = "0.3.0", note = "use `stevedore_storage::buffers`")]
    pub use stevedore_storage::buffers;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::Error`")]
    pub use stevedore_types::Error;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::ErrorKind`")]
    pub use stevedore_types::ErrorKind;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::Result`")]
    pub use stevedore_types::Result;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::clock`")]
    pub use stevedore_types::clock;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::error`")]
    pub use stevedore_types::error;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::feature_level`")]
    pub use stevedore_types::feature_level;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::file_format`")]
    pub use stevedore_types::file_format;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::file_identity`")]
    pub use stevedore_types::file_identity;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::ids`")]
    pub use stevedore_types::ids;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::location`")]
    pub mod location {
        pub use stevedore_types::location::*;
        #[deprecated(since = "0.2.0", note = "use `StorageType`")]
        pub use stevedore_types::storage_type::StorageType as Scheme;
        #[deprecated(since = "0.3.0", note = "use `stevedore_types::location::hive_partitions`")]
        pub mod folders {
            #[deprecated(since = "0.3.0", note = "use `HivePartitionType`")]
            pub use stevedore_types::location::hive_partitions::HivePartitionType as FolderType;
            #[deprecated(since = "0.3.0", note = "use `HivePartitionValue`")]
            pub use stevedore_types::location::hive_partitions::HivePartitionValue as FolderValue;
            pub use stevedore_types::location::hive_partitions::*;
        }
    }
    #[deprecated(since = "0.3.0", note = "use `stevedore_iceberg::manifest`")]
    pub use stevedore_iceberg::manifest;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::merged_type`")]
    pub mod merged_type {
        #[deprecated(since = "0.3.0", note = "use `MAX_DIGITS`")]
        pub use stevedore_types::merged_type::MAX_DIGITS as MOST_DIGITS;
        pub use stevedore_types::merged_type::*;
    }
    #[deprecated(since = "0.3.0", note = "use `stevedore_iceberg::metadata_cache`")]
    pub use stevedore_iceberg::metadata_cache;
    #[deprecated(since = "0.3.0", note = "use `stevedore_iceberg::name_mapping`")]
    pub use stevedore_iceberg::name_mapping;
    #[deprecated(since = "0.3.0", note = "use `stevedore_server::process_metrics`")]
    pub use stevedore_server::process_metrics;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::privilege`")]
    pub use stevedore_types::privilege;
    #[deprecated(since = "0.3.0", note = "use `stevedore_iceberg::row_lineage`")]
    pub mod row_lineage {
        #[deprecated(since = "0.3.0", note = "use `LineageGap`")]
        pub use stevedore_iceberg::row_lineage::LineageGap as Unexplained;
        pub use stevedore_iceberg::row_lineage::*;
        #[deprecated(since = "0.3.0", note = "use `stevedore_types::schema::CHANGE_COLUMNS`")]
        pub use stevedore_types::schema::CHANGE_COLUMNS;
    }
    #[deprecated(since = "0.3.0", note = "use `stevedore_iceberg::table_file`")]
    pub use stevedore_iceberg::table_file;
    #[deprecated(since = "0.3.0", note = "use `stevedore_iceberg::table_metadata`")]
    pub use stevedore_iceberg::table_metadata;
    #[deprecated(since = "0.3.0", note = "use `stevedore_server::telemetry`")]
    pub use stevedore_server::telemetry;
    #[deprecated(since = "0.3.0", note = "use `stevedore_server::tls`")]
    pub use stevedore_server::tls;
    #[deprecated(since = "0.3.0", note = "use `stevedore_storage`")]
    pub use stevedore_storage as storage;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::schema`")]
    pub use stevedore_types::schema;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::sealed_file`")]
    pub use stevedore_types::sealed_file;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::secret`")]
    pub use stevedore_types::secret;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::sql_type`")]
    pub use stevedore_types::sql_type as types;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::storage_type`")]
    pub use stevedore_types::storage_type;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::unloaded_file`")]
    pub use stevedore_types::unloaded_file;
    #[deprecated(since = "0.3.0", note = "use `stevedore_types::worker_group`")]
    pub use stevedore_types::worker_group;
}
