//! Draws the share of the busiest node and the idle traffic over the number of nodes, as SVG.

use super::Row;

const WIDTH: f64 = 800.0;
const HEIGHT: f64 = 240.0;
const MARGIN: f64 = 40.0;

/// Returns the plot of the rows in which the cluster has grown. Both lines have zero at the bottom.
pub(super) fn draw(rows: &[Row]) -> String {
    let rows = rows.chunk_by(|before, after| before.nodes < after.nodes).next().unwrap_or_default();
    let x = |row: &Row| MARGIN + WIDTH * row.nodes as f64 / rows.last().map_or(1, |last| last.nodes) as f64;
    let text =
        |x: f64, y: f64, style: &str, text: &str| format!("<text x=\"{x:.0}\" y=\"{y:.0}\" {style}>{text}</text>\n");
    // The lines cross, so one has its labels above it, and the other below.
    let line = |colour: &str, title: &str, (at, down): (f64, f64), top: f64, value: fn(&Row) -> f64| {
        let (y, style) = (|row: &Row| MARGIN + HEIGHT * (1.0 - value(row) / top), format!("fill=\"{colour}\""));
        let points: Vec<_> = rows.iter().map(|row| format!("{:.0},{:.0}", x(row), y(row))).collect();
        let labels: String =
            rows.iter().map(|row| text(x(row), y(row) + down, &style, &format!("{:.1}", value(row)))).collect();
        let title = text(MARGIN + WIDTH * at, MARGIN / 2.0, &style, title);
        format!("<polyline fill=\"none\" stroke=\"{colour}\" points=\"{}\"/>\n{labels}{title}", points.join(" "))
    };
    let kilobytes = |row: &Row| row.idle_bytes as f64 / 1e3;
    let parts = [
        line("#1f77b4", "entities of the busiest node, as a multiple of the average", (0.25, -8.0), 2.0, |row| {
            row.most
        }),
        line(
            "#d62728",
            "KB that an idle node sends in a second",
            (0.75, 16.0),
            rows.iter().map(kilobytes).fold(1.0, f64::max),
            kilobytes,
        ),
        rows.iter().map(|row| text(x(row), MARGIN + HEIGHT + 16.0, "", &row.nodes.to_string())).collect(),
        text(MARGIN + WIDTH / 2.0, MARGIN + HEIGHT + 32.0, "", "nodes"),
    ];
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {} {}\" font-family=\"sans-serif\" font-size=\"12\" text-anchor=\"middle\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n{}</svg>\n",
        WIDTH + 2.0 * MARGIN,
        HEIGHT + 2.0 * MARGIN,
        parts.concat(),
    )
}
