"""The names in the command lines of a running node, which must not change. The code is in `skiff.node`.

Other versions of skiff recognize the supervisor and the sandbox launcher by their module names.
After an update in place, the previous supervisor also still starts components with the files in `config`.
"""
