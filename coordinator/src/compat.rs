//! Paths of released versions that moved or were renamed, kept so that programs which name them still compile.

pub mod in_root {
    #[deprecated(since = "0.3.0", note = "use `security::audit`")]
    pub use crate::security::audit;
    #[deprecated(since = "0.3.0", note = "use `cluster::backup`")]
    pub mod backup {
        #[deprecated(since = "0.3.0", note = "use `UnsavedBackup`")]
        pub use crate::cluster::backup::UnsavedBackup as Made;
        pub use crate::cluster::backup::*;
    }
    #[deprecated(since = "0.3.0", note = "use `tables::committer`")]
    pub mod committer {
        #[deprecated(since = "0.3.0", note = "use `ExpiredFiles`")]
        pub use crate::tables::committer::ExpiredFiles as Leftovers;
        #[deprecated(since = "0.3.0", note = "use `RewrittenRows`")]
        pub use crate::tables::committer::RewrittenRows as Rows;
        pub use crate::tables::committer::*;
        #[deprecated(since = "0.3.0", note = "use `tables::committer::options`")]
        pub mod options {
            #[deprecated(since = "0.3.0", note = "use `MAX_SNAPSHOTS`")]
            pub use crate::tables::committer::options::MAX_SNAPSHOTS as MOST_SNAPSHOTS;
            pub use crate::tables::committer::options::*;
        }
    }
    #[deprecated(since = "0.3.0", note = "use `jobs::cron`")]
    pub mod cron {
        #[deprecated(since = "0.3.0", note = "use `jobs::cron::task_driver`")]
        pub use crate::jobs::cron::task_driver as driver;
        pub use crate::jobs::cron::*;
        #[deprecated(since = "0.3.0", note = "use `jobs::schedule`")]
        pub use crate::jobs::schedule;
    }
    #[deprecated(since = "0.3.0", note = "use `jobs::planner`")]
    pub mod planner {
        pub use crate::jobs::planner::*;
        #[deprecated(since = "0.3.0", note = "use `jobs::planner::level`")]
        pub mod level {
            #[deprecated(since = "0.3.0", note = "use `downgrade_to_level_0`")]
            pub use crate::jobs::planner::level::downgrade_to_level_0 as without_news;
            pub use crate::jobs::planner::level::*;
        }
        #[deprecated(since = "0.3.0", note = "use `jobs::planner::plan`")]
        pub mod plan {
            pub use crate::jobs::planner::plan::*;
            #[deprecated(since = "0.3.0", note = "use `tables::stores::LocationPlan`")]
            pub use crate::tables::stores::LocationPlan as PlacePlan;
            #[deprecated(since = "0.3.0", note = "use `tables::stores::SourcePlan`")]
            pub use crate::tables::stores::SourcePlan;
        }
        #[deprecated(since = "0.3.0", note = "use `jobs::planner::planning`")]
        pub mod planning {
            #[deprecated(since = "0.3.0", note = "use `cluster::workers::WorkerCapacity`")]
            pub use crate::cluster::workers::WorkerCapacity as Fleet;
            pub use crate::jobs::planner::planning::*;
            #[deprecated(since = "0.3.0", note = "use `jobs::planner::slice_commands::plan_slices`")]
            pub use crate::jobs::planner::slice_commands::plan_slices;
            #[deprecated(since = "0.3.0", note = "use `jobs::planner::splitting::can_split`")]
            pub use crate::jobs::planner::splitting::can_split;
        }
        #[deprecated(since = "0.3.0", note = "use `jobs::planner::relations`")]
        pub mod relations {
            #[deprecated(since = "0.3.0", note = "use `MAX_QUERY_FILES`")]
            pub use crate::jobs::planner::relations::MAX_QUERY_FILES as MOST_QUERY_FILES;
            pub use crate::jobs::planner::relations::*;
        }
        #[deprecated(since = "0.3.0", note = "use `jobs::planner::slices`")]
        pub mod slices {
            #[deprecated(since = "0.3.0", note = "use `config::MIN_SLICE_BYTES`")]
            pub use crate::config::MIN_SLICE_BYTES;
            pub use crate::jobs::planner::slices::*;
        }
        #[deprecated(since = "0.3.0", note = "use `jobs::planner::spec`")]
        pub mod spec {
            #[deprecated(since = "0.3.0", note = "use `jobs::planner::copy_questions::CopyQuestion`")]
            pub use crate::jobs::planner::copy_questions::CopyQuestion;
            #[deprecated(since = "0.3.0", note = "use `jobs::planner::copy_questions::copy_check`")]
            pub use crate::jobs::planner::copy_questions::copy_check;
            #[deprecated(since = "0.3.0", note = "use `jobs::planner::copy_questions::file_columns`")]
            pub use crate::jobs::planner::copy_questions::file_columns;
            #[deprecated(since = "0.3.0", note = "use `jobs::planner::relations::MAX_QUERY_FILES`")]
            pub use crate::jobs::planner::relations::MAX_QUERY_FILES as MOST_QUERY_FILES;
            #[deprecated(since = "0.3.0", note = "use `jobs::planner::relations::relation`")]
            pub use crate::jobs::planner::relations::relation;
            pub use crate::jobs::planner::spec::*;
        }
    }
    #[deprecated(since = "0.3.0", note = "use `cluster::replica`")]
    pub use crate::cluster::replica;
    #[deprecated(since = "0.3.0", note = "use `jobs::progress`")]
    pub use crate::jobs::progress;
    #[deprecated(since = "0.3.0", note = "use `cluster::restore`")]
    pub mod restore {
        #[deprecated(since = "0.3.0", note = "use `BackupSource`")]
        pub use crate::cluster::restore::BackupSource as Source;
        #[deprecated(since = "0.3.0", note = "use `Replayed`")]
        pub use crate::cluster::restore::Replayed as MadeUp;
        pub use crate::cluster::restore::*;
    }
    #[deprecated(since = "0.3.0", note = "use `engine::results`")]
    pub use crate::engine::results;
    #[deprecated(since = "0.3.0", note = "use `jobs::schedule`")]
    pub use crate::jobs::schedule;
    #[deprecated(since = "0.3.0", note = "use `jobs::scheduler`")]
    pub mod scheduler {
        pub use crate::jobs::scheduler::*;
        #[deprecated(since = "0.3.0", note = "use `jobs::scheduler::decide`")]
        pub mod decide {
            #[deprecated(since = "0.3.0", note = "use `cluster::workers::WorkerView`")]
            pub use crate::cluster::workers::WorkerView;
            pub use crate::jobs::scheduler::decide::*;
        }
        #[deprecated(since = "0.3.0", note = "use `jobs::scheduler::job_driver`")]
        pub use crate::jobs::scheduler::job_driver as driver;
        #[deprecated(since = "0.3.0", note = "use `jobs::scheduler::phases`")]
        pub mod phases {
            #[deprecated(since = "0.3.0", note = "use `context::Context`")]
            pub use crate::context::Context;
            pub use crate::jobs::scheduler::phases::*;
        }
        #[deprecated(since = "0.3.0", note = "use `cluster::workers`")]
        pub use crate::cluster::workers;
        #[deprecated(since = "0.3.0", note = "use `jobs::progress`")]
        pub use crate::jobs::progress;
    }
    #[deprecated(since = "0.3.0", note = "use `security::sign_in`")]
    pub use crate::security::sign_in;
    #[deprecated(since = "0.3.0", note = "use `tables::stores`")]
    pub mod stores {
        #[deprecated(since = "0.3.0", note = "use `HivePartitionRoot`")]
        pub use crate::tables::stores::HivePartitionRoot as FolderColumns;
        #[deprecated(since = "0.3.0", note = "use `LocationPlan`")]
        pub use crate::tables::stores::LocationPlan as PlacePlan;
        pub use crate::tables::stores::*;
    }
    #[deprecated(since = "0.3.0", note = "use `tables::table_queues`")]
    pub use crate::tables::table_queues;
    #[deprecated(since = "0.3.0", note = "use `tables::maintenance`")]
    pub mod upkeep {
        pub use crate::tables::maintenance::*;
        #[deprecated(since = "0.3.0", note = "use `tables::maintenance::compaction`")]
        pub mod compaction {
            #[deprecated(since = "0.3.0", note = "use `CompactionMode`")]
            pub use crate::tables::maintenance::compaction::CompactionMode as Zeal;
            pub use crate::tables::maintenance::compaction::*;
        }
    }
    #[deprecated(since = "0.3.0", note = "use `cluster::worker_directory`")]
    pub use crate::cluster::worker_directory;
    #[deprecated(since = "0.3.0", note = "use `cluster::workers`")]
    pub mod workers {
        #[deprecated(since = "0.3.0", note = "use `WorkerCapacity`")]
        pub use crate::cluster::workers::WorkerCapacity as Fleet;
        #[deprecated(since = "0.3.0", note = "use `WorkerHealth`")]
        pub use crate::cluster::workers::WorkerHealth as Condition;
        pub use crate::cluster::workers::*;
    }
}
