"""An apiserver that reads webhooks and policies from directorys."""

from __future__ import annotations

import json
import time
from pathlib import Path

import pytest

from apimachinery import Obj
from tests.integration.apiserver.test_admission_webhooks import REGISTRATION, allow, hook, rule, webhook
from tests.integration.apiserver.test_verbs import config_map
from tests.integration.components import Store, start_apiserver

pytestmark = pytest.mark.slow
GROUP, CONFIGURATION = "admissionregistration.k8s.io", "apiserver.config.k8s.io/v1"
MAPS, METRICS = "/api/v1/namespaces/default/configmaps", "apiserver_manifest_admission_config_controller_"


def manifest(kind: str, **rest: object) -> Obj:
    return {"apiVersion": f"{GROUP}/v1", "kind": kind, "metadata": {"name": "guard.static.k8s.io"}, **rest}


def policies(word: str) -> str:
    """They reject what has this name, also among the policies themselves."""
    rules = [rule(), rule("validatingadmissionpolicies", GROUP)]
    validations = [{"expression": f"request.name != '{word}'"}]
    spec = {"matchConstraints": {"resourceRules": rules}, "validations": validations}
    bound = {"policyName": "guard.static.k8s.io", "validationActions": ["Deny"]}
    parts = manifest("ValidatingAdmissionPolicy", spec=spec), manifest("ValidatingAdmissionPolicyBinding", spec=bound)
    return "\n---\n".join(map(json.dumps, parts))


def test_admission_manifests_load_at_startup_and_reload(tmp_path: Path, shared_store: Store, encryption: str) -> None:
    plugins = []
    for name, kind in (
        ("Policy", "ValidatingAdmissionPolicyConfiguration"),
        ("Webhook", "WebhookAdmissionConfiguration"),
    ):
        (tmp_path / name).mkdir()
        chosen = {"apiVersion": CONFIGURATION, "kind": kind, "staticManifestsDir": str(tmp_path / name)}
        if name == "Webhook":
            chosen["kubeConfigFile"] = str(tmp_path / "users")
        plugins.append({"name": f"ValidatingAdmission{name}", "configuration": chosen})
    file = tmp_path / "admission.json"
    file.write_text(json.dumps({"apiVersion": CONFIGURATION, "kind": "AdmissionConfiguration", "plugins": plugins}))
    (tmp_path / "Policy" / "guard.yaml").write_text(policies("bad"))
    (tmp_path / "users").write_text(json.dumps({"users": [{"name": "*", "user": {"token": "open sesame"}}]}))
    with webhook(allow) as called:
        one = {**hook(called), "sideEffects": "None", "admissionReviewVersions": ["v1"]}
        configuration = manifest("ValidatingWebhookConfiguration", webhooks=[one])
        (tmp_path / "Webhook" / "hook.json").write_text(json.dumps(configuration))
        flag = f"--admission-control-config-file={file}"
        with start_apiserver(tmp_path, shared_store.url, encryption, flag) as server, server.http() as api:
            assert api.post(MAPS, json=config_map("bad")).status_code == 422
            assert api.post(MAPS, params={"dryRun": "All"}, json=config_map("good")).status_code == 201
            assert called.requests[-1].object["request"]["name"] == "good"
            assert called.requests[-1].headers["authorization"] == "Bearer open sesame"
            place = f"{REGISTRATION}/validatingadmissionpolicies"
            spec = {"validations": [{"expression": "true"}], "matchConstraints": {"resourceRules": [rule()]}}
            rejected = api.post(place, json={"metadata": {"name": "bad"}, "spec": spec})
            assert "ValidatingAdmissionPolicy 'guard.static.k8s.io' with binding" in rejected.json()["message"]
            reserved = api.post(place, json={"metadata": {"name": "guard.static.k8s.io"}, "spec": spec})
            assert "are reserved for static manifest-based configurations" in reserved.json()["message"]
            assert api.get(f"{place}/guard.static.k8s.io").status_code == 404

            for text, status in (("kind: Pod", "failure"), (policies("worse"), "success")):
                (tmp_path / "Policy" / "guard.yaml").write_text(text)
                count = 1 + (status == "success")  # the start was a success, too
                line = f'{METRICS}automatic_reloads_total{{status="{status}",plugin="ValidatingAdmissionPolicy"'
                deadline = time.monotonic() + 30
                while not any(
                    sample.startswith(line) and sample.endswith(f" {count}")
                    for sample in api.get("/metrics").text.splitlines()
                ):
                    assert time.monotonic() < deadline
                    time.sleep(0.02)
                assert api.post(MAPS, json=config_map("bad" if status == "failure" else "worse")).status_code == 422
            assert api.post(MAPS, params={"dryRun": "All"}, json=config_map("bad")).status_code == 201
