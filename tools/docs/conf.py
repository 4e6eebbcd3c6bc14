"""The site of `make docs`: Sphinx reads docs/ as it is, so that the pages also work in any viewer of Markdown."""

project = "skiff"
html_title = "skiff"
extensions = ["myst_parser"]
exclude_patterns = ["dashboard/*"]
source_suffix = {".md": "markdown"}
myst_enable_extensions = ["tasklist"]
myst_heading_anchors = 4
html_theme = "furo"
html_show_sphinx = False
html_copy_source = False
html_show_sourcelink = False
html_theme_options = {"navigation_with_keys": True}
#: Fenced blocks without a language are sessions in a shell; nothing in them needs colours.
highlight_language = "none"
html_show_copyright = False
