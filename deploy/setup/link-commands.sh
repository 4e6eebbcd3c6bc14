#!/usr/bin/env bash
# Usage: link-commands.sh add|remove DIRECTORY
# Links this clone's skiff and skiffctl into DIRECTORY, or removes those links. Never touches any other file.
# Failing to add a link is only a warning, because the cluster works without it.
set -euo pipefail
action=$1 directory=$2
[[ -n $directory ]] || exit 0
root=$(cd "$(dirname "$0")/../.." && pwd -P)

for name in skiff skiffctl; do
  link=$directory/$name target=$root/.venv/bin/$name
  if [[ $action == remove ]]; then
    if [[ $(readlink "$link") == "$target" ]]; then rm -v "$link"; fi
    continue
  fi
  on_path=$(command -v "$name" || true)
  if [[ $(readlink "$link") == "$target" ]]; then
    continue
  elif [[ -e $link || -L $link ]]; then
    echo "setup: $link does not belong to this clone; use $target, or remove it and run \`make link\`" >&2
  elif [[ -n $on_path && ! $on_path -ef $target ]]; then
    echo "setup: another $name is on your PATH ($on_path); use $target" >&2
  elif mkdir -p "$directory" && ln -sT "$target" "$link"; then
    echo "setup: linked $link"
    [[ :$PATH: == *":$directory:"* ]] || echo "setup: add $directory to your PATH" >&2
  else
    echo "setup: cannot create $link; use $target, or run \`make link BINDIR=DIRECTORY\`" >&2
  fi
done
