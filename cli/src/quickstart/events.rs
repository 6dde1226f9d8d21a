//! Deterministic synthetic test drives and the events in each frame.

use chrono::{DateTime, SubsecRound, TimeDelta};

pub(super) const FRAMES_PER_SESSION: u64 = 1_000;
/// Microseconds between two frames.
const FRAME_MICROS: i64 = 100_000;
/// 2024-08-16 06:00:00 UTC.
const FIRST_START: i64 = 1_723_788_000_000_000;
/// Microseconds between the starts of two sessions.
const SESSION_EVERY: i64 = 17 * 60 * 1_000_000;

const ROUTES: [&str; 5] = ["Harbour Loop", "Old Town", "Ring Road North", "Airport Express", "Hill Climb"];
const WEATHERS: [&str; 4] = ["clear", "rain", "fog", "snow"];
const LABELS: [&str; 5] = ["car", "truck", "cyclist", "pedestrian", "traffic_light"];

/// SplitMix64, a small random number generator whose only state is its seed.
#[derive(Debug, Clone)]
pub(super) struct Numbers(u64);

impl Numbers {
    pub(super) fn new(stream: u64, index: u64) -> Self {
        Self(stream.wrapping_mul(0xA24B_AED4_963E_E407) ^ index.wrapping_mul(0x9FB2_1C65_1E98_DF25))
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    /// A number below `n`.
    fn below(&mut self, n: u64) -> u64 {
        self.next() % n.max(1)
    }

    fn one_of<'a>(&mut self, options: &[&'a str]) -> &'a str {
        let index = self.below(options.len() as u64) as usize;
        options.get(index).copied().unwrap_or_default()
    }
}

/// A drive.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Session {
    pub(super) session_id: String,
    pub(super) vehicle_id: String,
    pub(super) route_name: &'static str,
    pub(super) start_micros: i64,
    pub(super) end_micros: i64,
    pub(super) weather: &'static str,
    /// Metres.
    pub(super) distance: u64,
}

pub(super) fn session(index: u64) -> Session {
    let mut numbers = Numbers::new(1, index);
    let start_micros = FIRST_START + index as i64 * SESSION_EVERY;
    Session {
        session_id: format!("S-{:06}", index + 1),
        vehicle_id: format!("EV-{:02}", 1 + numbers.below(12)),
        route_name: numbers.one_of(&ROUTES),
        start_micros,
        end_micros: start_micros + FRAMES_PER_SESSION as i64 * FRAME_MICROS,
        weather: numbers.one_of(&WEATHERS),
        distance: 600 + numbers.below(2_400),
    }
}

/// What a frame shows.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Frame {
    pub(super) frame_id: String,
    pub(super) session_id: String,
    pub(super) frame_index: i32,
    pub(super) captured_micros: i64,
    pub(super) event_type: &'static str,
    /// In ten-thousandths. `None` if the model gave no score.
    pub(super) risk: Option<u32>,
}

pub(super) fn frame(index: u64) -> Frame {
    let mut numbers = Numbers::new(2, index);
    let of_session = session(index / FRAMES_PER_SESSION);
    let frame_index = index % FRAMES_PER_SESSION;
    let (event_type, least, spread) = match numbers.below(1_000) {
        0..=2 => ("near_miss", 8_500, 1_500),
        3..=22 => ("hard_brake", 6_000, 3_000),
        23..=72 => ("lane_change", 2_000, 4_000),
        73..=132 => ("pedestrian_crossing", 3_000, 5_000),
        _ => ("cruise", 0, 2_500),
    };
    let risk = least + numbers.below(spread) as u32;
    Frame {
        frame_id: format!("F-{:08}", index + 1),
        session_id: of_session.session_id,
        frame_index: frame_index as i32,
        captured_micros: of_session.start_micros + frame_index as i64 * FRAME_MICROS,
        event_type,
        risk: (event_type != "cruise" || numbers.below(50) > 0).then_some(risk),
    }
}

/// What the detectors saw in a frame.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Payload {
    pub(super) frame_id: String,
    pub(super) run_stage: &'static str,
    /// JSON.
    pub(super) payload: String,
    pub(super) logged_micros: i64,
}

/// The payload of every fourth frame.
pub(super) fn payload(index: u64) -> Payload {
    let mut numbers = Numbers::new(3, index);
    let seen = frame(index * 4);
    let speed = numbers.below(1_300);
    let mut detections = String::new();
    for number in 0..numbers.below(4) {
        let label = numbers.one_of(&LABELS);
        if number > 0 {
            detections.push(',');
        }
        let confidence = 500 + numbers.below(500);
        let (x, y) = (numbers.below(1_800), numbers.below(900));
        detections.push_str(&format!(
            r#"{{"label":"{label}","confidence":0.{confidence:03},"box":[{x},{y},{},{}]}}"#,
            x + 20 + numbers.below(100),
            y + 20 + numbers.below(100)
        ));
    }
    let payload = format!(
        r#"{{"vehicle":{{"speed_kmh":{}.{},"gear":{},"brake":{}}},"detections":[{detections}],"camera":{{"id":"cam-{}","exposure_ms":{}}}}}"#,
        speed / 10,
        speed % 10,
        1 + speed / 220,
        seen.event_type == "hard_brake",
        1 + numbers.below(4),
        2 + numbers.below(30),
    );
    Payload {
        run_stage: if index % 10 < 8 { "online" } else { "replay" },
        logged_micros: seen.captured_micros + 40_000,
        frame_id: seen.frame_id,
        payload,
    }
}

/// A vector that places a frame near similar frames.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Embedding {
    pub(super) frame_id: String,
    pub(super) session_id: String,
    pub(super) embedding: [f32; 4],
    pub(super) model_version: &'static str,
    pub(super) created_micros: i64,
}

/// The embedding of every fourth frame.
pub(super) fn embedding(index: u64) -> Embedding {
    let mut numbers = Numbers::new(4, index);
    let seen = frame(index * 4);
    // Never all zeros, because cosine distance needs a direction.
    let embedding = [(); 4].map(|()| (1 + numbers.below(1_000)) as f32 / 1_000.0);
    Embedding {
        frame_id: seen.frame_id,
        session_id: seen.session_id,
        embedding,
        model_version: if index.is_multiple_of(3) { "clip-b-16" } else { "clip-l-14" },
        created_micros: seen.captured_micros + 60_000_000,
    }
}

/// Formats a time like `2024-08-16 06:00:00.100000`, with the given date separator and suffix.
pub(super) fn time_text(micros: i64, separator: char, end: &str) -> String {
    let time = DateTime::UNIX_EPOCH + TimeDelta::microseconds(micros);
    let micros = time.timestamp_subsec_micros();
    format!("{}{separator}{}.{micros:06}{end}", time.date_naive(), time.time().trunc_subsecs(0))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_same_index_always_shows_the_same_frame() {
        assert_eq!(frame(12_345), frame(12_345));
        assert_ne!(frame(12_345), frame(12_346));
        assert_eq!(frame(12_345).session_id, session(12).session_id);
        assert_eq!(frame(12_345).frame_index, 345);
        assert_eq!(embedding(7), embedding(7));
    }

    #[test]
    fn payloads_are_json() {
        for index in 0..500 {
            let json: serde_json::Value = serde_json::from_str(&payload(index).payload).unwrap();
            assert!(json["vehicle"]["speed_kmh"].is_f64() && json["detections"].is_array(), "{json}");
        }
    }

    #[test]
    fn times_are_written_out() {
        assert_eq!(time_text(FIRST_START, ' ', ""), "2024-08-16 06:00:00.000000");
        assert_eq!(time_text(951_782_399_100_000, 'T', "Z"), "2000-02-28T23:59:59.100000Z");
        assert_eq!(time_text(951_782_400_000_000, 'T', "Z"), "2000-02-29T00:00:00.000000Z");
        assert_eq!(time_text(-1, ' ', ""), "1969-12-31 23:59:59.999999");
    }
}
