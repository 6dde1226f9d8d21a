//! Plots as SVG. Positions are percentages and labels are HTML, so a plot fits any width without a script.

use maud::{Html, html};
use stevedore_engine::monitor::activity::{Activity, Period, Volume};
use stevedore_engine::monitor::load_details::PhaseTime;

use super::format::{compact, count, duration, label};
use crate::resources::pipe_days::PipeDay;

fn percent(part: f64, whole: f64) -> String {
    format!("{:.3}%", 100.0 * part / whole.max(1.0))
}

/// The top of an axis: a round number whose half is a whole number.
fn axis_top(largest: u64) -> u64 {
    let power = 10_u64.pow(largest.max(1).ilog10());
    let tops = [1, 2, 3, 4, 6, 8, 10].map(|digit| power.saturating_mul(digit));
    tops.into_iter().find(|top| *top >= largest && top % 2 == 0).unwrap_or(largest)
}

/// One quantity of the loads over time.
pub(crate) struct Series {
    pub(crate) name: &'static str,
    pub(crate) value: fn(&Volume) -> u64,
    pub(crate) format_value: fn(u64) -> String,
    pub(crate) format_axis: fn(u64) -> String,
}

struct Bar {
    amount: u64,
    /// The amount and its time, in words.
    description: String,
    /// What the horizontal axis shows for this bar, if it is one of the few that are labeled.
    tick: Html,
}

pub(crate) fn bars(activity: &Activity, series: &Series) -> Html {
    let Series { name, value, format_value, format_axis } = series;
    let (unit, pattern) = match activity.period {
        Period::Hour | Period::Day => ("minute", "%H:%M UTC"),
        Period::Week | Period::Month => ("day", "%b %-d"),
    };
    let mut bars = Vec::new();
    for bucket in &activity.buckets {
        let amount = value(&bucket.volume);
        let start = bucket.started_on;
        bars.push(Bar {
            amount,
            description: format!("{} from {}", format_value(amount), start.format("%b %-d, %H:%M UTC")),
            tick: html! { time datetime=(start.to_rfc3339()) data-unit=(unit) { (start.format(pattern)) } },
        });
    }
    plot(&format!("{name}: {} in total", format_value(value(&activity.total))), &bars, *format_axis)
}

/// A count for each day. The days are those of UTC, so the browser must not convert their labels.
pub(crate) fn daily_bars(name: &str, days: &[PipeDay], value: fn(&PipeDay) -> u64) -> Html {
    let mut bars = Vec::new();
    for day in days {
        let amount = value(day);
        let date = day.started_on.format("%b %-d").to_string();
        bars.push(Bar {
            amount,
            description: format!("{} on {date}", count(amount)),
            tick: html! { span { (date) } },
        });
    }
    let total: u64 = bars.iter().map(|bar| bar.amount).sum();
    plot(&format!("{name}: {} in {} days", count(total), days.len()), &bars, compact)
}

/// Screen readers get the summary, and the descriptions of the bars that are not zero.
fn plot(summary: &str, bars: &[Bar], format_axis: fn(u64) -> String) -> Html {
    let top = axis_top(bars.iter().map(|bar| bar.amount).max().unwrap_or(0));
    let width = bars.len() as f64;
    let visible: Vec<(usize, &Bar)> = bars.iter().enumerate().filter(|(_, bar)| bar.amount > 0).collect();
    let labeled = (0..=4).filter_map(|tick| bars.get(bars.len().saturating_sub(1) * tick / 4));
    html! {
        div.chart {
            div.y aria-hidden="true" { @for tick in [top, top / 2, 0] { span { (format_axis(tick)) } } }
            svg role="img" aria-label=(summary) {
                desc { @for (_, bar) in &visible { (bar.description) ". " } }
                @for y in ["0", "50%", "100%"] { line x2="100%" y1=(y) y2=(y) {} }
                @for (index, bar) in &visible {
                    // A small load stays visible beside large ones.
                    @let height = (bar.amount as f64 / top as f64).max(0.015);
                    rect x=(percent(*index as f64 + 0.1, width)) width=(percent(0.8, width))
                        y=(percent(1.0 - height, 1.0)) height=(percent(height, 1.0)) rx="1" {
                        title { (bar.description) }
                    }
                }
            }
            div.x aria-hidden="true" { @for bar in labeled { (bar.tick) } }
        }
    }
}

/// The phases of a load, each as a bar that begins where the previous one ends.
pub(crate) fn timeline(phases: &[PhaseTime]) -> Html {
    let sum = |phases: &[PhaseTime]| phases.iter().map(|phase| phase.duration_ms).sum::<u64>() as f64;
    html! {
        dl.timeline {
            @for (index, phase) in phases.iter().enumerate() {
                dt { (label(phase.phase.as_str())) }
                dd {
                    svg aria-hidden="true" {
                        rect x=(percent(sum(&phases[..index]), sum(phases))) height="100%" rx="3"
                            width=(percent(phase.duration_ms as f64, sum(phases))) {}
                    }
                }
                dd.number { (duration(phase.duration_ms)) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_axis_ends_at_a_round_number_above_the_data() {
        assert_eq!(
            [0, 1, 3, 10, 11, 250, 8_001, u64::MAX].map(axis_top),
            [2, 2, 4, 10, 20, 300, 10_000, u64::MAX]
        );
    }
}
