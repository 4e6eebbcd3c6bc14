"""The datastore as one file in the format of etcd's own database, and a new member from such a file.

`bolt` is the file format, `contents` etcd's data in it, and `snapshot_file` reads what `etcdctl snapshot save` wrote.
"""
