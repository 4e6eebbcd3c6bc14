"""Writes the generated pages to docs/."""

from tools.gate import listings
from tools.reference import benchmarks
from tools.reference.pages import PAGES, ROOT, render, render_config_schema

for name in PAGES:
    (ROOT / "docs" / name).write_text(render(name))
    print(f"docs/{name}")
(ROOT / "docs/config.schema.json").write_text(render_config_schema())
for name, text in benchmarks.render_files().items():
    (ROOT / "docs" / name).write_text(text)
for path, text in listings.render_files(ROOT).items():
    path.write_text(text)
