"""What the audit log says of mutating webhooks."""

from apiserver.admission.webhook_telemetry import annotate_mutation
from apiserver.interfaces import ANONYMOUS, AdmissionRequest, Operation
from apiserver.webhooks.matching import Webhook
from kinds.resources import require


def test_the_audit_log_has_the_patch_as_upstream_writes_it() -> None:
    request = AdmissionRequest(Operation.CREATE, require("v1", "pods"), "", "n", "p", {}, None, ANONYMOUS)
    hook = Webhook("labels", 0, {"name": "labels.example.org", "clientConfig": {}})
    annotate_mutation(request, 2, hook, b'[{"op": "remove", "path": "/metadata/labels"}]', changed=True)
    named = '{"configuration":"labels","webhook":"labels.example.org",'
    assert request.annotations == {
        "mutation.webhook.admission.k8s.io/round_0_index_2": f'{named}"mutated":true}}',
        "patch.webhook.admission.k8s.io/round_0_index_2": (
            f'{named}"patch":[{{"op":"remove","path":"/metadata/labels"}}],"patchType":"JSONPatch"}}'
        ),
    }
