//! Coordinators and workers, and what is wrong with them.

use schemars::JsonSchema;
use serde::Serialize;
use stevedore_problems::process_problems;
use stevedore_proto::v1;
use stevedore_types::Result;

use crate::user::User;

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Cluster {
    /// What needs attention. Empty if the cluster is healthy.
    pub(crate) problems: Vec<String>,
    /// Empty without the SUPER privilege.
    pub(crate) coordinators: Vec<Coordinator>,
    /// The workers of the warehouses that the user may see.
    pub(crate) workers: Vec<Worker>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Coordinator {
    pub(crate) name: String,
    /// `leader`, `voter`, `learner` or `joining`.
    pub(crate) role: String,
    pub(crate) reachable: bool,
    pub(crate) address: String,
    pub(crate) version: String,
    pub(crate) applied_index: u64,
    pub(crate) disk_free: Option<u64>,
}

/// Sizes are in bytes.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Worker {
    pub(crate) name: String,
    /// `idle`, `running`, `stopping` or `disconnected`.
    pub(crate) state: &'static str,
    pub(crate) warehouse: String,
    pub(crate) address: String,
    pub(crate) version: String,
    pub(crate) cores: u32,
    pub(crate) slots: u32,
    pub(crate) running_slices: u32,
    pub(crate) memory_budget: u64,
    pub(crate) memory_used: u64,
    /// Of the machine or container.
    pub(crate) memory_free: Option<u64>,
    pub(crate) disk_free: Option<u64>,
}

pub(crate) async fn get(user: &User) -> Result<Cluster> {
    let status = user.backend.cluster_status(&user.call).await?;
    let mut problems = Vec::new();
    if status.leader_id == 0 {
        problems.push("The cluster has no leader.".to_owned());
    } else if status.workers.is_empty() {
        problems.push("No worker is available, so loads and queries wait.".to_owned());
    }
    for problem in process_problems(&status.coordinators, &status.workers)? {
        problems.push(problem.cause);
    }
    // The list of problems reports only a warehouse that has lost all of its workers.
    for worker in status.workers.iter().filter(|worker| !worker.connected) {
        problems.push(format!("Worker {} is disconnected.", worker.worker_id));
    }
    let coordinators = status.coordinators.into_iter().map(coordinator).collect();
    let workers = status.workers.into_iter().map(worker).collect();
    Ok(Cluster { problems, coordinators, workers })
}

fn coordinator(status: v1::CoordinatorStatus) -> Coordinator {
    Coordinator {
        name: if status.name.is_empty() { status.node_id.to_string() } else { status.name },
        role: status.role,
        reachable: status.reachable,
        address: status.client_address,
        version: status.version,
        applied_index: status.applied_index,
        disk_free: status.disk_free,
    }
}

fn worker(status: v1::WorkerStatus) -> Worker {
    Worker {
        name: status.worker_id,
        state: match (status.connected, status.stopping, status.running) {
            (false, ..) => "disconnected",
            (_, true, _) => "stopping",
            (.., 0) => "idle",
            _ => "running",
        },
        warehouse: if status.group.is_empty() { "default".to_owned() } else { status.group },
        address: status.flight_address,
        version: status.version,
        cores: status.cores,
        slots: status.slots,
        running_slices: status.running,
        memory_budget: status.memory_budget,
        memory_used: status.memory_used,
        memory_free: status.memory_free,
        disk_free: status.disk_free,
    }
}
