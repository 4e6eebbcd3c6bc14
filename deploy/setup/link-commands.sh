#!/usr/bin/env bash
# Usage: link-commands.sh add|remove DIRECTORY
# Links this clone's skiff and skiffctl into DIRECTORY, or removes those links. On a host without kubectl, it also
# manages a wrapper of that name. Never touches any other file.
# Failing to add a link is only a warning, because the cluster works without it.
set -euo pipefail
action=$1 directory=$2
[[ -n $directory ]] || exit 0
root=$(cd "$(dirname "$0")/../.." && pwd -P)

# The wrapper runs the skiffctl next to it, and so belongs to the installation that owns that link.
manage_wrapper() {
  [[ $(readlink "$directory/skiffctl") == "$root/.venv/bin/skiffctl" ]] || return 0
  sh "$root/deploy/package/kubectl-wrapper" "$action" "$directory"
}

if [[ $action == remove ]]; then manage_wrapper; fi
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
if [[ $action == add ]]; then manage_wrapper || echo "setup: cannot create $directory/kubectl; use skiffctl instead" >&2; fi
