"""Writes the generated pages to docs/."""

from tools.reference.pages import PAGES, ROOT, render

for name in PAGES:
    (ROOT / "docs" / name).write_text(render(name))
    print(f"docs/{name}")
