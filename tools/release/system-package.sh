#!/usr/bin/env bash
# Builds skiff with its own Python as a .deb and a tarball. It runs no binary of the target architecture.
# Usage: system-package.sh VERSION-REVISION amd64|arm64 DIRECTORY      DIRECTORY has the wheels, and gets the results.
set -euo pipefail
version=$1 arch=$2 output=$(realpath "$3")
cd "$(dirname "$0")/../.."
for program in micromamba dpkg-deb; do
  command -v $program >/dev/null || { echo "release: the system packages need $program on PATH" >&2; exit 1; }
done
declare -A machines=([amd64]=x86_64 [arm64]=aarch64) platforms=([amd64]=linux-64 [arm64]=linux-aarch64)
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH PYTHONHASHSEED=0 PYTHONDONTWRITEBYTECODE=1 MAMBA_ADD_PIP_AS_PYTHON_DEPENDENCY=false
umask 022
mkdir -p build
work=$(mktemp -d "$PWD/build/system-package.XXXXXX")
trap 'rm -rf "$work"' EXIT
machine=${machines[$arch]} prefix=/opt/skiff-cluster/$version tree=$work/deb/usr/lib/skiff
library=$tree/lib/python3.11

create_python() { # ARCH DIRECTORY [FLAG...]
  micromamba create -qy --override-channels -c conda-forge --no-deps --no-pyc --always-copy \
    --platform "${platforms[$1]}" -f "deploy/package/python-$1.txt" -p "${@:2}" >/dev/null
}

echo "release: Python for $arch"
create_python "$(dpkg --print-architecture)" "$work/native"
python=$work/native/bin/python3.11
buildah=()
[[ ! -e deploy/package/buildah-$arch.txt ]] || buildah=(-f "deploy/package/buildah-$arch.txt")
create_python "$arch" "$tree" --relocate-prefix "$prefix" "${buildah[@]}"
"$python" - "$tree" <<'END'
import json, pathlib, re, shutil, sys
tree = pathlib.Path(sys.argv[1])
for record in tree.glob("conda-meta/*.json"):
    licences = pathlib.Path(json.loads(record.read_text())["extracted_package_dir"], "info/licenses")
    if licences.exists():
        shutil.copytree(licences, tree / "licences" / record.stem)
# Its RPATH ends with a directory of the machine that built it. Root must not load libraries from a home directory.
for program in tree.glob("bin/buildah"):
    program.write_bytes(re.sub(rb"(?<=/lib):/home/[^\0]*", lambda path: bytes(len(path[0])), program.read_bytes()))
END
find "$tree" -mindepth 1 -maxdepth 1 ! -name bin ! -name lib ! -name share ! -name ssl ! -name licences -exec rm -r {} +
find "$tree/bin" "$tree/share" -mindepth 1 -maxdepth 1 ! -name python3.11 ! -name buildah ! -name zoneinfo ! -name licenses -exec rm -r {} +
rm -rf "$library"/{ensurepip,idlelib,lib2to3,tkinter,turtledemo,test,config-*} "$tree"/lib/{pkgconfig,cmake,*.a} "$tree"/ssl/{certs,misc}
# Keeps the packages in the user's home directory off the import path.
echo "include-system-site-packages = false" >"$tree/pyvenv.cfg"

echo "release: libraries for $arch"
wheel=$(compgen -G "$output/skiff_cluster-*-py3-none-any.whl")
install=("${PIP:-build/release-tools/bin/pip}" --python "$python" install -q --disable-pip-version-check --root-user-action=ignore --no-deps
  --no-compile --only-binary=:all: --python-version=3.11 --platform=manylinux{_2_28,_2_27,_2_26,_2_17,2014}_"$machine"
  --upgrade --target="$library/site-packages")
"${install[@]}" --require-hashes -r requirements/runtime.txt
"${install[@]}" "$wheel"
rm -rf "$library"/site-packages/{bin,*.dist-info/{RECORD,direct_url.json}} # they have paths of this build
# Unlike PYTHONPATH, this is not inherited by the processes of another version during an upgrade.
echo skiff/_packages >"$library/site-packages/skiff.pth"
for command in skiff:skiff skiffctl:skiff.ctl; do
  printf '#!%s\nimport sys\n\nfrom %s.__main__ import main\n\nsys.exit(main())\n' "$prefix/bin/python3.11" "${command#*:}" |
    install -m 755 /dev/stdin "$tree/bin/${command%:*}"
done
install -m 755 deploy/package/{setup,kubectl-wrapper} "$tree"
git ls-files -z deploy/samples | tar -c --null -T - | tar -x --no-same-owner --strip-components=1 -C "$tree"
echo "$version" >"$tree/VERSION"
find "$tree" -name __pycache__ -prune -exec rm -r {} +
"$python" -m compileall -q -x /tests/ --invalidation-mode unchecked-hash -s "$tree" -p "$prefix" "$library"

echo "release: archives for $arch"
mkdir "$work/deb/DEBIAN" "$work/deb/usr/bin"
ln -s /opt/skiff-cluster/current/bin/{skiff,skiffctl} "$work/deb/usr/bin"
size=$(find "$tree" -type f -printf '%s\n' | awk '{ bytes += $1 } END { printf "%d", bytes / 1024 }')
sed "s/@VERSION@/$version/; s/@ARCH@/$arch/; s/@SIZE@/$size/" deploy/package/control >"$work/deb/DEBIAN/control"
install -m 755 deploy/package/{postinst,prerm} "$work/deb/DEBIAN"
cat deploy/package/{postrm,setup} | install -m 755 /dev/stdin "$work/deb/DEBIAN/postrm"
chmod -R go-w,a+rX "$work/deb"
find "$work/deb" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
dpkg-deb --root-owner-group --build "$work/deb" "$output/skiff_${version}_$arch.deb" >/dev/null
mv "$tree" "$work/skiff-$version"
tar -c -C "$work" --sort=name --owner=0 --group=0 --numeric-owner "skiff-$version" |
  gzip -n "-${GZIP_LEVEL:-9}" >"$output/skiff-$version-linux-$arch.tgz"
