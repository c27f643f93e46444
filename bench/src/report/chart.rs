//! Draws the throughput of the scenario `transfer` as SVG: a panel of bars for each shape and distribution.

use std::fmt::Write;

use super::format::count;
use super::transfers::{Grid, Row, distinct};
use crate::accounts::{Distribution, Operation};
use crate::case::{Cluster, Contender};
use crate::scenario::transfer::Transfers;
use crate::shape::Shape;

// Lengths in pixels. With three shapes, the chart is about as wide as a README on GitHub.
const MARGIN: f64 = 16.0;
const NAMES_WIDTH: f64 = 250.0;
const PANEL_WIDTH: f64 = 210.0;
/// The longest bar leaves room for its figure.
const BAR_WIDTH_MAX: f64 = PANEL_WIDTH - 68.0;
const LINE_HEIGHT: f64 = 19.0;
/// Room for the title, if there are few panels.
const WIDTH_MIN: f64 = 640.0;

/// The chart has a background of its own, because a page's theme can differ from the colour scheme that an image sees.
const STYLE: &str = "\
    text{font:13px system-ui,Helvetica,Arial,sans-serif;fill:#1f2328}\
    .title{font-size:17px}.title,.head{font-weight:600}.note{fill:#59636e}\
    .page{fill:#fff;stroke:#d1d9e0}.own{fill:#0969da}.other{fill:#9aa4af}\
    @media(prefers-color-scheme:dark){\
    text{fill:#e6edf3}.note{fill:#9ea7b3}\
    .page{fill:#0d1117;stroke:#3d444d}.own{fill:#4493f8}.other{fill:#656c76}}";

/// The chart, with a line about the machine below its title. It leaves out a baseline, twins and further numbers of accounts.
pub(super) fn draw(transfers: &Transfers, machine: &str) -> String {
    let grid = Grid::new(transfers, Operation::Transfer);
    let mut rows = grid.rows.clone();
    let is_variant =
        |contender| matches!(contender, Contender::Plugin(it, _) if it != Cluster::of(it.nodes));
    rows.retain(|(contender, count)| *count == transfers.accounts && !is_variant(*contender));
    let shapes = distinct(grid.columns.iter().map(|(_, shape)| *shape));
    let accounts = count(transfers.accounts as f64);
    let title = format!("Transfers a second between {accounts} accounts");

    let mut canvas = Canvas::default();
    canvas.down(1.6);
    canvas.text(MARGIN, "title", &title);
    for note in [
        machine,
        "Every transfer is synced to disk before its answer. Each column has its own scale.",
    ] {
        canvas.down(1.0);
        canvas.text(MARGIN, "note", note);
    }
    for distribution in distinct(grid.columns.iter().map(|(distribution, _)| *distribution)) {
        panels(&mut canvas, &grid, &rows, &shapes, distribution);
    }
    canvas.down(1.0);
    canvas.finish(&title, (left(shapes.len()) + MARGIN).max(WIDTH_MIN))
}

/// The panels of one distribution, side by side.
fn panels(
    canvas: &mut Canvas,
    grid: &Grid,
    rows: &[Row],
    shapes: &[Shape],
    distribution: Distribution,
) {
    let rate = |row, column| Some(grid.get(row, column)?.median(|it| it.per_second));
    // All panels of a shape have one scale, so that the distributions can be compared.
    let most = |shape: Shape| {
        let columns = grid.columns.iter().filter(|column| column.1 == shape);
        let rates = columns.flat_map(|column| rows.iter().filter_map(|row| rate(*row, *column)));
        rates.fold(1.0, f64::max)
    };
    canvas.down(1.8);
    canvas.text(
        MARGIN,
        "head",
        &format!("Accounts: {}", distribution.name()),
    );
    for (panel, shape) in shapes.iter().enumerate() {
        canvas.text(left(panel), "head", &heading(*shape));
    }
    for group in rows.chunk_by(|a, b| a.0.is_replicated() == b.0.is_replicated()) {
        canvas.down(0.4);
        for &row in group {
            canvas.down(1.0);
            canvas.text(MARGIN, "name", &grid.name(row));
            let class = match row.0 {
                Contender::Plugin(..) => "own",
                _ => "other",
            };
            for (panel, &shape) in shapes.iter().enumerate() {
                if let Some(rate) = rate(row, (distribution, shape)) {
                    let width = (BAR_WIDTH_MAX * rate / most(shape)).max(1.0);
                    canvas.bar(left(panel), width, class);
                    canvas.text(left(panel) + width + 5.0, "figure", &count(rate));
                }
            }
        }
    }
}

/// The left edge of a panel.
fn left(panel: usize) -> f64 {
    MARGIN + NAMES_WIDTH + panel as f64 * PANEL_WIDTH
}

fn heading(Shape { clients, in_flight }: Shape) -> String {
    let plural = if clients == 1 { "" } else { "s" };
    match in_flight {
        1 => format!("{clients} client{plural}"),
        _ => format!("{clients} client{plural} × {in_flight} in flight"),
    }
}

/// SVG elements, drawn line by line from the top.
#[derive(Default)]
struct Canvas {
    elements: String,
    baseline: f64,
}

impl Canvas {
    fn down(&mut self, lines: f64) {
        self.baseline += lines * LINE_HEIGHT;
    }

    fn text(&mut self, x: f64, class: &str, text: &str) {
        let (y, text) = (self.baseline, escape(text));
        let _ = writeln!(
            self.elements,
            r#"<text x="{x:.0}" y="{y:.0}" class="{class}">{text}</text>"#
        );
    }

    fn bar(&mut self, x: f64, width: f64, class: &str) {
        let y = self.baseline - 11.0;
        let _ = writeln!(
            self.elements,
            r#"<rect x="{x:.0}" y="{y:.0}" width="{width:.1}" height="13" class="{class}"/>"#
        );
    }

    fn finish(self, title: &str, width: f64) -> String {
        let (elements, height) = (self.elements, self.baseline.round());
        format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" role="img">
<title>{title}</title>
<style>{STYLE}</style>
<rect x="0.5" y="0.5" width="{}" height="{}" rx="6" class="page"/>
{elements}</svg>
"#,
            width - 1.0,
            height - 1.0
        )
    }
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::transfer::tests::results;

    #[test]
    fn bars_are_proportional_and_have_their_figures() {
        let arguments = "--protocol resp,quic --baseline old --accounts 100000,1000000 --peer a<b&c=127.0.0.1:1";
        let transfers = results(arguments, |case| match case.contender {
            Contender::Plugin(..) => 20_000.0,
            _ => 10_000.0,
        });
        let svg = draw(&transfers, "two cores");
        let times = |part: &str| svg.matches(part).count();
        assert_eq!(times(r#"width="142.0" height="13" class="own""#), 4 * 6);
        assert_eq!(times(r#"width="71.0" height="13" class="other""#), 5 * 6);
        assert_eq!(times(">20 000<"), 4 * 6);
        assert_eq!(times(">a&lt;b&amp;c<"), 2);
        assert_eq!(times("baseline"), 0);
    }

    #[test]
    fn loads_without_answers_can_be_drawn() {
        let svg = draw(&results("", |_| 0.0), "");
        assert!(!svg.contains("NaN") && svg.contains(">0<"), "{svg}");
    }
}
