"""Scores `skiffctl why` on applications with real nginx, Redis, PostgreSQL and Flask: `make test SUITE=why`.

A cause counts as named if the exit code is 1 and the output matches. The namespaces' names reveal nothing.
"""

import json
import re
import sys
import time
from functools import partial
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, Kubectl
from tests.e2e.why_trial.applications import ALL_READY, HEALTHY, NOT_READY
from tests.e2e.why_trial.manifests import load_images
from tests.support.waiting import TIMEOUT_FACTOR

pytestmark = pytest.mark.opt_in
BATCH = 10
SETTLE_SECONDS = 90
MIN_NAMED = 24
MAX_FALSE_ALARMS = 1


@pytest.mark.timeout(2400)
def test_score(cluster: Cluster, newest: Kubectl, tmp_path: Path) -> None:
    load_images(cluster, tmp_path)
    cases = [(f"trial-{number}", case) for number, case in enumerate([*NOT_READY, *ALL_READY, *HEALTHY], 1)]
    named = false_alarms = 0
    for start in range(0, len(cases), BATCH):
        batch = dict(cases[start : start + BATCH])
        for namespace, case in batch.items():
            newest("create", "namespace", namespace)
            create = partial(newest, "create", "-n", namespace, "--validate=false", "-f-")
            quotas = [obj for obj in case.objects if obj["kind"] == "ResourceQuota"]
            for quota in quotas:  # it is enforced only once it has a status
                create(input=json.dumps(quota))
                newest("wait", "-n", namespace, "quota", "--all", "--for=jsonpath={.status.hard}")
            create(input="\n".join(json.dumps(obj) for obj in case.objects if obj not in quotas))
        time.sleep(SETTLE_SECONDS * TIMEOUT_FACTOR)
        for namespace, case in batch.items():
            result = cluster.run(sys.executable, "-m", "skiff.ctl", "-n", namespace, "why", check=False)
            output = result.stdout + result.stderr
            assert "s3cr3t" not in output
            if case.expect:
                is_right = result.returncode == 1 and re.search(case.expect, output) is not None
                named += is_right
            else:
                is_right = result.returncode != 1
                false_alarms += not is_right
            pods = newest("get", "pods", "-n", namespace, "--no-headers").stdout
            verdict = "right" if is_right else "WRONG"
            print(f"== {namespace} {verdict}, exit code {result.returncode}: {case.cause}\n{pods}{output}", flush=True)
        newest("delete", "namespace", *batch, "--wait=false")
    print(f"named {named} of {len(NOT_READY + ALL_READY)}; alarms on {false_alarms} of {len(HEALTHY)} healthy")
    assert named >= MIN_NAMED
    assert false_alarms <= MAX_FALSE_ALARMS
