//! Databend settings that tune how it executes, without changing results.
//!
//! Scripts set them, so they are accepted here and ignored, with a note to the user. Settings that change results or limit what
//! a statement may do are not included, because ignoring one would mislead the user.

/// The names, sorted.
const TUNING: &[&str] = &[
    "aggregate_spilling_bytes_threshold_per_proc",
    "aggregate_spilling_memory_ratio",
    "allow_query_exceeded_limit",
    "auto_compaction_imperfect_blocks_threshold",
    "auto_compaction_segments_limit",
    "bloom_runtime_filter_threshold",
    "compact_max_block_selection",
    "cost_factor_aggregate_per_row",
    "cost_factor_hash_table_per_row",
    "cost_factor_network_per_row",
    "create_query_flight_client_with_current_rt",
    "disable_join_reorder",
    "dynamic_sample_time_budget_ms",
    "enable_aggregating_index_scan",
    "enable_analyze_histogram",
    "enable_auto_analyze",
    "enable_auto_detect_datetime_format",
    "enable_auto_fix_missing_bloom_index",
    "enable_auto_materialize_cte",
    "enable_auto_vacuum",
    "enable_backpressure_spiller",
    "enable_block_stream_write",
    "enable_bloom_runtime_filter",
    "enable_bushy_join",
    "enable_cbo",
    "enable_compact_after_multi_table_insert",
    "enable_compact_after_write",
    "enable_cse_optimizer",
    "enable_dio",
    "enable_distributed_compact",
    "enable_distributed_copy_into",
    "enable_distributed_merge_into",
    "enable_distributed_pruning",
    "enable_distributed_recluster",
    "enable_distributed_replace_into",
    "enable_dphyp",
    "enable_experiment_aggregate",
    "enable_experiment_hash_index",
    "enable_experimental_new_join",
    "enable_experimental_procedure",
    "enable_experimental_virtual_column",
    "enable_fixed_rows_sort",
    "enable_hive_parquet_predict_pushdown",
    "enable_join_runtime_filter",
    "enable_last_snapshot_location_hint",
    "enable_loser_tree_merge_sort",
    "enable_materialized_cte",
    "enable_merge_into_row_fetch",
    "enable_mutation_block_id_repartition",
    "enable_new_copy_for_text_formats",
    "enable_optimizer_trace",
    "enable_parallel_multi_merge_sort",
    "enable_parallel_union_all",
    "enable_parquet_page_index",
    "enable_parquet_prewhere",
    "enable_parquet_rowgroup_pruning",
    "enable_planner_cache",
    "enable_prune_cache",
    "enable_prune_pipeline",
    "enable_query_result_cache",
    "enable_refresh_aggregating_index_after_write",
    "enable_refresh_virtual_column_after_write",
    "enable_replace_into_partitioning",
    "enable_result_set_spilling",
    "enable_runtime_filter",
    "enable_selector_executor",
    "enable_shuffle_sort",
    "enable_sort_spill_prefetch",
    "enable_sort_spill_stream_regroup",
    "enable_table_lock",
    "enable_table_snapshot_stats",
    "enforce_broadcast_join",
    "enforce_local",
    "enforce_shuffle_join",
    "external_server_request_batch_rows",
    "external_server_request_max_threads",
    "flight_connection_max_retry_times",
    "flight_connection_retry_interval",
    "force_aggregate_data_spill",
    "force_eager_aggregate",
    "force_join_data_spill",
    "force_sort_data_spill",
    "force_window_data_spill",
    "group_by_shuffle_mode",
    "group_by_two_level_threshold",
    "grouping_sets_channel_size",
    "grouping_sets_to_union",
    "hash_shuffle_bytes_threshold",
    "hash_shuffle_rows_threshold",
    "hive_parquet_chunk_size",
    "inlist_runtime_bloom_prune_threshold",
    "inlist_runtime_filter_threshold",
    "inlist_to_join_threshold",
    "input_read_buffer_size",
    "join_runtime_filter_selectivity_threshold",
    "join_spilling_buffer_threshold_per_proc_mb",
    "join_spilling_bytes_threshold_per_proc",
    "join_spilling_memory_ratio",
    "join_spilling_partition_bits",
    "join_spilling_threshold",
    "lazy_read_across_join_threshold",
    "lazy_read_threshold",
    "materialized_cte_spilling_memory_ratio",
    "max_aggregate_restore_worker",
    "max_aggregate_spill_level",
    "max_block_bytes",
    "max_block_size",
    "max_hash_join_spill_level",
    "max_inlist_to_or",
    "max_push_down_limit",
    "max_spill_io_requests",
    "max_storage_io_requests",
    "max_threads",
    "max_vacuum_temp_files_after_query",
    "max_vacuum_threads",
    "min_max_runtime_filter_threshold",
    "nested_loop_join_threshold",
    "optimizer_skip_list",
    "parquet_fast_read_bytes",
    "parquet_max_block_size",
    "parquet_rowgroup_hint_bytes",
    "persist_materialized_cte",
    "prefer_broadcast_join",
    "prewhere_selectivity_threshold",
    "query_flight_compression",
    "query_result_cache_max_bytes",
    "query_result_cache_min_execute_secs",
    "query_result_cache_ttl_secs",
    "query_tag",
    "recluster_block_size",
    "recluster_timeout_secs",
    "replace_into_bloom_pruning_max_column_number",
    "replace_into_shuffle_strategy",
    "sort_spilling_batch_bytes",
    "sort_spilling_bytes_threshold_per_proc",
    "sort_spilling_memory_ratio",
    "spill_writer_memory_pool_size_mb",
    "spilling_file_format",
    "storage_fetch_part_num",
    "storage_io_max_page_bytes_for_read",
    "storage_io_min_bytes_for_seek",
    "storage_read_buffer_size",
    "stream_consume_batch_size_hint",
    "trace_sample_rate",
    "use_legacy_query_executor",
    "use_parquet2",
    "window_num_partitions",
    "window_partition_sort_block_size",
    "window_partition_spilling_memory_ratio",
    "window_spill_unit_size_mb",
];

/// Whether a setting, in lower case, is one of these.
pub fn only_tunes(name: &str) -> bool {
    TUNING.binary_search(&name).is_ok()
}

/// The note for a user who sets any of these.
pub fn note<'a>(names: impl IntoIterator<Item = &'a String>) -> Option<String> {
    let names: Vec<&str> = names.into_iter().map(String::as_str).filter(|name| only_tunes(name)).collect();
    let (what, does) = match names.len() {
        0 => return None,
        1 => ("setting", "is specific to Databend and has"),
        _ => ("settings", "are specific to Databend and have"),
    };
    Some(format!("{what} {} {does} no effect here", names.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_are_in_order_and_none_is_a_setting_with_an_effect() {
        assert!(TUNING.is_sorted());
        assert!(TUNING.iter().all(|name| !crate::session::settings::is_known(name)));
        assert!(
            only_tunes("max_threads") && !only_tunes("max_result_rows") && !only_tunes("enable_anything")
        );
    }

    #[test]
    fn a_note_names_what_has_no_effect() {
        let names = ["timezone", "max_threads", "enable_dphyp"].map(str::to_owned);
        let expected = "settings max_threads, enable_dphyp are specific to Databend and have no effect here";
        assert_eq!(note(&names).as_deref(), Some(expected));
        assert_eq!(note(&names[..1]), None);
    }
}
