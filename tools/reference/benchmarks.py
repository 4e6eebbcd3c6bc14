"""Renders tools/bench/results.yaml as the tables and SVG plots of docs/benchmarks.md."""

import re
from html import escape
from typing import Any

import yaml

from tools.reference.pages import ROOT, table

#: Pixels.
LABEL_WIDTH, BAR_WIDTH, ROW_HEIGHT = 260, 330, 40


def plot(run: dict[str, Any]) -> str:
    """Returns an SVG bar chart. Rows differ in their units, so each is scaled relative to upstream."""
    rows = run["rows"]
    scale = BAR_WIDTH / max(1, *(ours / upstream for ours, upstream in rows.values()))
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="720" height="{(len(rows) + 1) * ROW_HEIGHT}"',
        ' font-family="sans-serif" font-size="13"><rect width="100%" height="100%" fill="white"/>',
        f'<text x="10" y="22" font-weight="bold">{escape(run["title"])}; bars relative to upstream</text>',
    ]
    for number, (label, (ours, upstream)) in enumerate(rows.items(), 1):
        top = number * ROW_HEIGHT
        lines.append(f'<text x="10" y="{top + 19}">{escape(label)}</text>')
        for name, value, color, y in (("skiff", ours, "#1971c2", top), ("upstream", upstream, "#adb5bd", top + 15)):
            width = round(value / upstream * scale)
            lines.append(f'<rect x="{LABEL_WIDTH}" y="{y}" width="{width}" height="14" fill="{color}"/>')
            lines.append(f'<text x="{LABEL_WIDTH + width + 5}" y="{y + 12}">{name} {value}</text>')
    return "\n".join([*lines, "</svg>\n"])


def render_files() -> dict[str, str]:
    """Returns the plots and the page by their path in docs/. Text outside the page's markers is kept."""
    runs = yaml.safe_load((ROOT / "tools/bench/results.yaml").read_text())

    def section(match: re.Match[str]) -> str:
        name = match[1]
        run = runs[name]
        rows = [(label, str(ours), str(peer), f"{ours / peer:.2g}") for label, (ours, peer) in run["rows"].items()]
        blocks = (
            f"<!-- results: {name} -->",
            f"![{run['title']}](plots/{name}.svg)",
            table((run["title"], "skiff", "Upstream", "Ratio"), rows),
            "`make bench NAME={command}`\nat commit {commit}, against {peer}; {conditions}.".format_map(run),
            "<!-- /results -->",
        )
        return "\n\n".join(blocks)

    page = (ROOT / "docs/benchmarks.md").read_text()
    page = re.sub(r"<!-- results: (\S+) -->.*?<!-- /results -->", section, page, flags=re.DOTALL)
    return {"benchmarks.md": page} | {f"plots/{name}.svg": plot(run) for name, run in runs.items()}
