//! What every server process needs: TLS, an HTTP port, logs, traces, metrics, and the resource limits of its container.

pub mod container;
pub mod http_port;
mod metric_descriptions;
pub mod platform;
pub mod process_metrics;
pub mod remote;
pub mod telemetry;
pub mod timer;
pub mod tls;
