#!/usr/bin/env bash
# The font Inter (npm: @fontsource/inter 5.3.1) shows the name "web-4x4" as "web-4×4".
#
# Its contextual alternates, which browsers switch on by themselves, put a multiplication sign in place of an x between
# digits, and an arrow in place of "->". In dashboards, logs and tables people read, and type, names that do not exist;
# copied text is right, so nobody finds the reason. `font-feature-settings: "calt" 0` keeps every character as it is.
#
# Seen: the glyphs of "web-4x4" as HarfBuzz, which browsers use, chooses them. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm pack --silent @fontsource/inter@5.3.1 >/dev/null
tar xzf fontsource-inter-5.3.1.tgz package/files/inter-latin-400-normal.woff2
python3 -m venv venv
venv/bin/pip install -q uharfbuzz==0.57.0 fonttools==4.60.1 brotli==1.2.0 2>/dev/null
cat > shape.py <<'PY'
import uharfbuzz
from fontTools.ttLib import TTFont

file = TTFont("package/files/inter-latin-400-normal.woff2")
file.flavor = None
file.save("inter.ttf")
font = uharfbuzz.Font(uharfbuzz.Face(uharfbuzz.Blob.from_file_path("inter.ttf")))
for features in ({}, {"calt": False}):
    text = uharfbuzz.Buffer()
    text.add_str("web-4x4")
    text.guess_segment_properties()
    uharfbuzz.shape(font, text, features)
    print(" ".join(font.glyph_to_string(glyph.codepoint) for glyph in text.glyph_infos))
PY
seen=$(venv/bin/python shape.py)
echo "$seen"
[[ $seen == "w e b hyphen four multiply.case four"$'\n'"w e b hyphen four x four" ]]
