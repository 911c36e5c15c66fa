#!/usr/bin/env python3
"""Draws docs/benchmarks.svg from the table "Beside Apache Kafka" in docs/benchmarks.md.

With --check it changes nothing, and fails if the chart does not match the table.
"""

import sys
from html import escape
from pathlib import Path

DOCS = Path(__file__).resolve().parent.parent / "docs"
HEADING = "## Beside Apache Kafka"
# The columns that get a panel, and their captions.
PANELS = {"MB/s": "MB/s (more is better)", "CPU s/GB": "CPU seconds per GB (less is better)"}
COLOURS = {"Tidemark": "#0b6fb8", "Apache Kafka": "#c8641b", "floor": "#8a8f98"}
LABEL_WIDTH, PANEL_WIDTH, BAR_WIDTH_MAX, ROW_HEIGHT = 250, 270, 210, 22

Row = dict[str, str]


def read_table(page: str) -> list[Row]:
    section = page.partition(HEADING)[2].partition("\n## ")[0]
    lines = [line.strip().strip("|") for line in section.splitlines() if line.startswith("|")]
    if len(lines) < 3:
        sys.exit(f'docs/benchmarks.md has no table under "{HEADING}".')
    names, _, *rows = ([cell.strip() for cell in line.split("|")] for line in lines)
    return [dict(zip(names, row, strict=True)) for row in rows]


def median(cell: str) -> str:
    """Returns the figure of a cell without its range."""
    return cell.replace("*", "").split()[0]


def text(x: float, y: float, content: str, is_bold: bool = False) -> str:
    weight = ' font-weight="bold"' if is_bold else ""
    return f'<text x="{x:.0f}" y="{y:.0f}"{weight}>{escape(content)}</text>'


def draw(rows: list[Row]) -> str:
    lefts = {name: LABEL_WIDTH + place * PANEL_WIDTH for place, name in enumerate(PANELS)}
    parts = [text(lefts[name], 24, caption, is_bold=True) for name, caption in PANELS.items()]
    y = 24
    for row in rows:
        if row["brokers"]:
            y += ROW_HEIGHT + 6
            noun = "broker" if row["brokers"] == "one" else "brokers"
            parts.append(text(12, y, f"{row['brokers'].capitalize()} {noun}", is_bold=True))
        y += ROW_HEIGHT
        parts.append(text(12, y, row["server"]))
        colour = next(colour for name, colour in COLOURS.items() if name in row["server"])
        for name, left in lefts.items():
            width = BAR_WIDTH_MAX * float(median(row[name])) / max(float(median(each[name])) for each in rows)
            parts.append(f'<rect x="{left}" y="{y - 13}" width="{width:.0f}" height="16" fill="{colour}"/>')
            parts.append(text(left + width + 6, y, median(row[name])))
    size = f'width="{LABEL_WIDTH + len(PANELS) * PANEL_WIDTH}" height="{y + 18}"'
    opening = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13">'
    return "\n".join([opening, f'<rect {size} fill="white"/>', *parts, "</svg>\n"])


def main() -> None:
    chart = DOCS / "benchmarks.svg"
    drawn = draw(read_table((DOCS / "benchmarks.md").read_text(encoding="utf-8-sig")))
    if not sys.argv[1:]:
        chart.write_text(drawn, encoding="utf-8")
    elif sys.argv[1:] != ["--check"]:
        sys.exit("The only option is --check.")
    elif not chart.exists() or chart.read_text(encoding="utf-8") != drawn:
        sys.exit("docs/benchmarks.svg does not match its table. Run `python3 benches/chart.py`.")


if __name__ == "__main__":
    main()
