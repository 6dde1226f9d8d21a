//! The tour's SQL statements, written as a user would write them.

use stevedore_sql::quote;

pub(super) const CREATE_CONNECTION: &str = "CREATE CONNECTION road_tests STORAGE_TYPE = 'fs'";

/// The stage over the generated files; `folder` is absolute.
pub(super) fn create_stage(folder: &str) -> String {
    let url = quote::literal(&format!("fs://{folder}/"));
    format!(
        "CREATE STAGE drive_data URL = {url}\n    \
         CONNECTION = (CONNECTION_NAME = 'road_tests') FILE_FORMAT = (TYPE = PARQUET)"
    )
}

pub(super) const LIST: &str = "LIST @drive_data/frame-events/";

pub(super) const PREVIEW: &str = "SELECT * FROM @drive_data/frame-events/ LIMIT 2";

pub(super) const CREATE_EVENTS: &str = "\
CREATE TABLE frame_events (frame_id VARCHAR NOT NULL, session_id VARCHAR, frame_index INT,
    captured_at TIMESTAMP, event_type VARCHAR, risk_score DOUBLE)";

pub(super) const COPY_EVENTS: &str = "COPY INTO frame_events FROM @drive_data/frame-events/";

pub(super) const CREATE_PAYLOADS: &str = "CREATE TABLE frame_payloads (frame_id VARCHAR, payload VARIANT)";

pub(super) const COPY_PAYLOADS: &str =
    "COPY INTO frame_payloads FROM (SELECT frame_id, payload::VARIANT FROM @drive_data/payloads/)";

pub(super) const FAST_PEDESTRIANS: &str = "\
SELECT count(*) AS frames, max(risk_score) AS highest_risk
FROM frame_payloads JOIN frame_events USING (frame_id)
WHERE payload:detections[0].label::STRING = 'pedestrian' AND payload:vehicle.speed_kmh::DOUBLE > 100";

pub(super) const CREATE_STREAM: &str = "CREATE STREAM new_frames ON TABLE frame_events";

pub(super) const CREATE_PIPE: &str = "\
CREATE PIPE load_frames AUTO_INGEST = TRUE MAX_DELAY = 0 AS
    COPY INTO frame_events FROM @drive_data/frame-events/";

pub(super) const NEW_FRAMES: &str = "SELECT count(*) AS frames FROM new_frames";

pub(super) const CREATE_RISKY: &str = "CREATE TABLE risky_frames (frame_id VARCHAR, event_type VARCHAR)";

pub(super) const CREATE_TASK: &str = "\
CREATE TASK collect_risky_frames SCHEDULE = 1 MINUTE WHEN STREAM_STATUS('new_frames') AS
    INSERT INTO risky_frames
    SELECT frame_id, event_type FROM new_frames WHERE event_type IN ('near_miss', 'hard_brake')";

pub(super) const RESUME_TASK: &str = "ALTER TASK collect_risky_frames RESUME";

pub(super) const EXECUTE_TASK: &str = "EXECUTE TASK collect_risky_frames";

/// Counts finished runs, whatever their outcome.
pub(super) const ENDED_RUNS: &str =
    "SELECT count(*) FROM task_history('collect_risky_frames') WHERE completed_time IS NOT NULL";

pub(super) const RISKY: &str = "\
SELECT (SELECT count(*) FROM risky_frames) AS collected, (SELECT count(*) FROM new_frames) AS pending";

pub(super) const CREATE_VENDOR_EVENTS: &str = "CREATE TABLE vendor_events LIKE frame_events";

pub(super) const COPY_DELIVERY: &str = "\
COPY INTO vendor_events FROM @drive_data/delivery/ FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE)
    ON_ERROR = CONTINUE REJECTS = bad_events ON_CHANGE = REPLACE";

pub(super) const REJECTS: &str = "SELECT line, error_code, raw_record FROM bad_events";

pub(super) const VERIFY: &str = "VERIFY vendor_events FROM @drive_data/delivery/";
