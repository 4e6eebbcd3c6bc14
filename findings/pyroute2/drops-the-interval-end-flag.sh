#!/usr/bin/env bash
# pyroute2 0.9.7 forgets, without a word, that an element ends an interval of an nftables set.
#
# Flags are given by name, as it is everywhere else in the library: {"NFT_SET_INTERVAL"} makes a set of intervals. The name
# for elements, NFT_SET_ELEM_INTERVAL_END, is accepted too, and the kernel gets 0. Each end of an interval then is the
# beginning of another one, so a set of allowed addresses is not the one that was meant. {1} works: the library looks for
# the numbers of its own table instead of the names.
#
# Seen: the flags in the bytes for the kernel. Needs Python; no root, since nothing is sent.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q pyroute2==0.9.7 2>/dev/null
cat > flags.py <<'PY'
from pyroute2.netlink.nfnetlink.nftsocket import nft_set_elem_list_msg, nft_set_msg

FLAGS = {"set": ("NFTA_SET_FLAGS", {"NFT_SET_INTERVAL"}), "element": ("NFTA_SET_ELEM_FLAGS", {"NFT_SET_ELEM_INTERVAL_END"})}
for what, (attribute, flags) in FLAGS.items():
    message = nft_set_msg() if what == "set" else nft_set_elem_list_msg()
    given = [(attribute, flags)]
    message["attrs"] = given if what == "set" else [("NFTA_SET_ELEM_LIST_ELEMENTS", [{"attrs": given}])]
    message.encode()
    print(what, *flags, int.from_bytes(message.data[-4:], "big"))
PY
seen=$(venv/bin/python flags.py)
echo "$seen"
[[ $seen == "set NFT_SET_INTERVAL 4
element NFT_SET_ELEM_INTERVAL_END 0" ]]
