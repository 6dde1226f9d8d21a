//! Draws a directed graph from left to right. The nodes are HTML in columns that are as wide as their names need. The edges are
//! laid out on a grid of equal cells, and each column and each gap shows its strip of that drawing, stretched to fit.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};

/// The width and height of a cell in the SVG.
const CELL: usize = 100;
/// The part of a cell on each side of a node that belongs to a gap.
const MARGIN: usize = 9;

pub(crate) type Nodes = BTreeSet<usize>;
/// A column and a row.
type Cell = (usize, usize);

/// A node with what is upstream and downstream of it. Flows may share nodes.
pub(crate) struct Flow {
    pub(crate) start: usize,
    pub(crate) nodes: Nodes,
}

/// Nodes are numbered from 0. There may be cycles.
pub(crate) struct Graph {
    sources: Vec<Vec<usize>>,
    targets: Vec<Vec<usize>>,
}

impl Graph {
    pub(crate) fn new(sources: Vec<Vec<usize>>) -> Self {
        let mut targets = vec![Vec::new(); sources.len()];
        for (node, sources) in sources.iter().enumerate() {
            sources.iter().for_each(|source| targets[*source].push(node));
        }
        Self { sources, targets }
    }

    /// A node with everything upstream and downstream of it.
    pub(crate) fn lineage(&self, node: usize) -> Nodes {
        &reach(node, |node| self.sources[node].clone()) | &reach(node, |node| self.targets[node].clone())
    }

    /// Covers `nodes` with the lineages of the `starts` among them. Skips a start that an earlier lineage contains.
    pub(crate) fn flows(&self, nodes: &Nodes, starts: &[usize]) -> Vec<Flow> {
        let mut uncovered = nodes.clone();
        let mut flows = Vec::new();
        for &start in starts {
            if !uncovered.contains(&start) {
                continue;
            }
            let members = &self.lineage(start) & nodes;
            for node in &members {
                uncovered.remove(node);
            }
            flows.push(Flow { start, nodes: members });
        }
        flows
    }

    /// Splits nodes into connected groups.
    pub(crate) fn components(&self, mut nodes: Nodes) -> Vec<Nodes> {
        let mut components = Vec::new();
        while let Some(&first) = nodes.first() {
            let component = reach(first, |node| {
                self.sources[node]
                    .iter()
                    .chain(&self.targets[node])
                    .copied()
                    .filter(|other| nodes.contains(other))
                    .collect()
            });
            nodes = &nodes - &component;
            components.push(component);
        }
        components
    }

    /// Each node is to the right of its sources, except for an edge that closes a cycle.
    fn columns(&self, nodes: &Nodes) -> BTreeMap<usize, usize> {
        let (mut waiting, mut columns) = (nodes.clone(), BTreeMap::<usize, usize>::new());
        loop {
            let candidates = waiting.iter().map(|&node| {
                let sources = &self.sources[node];
                let column =
                    sources.iter().filter_map(|source| columns.get(source)).max().map_or(0, |last| last + 1);
                (sources.iter().any(|source| waiting.contains(source)), Reverse(column), node)
            });
            let Some((_, Reverse(column), node)) = candidates.min() else { break };
            waiting.remove(&node);
            columns.insert(node, column);
        }
        // In the first column, the edges of a node without sources would have to pass other nodes.
        for &node in nodes {
            let has_source = self.sources[node].iter().any(|source| nodes.contains(source));
            let nearest_target =
                self.targets[node].iter().filter_map(|target| columns.get(target)).min().copied();
            if !has_source && let Some(column) = nearest_target {
                columns.insert(node, column.saturating_sub(1));
            }
        }
        columns
    }

    /// Each node is in the row of its first source, or else in the next free one.
    fn cells(&self, nodes: &Nodes) -> BTreeMap<usize, Cell> {
        let (columns, mut cells) = (self.columns(nodes), BTreeMap::<usize, Cell>::new());
        for column in columns.values().copied().collect::<BTreeSet<_>>() {
            let wanted_row =
                |node: usize| self.sources[node].iter().filter_map(|source| Some(cells.get(source)?.1)).min();
            let members = nodes.iter().filter(|node| columns.get(*node) == Some(&column));
            let ordered: BTreeSet<_> = members.map(|&node| (wanted_row(node).unwrap_or(0), node)).collect();
            let mut free = 0;
            for (wanted, node) in ordered {
                let row = wanted.max(free);
                cells.insert(node, (column, row));
                free = row + 1;
            }
        }
        cells
    }

    pub(crate) fn draw(&self, nodes: &Nodes, render: impl Fn(usize) -> Html) -> Html {
        let cells = self.cells(nodes);
        let occupants: BTreeMap<Cell, usize> = cells.iter().map(|(node, cell)| (*cell, *node)).collect();
        let width = cells.values().map(|cell| cell.0 + 1).max().unwrap_or(0);
        let height = cells.values().map(|cell| cell.1 + 1).max().unwrap_or(0);
        let mut paths: Vec<String> = Vec::new();
        for (node, to) in &cells {
            let sources = self.sources[*node].iter().filter_map(|source| cells.get(source));
            paths.extend(sources.map(|from| edge(*from, *to, &occupants)));
        }
        let edges = paths.concat();
        let strip = |left: usize, right: usize| {
            let view_box = format!("{left} 0 {} {}", right - left, height * CELL);
            html! { svg.edges viewBox=(view_box) preserveAspectRatio="none" aria-hidden="true" { path d=(edges) {} } }
        };
        let gap_before = |column: usize| {
            let middle = column * CELL;
            html! { div.gap { (strip(middle.saturating_sub(MARGIN), (middle + MARGIN).min(width * CELL))) } }
        };
        html! {
            div.graph {
                @for column in 0..width {
                    (gap_before(column))
                    div.layer {
                        (strip(column * CELL + MARGIN, (column + 1) * CELL - MARGIN))
                        @for row in 0..height { div { @if let Some(node) = occupants.get(&(column, row)) { (render(*node)) } } }
                    }
                }
                (gap_before(width))
            }
        }
    }
}

fn reach(start: usize, neighbors: impl Fn(usize) -> Vec<usize>) -> Nodes {
    let (mut found, mut open) = (Nodes::new(), vec![start]);
    while let Some(node) = open.pop() {
        if found.insert(node) {
            open.extend(neighbors(node));
        }
    }
    found
}

/// An edge that would cross a node runs below the row of its source, or above it if it leads back.
fn edge(from: Cell, to: Cell, occupants: &BTreeMap<Cell, usize>) -> String {
    let (exit, entry) = ((from.0 + 1) * CELL, to.0 * CELL);
    let (start, end) = (exit - MARGIN, entry + MARGIN);
    let (start_y, end_y) = (from.1 * CELL + CELL / 2, to.1 * CELL + CELL / 2);
    let is_forward = from.0 < to.0;
    let is_free = is_forward && (from.0 + 1..to.0).all(|column| !occupants.contains_key(&(column, from.1)));
    let y = if is_free { start_y } else { (from.1 + usize::from(is_forward)) * CELL };
    let (after_exit, before_entry) = if is_forward { (exit + MARGIN, entry - MARGIN) } else { (start, end) };
    let detour =
        if is_free { String::new() } else { format!("C{exit} {start_y} {exit} {y} {after_exit} {y}") };
    let bend = entry.saturating_sub(MARGIN / 2);
    format!("M{start} {start_y}{detour}H{before_entry}C{entry} {y} {bend} {end_y} {end} {end_y}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cells(sources: Vec<Vec<usize>>) -> Vec<Cell> {
        let nodes = (0..sources.len()).collect();
        Graph::new(sources).cells(&nodes).into_values().collect()
    }

    #[test]
    fn branches_keep_their_rows_and_join_after_the_longest() {
        assert_eq!(
            cells(vec![vec![], vec![0], vec![0], vec![2], vec![1, 3]]),
            [(0, 0), (1, 0), (1, 1), (2, 1), (3, 0)]
        );
    }

    #[test]
    fn pipes_that_share_a_stage_and_a_table_are_separate_flows() {
        let graph = Graph::new(vec![vec![], vec![0], vec![0], vec![1, 2], vec![]]);
        let flows = graph.flows(&(0..5).collect(), &[1, 2, 3, 4, 0]);
        let members: Vec<Vec<usize>> = flows.into_iter().map(|flow| Vec::from_iter(flow.nodes)).collect();
        assert_eq!(members, [vec![0, 1, 3], vec![0, 2, 3], vec![4]]);
    }

    #[test]
    fn a_pipe_without_a_stage_is_in_the_column_of_the_other_pipes() {
        assert_eq!(cells(vec![vec![], vec![0], vec![], vec![1, 2]]), [(0, 0), (1, 0), (1, 1), (2, 0)]);
    }

    #[test]
    fn a_cycle_begins_where_data_enters_it() {
        assert_eq!(cells(vec![vec![1], vec![0, 2], vec![]]), [(2, 0), (1, 0), (0, 0)]);
    }
}
