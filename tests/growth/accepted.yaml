# Functions whose work grows faster than the object at the test's sizes, by what limits that work.
Only the first 200 files of a volume are compared:
- kinds/podspec/api_warnings.py:_overlapping_files
A trace runs in the user's own skiffctl, or in a worker process of the dashboard, which ends after 45 seconds:
- diagnostics/trace/
The rules of `why` stop after 15 seconds of CPU time:
- diagnostics/why/container.py:data_of
- apimachinery/selectors.py:from_labels  # how often they call it depends on the pods' states
It is linear, but runs again for each of the StatefulSet's PVCs, whose number a ResourceQuota limits:
- controller_manager/statefulset/identity.py:new_stateful_pod
It sorts a host's paths, again for each of at most 20 aliases, and a document's size limits the paths:
- contracts/nginx_locations.py:_locations
It sorts rules only if they fit into a document, whose size has a limit:
- controller_manager/addons/ingress/documents.py:new_document
