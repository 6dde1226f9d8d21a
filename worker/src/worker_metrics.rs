//! Worker metrics that must be sampled because no operation updates them: the connection to a coordinator, running work, and
//! memory and disk state.

use std::sync::Arc;
use std::time::Duration;

use metrics::{counter, gauge, histogram};
use stevedore_proto::v1::Register;
use stevedore_types::feature_level::KNOWN_LEVEL;

use crate::session::SessionStatus;
use crate::slice::SliceExecutor;

const EVERY: Duration = Duration::from_secs(1);

/// Updates the metrics until the future is dropped.
pub(crate) async fn keep(register: Register, standing: Arc<SessionStatus>, executor: Arc<dyn SliceExecutor>) {
    counter!("stevedore_worker_lost_sessions_total").increment(0);
    for phase in ["reading", "decoding", "writing"] {
        let _ = histogram!("stevedore_load_phase_seconds", "phase" => phase);
    }
    loop {
        let level = KNOWN_LEVEL.to_string();
        gauge!("stevedore_build_info", "version" => register.version.clone(), "feature_level" => level)
            .set(1.0);
        gauge!("stevedore_worker_connected").set(f64::from(u8::from(standing.is_connected())));
        gauge!("stevedore_worker_slots").set(f64::from(register.slots));
        gauge!("stevedore_worker_running_slices").set(standing.running_slices() as f64);
        gauge!("stevedore_worker_memory_budget_bytes").set(register.memory_budget as f64);
        gauge!("stevedore_worker_memory_used_bytes").set(executor.memory_used() as f64);
        let condition = executor.condition();
        if let Some(free) = condition.disk_free {
            gauge!("stevedore_worker_disk_free_bytes").set(free as f64);
        }
        gauge!("stevedore_worker_trouble").set(f64::from(u8::from(condition.trouble.is_some())));
        tokio::time::sleep(EVERY).await;
    }
}
