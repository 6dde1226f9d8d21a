//! Coordinators and workers.

use maud::{Html, html};

use super::{PageResult, REFRESH_SECONDS};
use crate::html::format::{bytes, memory};
use crate::html::layout::{Page, Section};
use crate::html::widgets::{badge, card, number_cell, or_dash, table, warnings};
use crate::resources::cluster::{self, Coordinator, Worker};
use crate::user::User;

pub(super) async fn show(user: User) -> PageResult {
    let cluster = cluster::get(&user).await?;
    let content = html! {
        (warnings(&cluster.problems))
        (card("Coordinators", coordinator_table(&cluster.coordinators)))
        (card("Workers", worker_table(&cluster.workers)))
    };
    let status = badge(if cluster.problems.is_empty() { "healthy" } else { "degraded" });
    Ok(Page::of(Section::CLUSTER).status(status).refresh(REFRESH_SECONDS).render(&user, content))
}

fn coordinator_table(coordinators: &[Coordinator]) -> Html {
    let headings = ["Name", "Role", "Version", "#Applied log index", "#Free disk"];
    table(
        &headings,
        coordinators,
        "Coordinators are shown to users with the SUPER privilege.",
        |coordinator| {
            html! {
                td { (coordinator.name) small { (coordinator.address) } }
                td { (badge(if coordinator.reachable { &coordinator.role } else { "unreachable" })) }
                td { (coordinator.version) }
                (number_cell(coordinator.reachable.then_some(coordinator.applied_index)))
                td.number { (or_dash(coordinator.disk_free.map(bytes))) }
            }
        },
    )
}

fn worker_table(workers: &[Worker]) -> Html {
    let headings = [
        "Name",
        "State",
        "Warehouse",
        "Version",
        "#Cores",
        "#Slots in use",
        "Memory budget",
        "#Free memory",
        "#Free disk",
    ];
    table(&headings, workers, "No workers.", |worker| {
        html! {
            td { (worker.name) small { (worker.address) } }
            td { (badge(worker.state)) }
            td { (worker.warehouse) }
            td { (worker.version) }
            td.number { (worker.cores) }
            td.number { (worker.running_slices) " of " (worker.slots) }
            td {
                div.gauge {
                    progress max=(worker.memory_budget) value=(worker.memory_used) aria-label="Memory in use" {}
                    span { (memory(worker.memory_used)) " of " (memory(worker.memory_budget)) }
                }
            }
            @for free in [worker.memory_free.map(memory), worker.disk_free.map(bytes)] { td.number { (or_dash(free)) } }
        }
    })
}
