"""ClusterTrustBundles and PodCertificateRequests: valid ones, and the messages for others."""

from __future__ import annotations

import base64
import copy

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from apimachinery import Obj
from kinds import table, validation, write_strategy
from kinds.resources import require
from tests.support.pod_signer import NAME, Signer, stub
from tests.unit.kinds.prepared_objects import created, merged, new, updated

BUNDLES = require("certificates.k8s.io/v1", "clustertrustbundles")
REQUESTS = require("certificates.k8s.io/v1", "podcertificaterequests")
NOW = 1_800_000_000.0
SIGNER = Signer(NOW)
TRUST = SIGNER.authority
LEAF = SIGNER.status(
    {"metadata": {"namespace": "x"}, "spec": {"serviceAccountName": "a", "stubPKCS10Request": stub()}}, NOW
)
_RIGHT = base64.b64decode(stub(ed25519.Ed25519PrivateKey.generate()))
FORGED = base64.b64encode(_RIGHT[:-9] + bytes([_RIGHT[-9] ^ 1]) + _RIGHT[-8:]).decode()
ALONE = LEAF["certificateChain"].removesuffix(TRUST)


def make_request(**spec: object) -> Obj:
    uids = {"podUID": "1", "nodeUID": "2", "serviceAccountUID": "3"}
    names = {"podName": "p", "nodeName": "n", "serviceAccountName": "default", "signerName": NAME}
    return {"spec": {**uids, **names, "stubPKCS10Request": stub(), **spec}}


@pytest.mark.parametrize(
    ("name", "signer", "text", "complaints"),
    [
        ("any", "", TRUST, []),
        ("example.com:pods:v1", NAME, f"see {NAME}\n{TRUST}", []),
        ("example.com:pods:v1", "", TRUST, ['must not have ":" in its name']),
        ("v1", NAME, TRUST, ["must be named with prefix example.com:pods:"]),
        ("any", "", "", ["at least one trust anchor must be provided"]),
        ("any", "", TRUST * 2, ["duplicate trust anchor (indices [0 1])"]),
        ("any", "", ALONE + TRUST, ["entry 0 does not have the CA bit set"]),
        ("any", "", TRUST.replace("CERTIFICATE", "THING"), ["entry 0 has bad block type: THING"]),
        ("any", "", TRUST.replace("-----\n", "-----\na: b\n\n", 1), ["entry 0 has PEM block headers"]),
        ("any", "", TRUST.replace("MII", "AII"), ["entry 0 does not parse as X.509"]),
        ("any", "", TRUST * 4000, ["Too long"]),
    ],
)
def test_bundles(name: str, signer: str, text: str, complaints: list[str]) -> None:
    errors = created(BUNDLES, {"metadata": {"name": name}, "spec": {"signerName": signer, "trustBundle": text}})
    assert len(errors) == len(complaints)
    assert all(complaint in one for complaint, one in zip(complaints, errors, strict=True))


def test_bundle_signer_is_immutable_and_content_ratcheted() -> None:
    body = {"metadata": {"name": "any"}, "spec": {"trustBundle": "from an older server"}}
    assert updated(BUNDLES, body, {"metadata": {"labels": {"a": "b"}}}) == []
    assert len(updated(BUNDLES, body, {"spec": {"trustBundle": "new"}})) == 1
    errors = updated(BUNDLES, body, {"spec": {"signerName": NAME}})
    assert errors[-1] == f'spec.signerName: Invalid value: "{NAME}": field is immutable'


@pytest.mark.parametrize(
    ("spec", "complaint"),
    [
        ({}, ""),
        ({"stubPKCS10Request": stub(ed25519.Ed25519PrivateKey.generate())}, ""),
        ({"stubPKCS10Request": stub(ec.generate_private_key(ec.SECP256K1()))}, "must use curve P256, P384, or P521"),
        ({"stubPKCS10Request": stub(rsa.generate_private_key(65537, 2048))}, "must have modulus size 3072 or 4096"),
        ({"stubPKCS10Request": FORGED}, "spec.stubPKCS10Request: Invalid value: invalid signature"),
        ({"stubPKCS10Request": "AAAA"}, "spec.stubPKCS10Request: Invalid value: must be a valid PKCS#10 CSR"),
        ({"stubPKCS10Request": ""}, "spec.stubPKCS10Request: Required value"),
        ({"signerName": "pods"}, "spec.signerName: "),
        ({"podName": ""}, "spec.podName: "),
        ({"nodeUID": ""}, 'spec.nodeUID: Invalid value: "": must not be empty'),
        ({"serviceAccountUID": "u" * 129}, "spec.serviceAccountUID: Too long"),
        ({"maxExpirationSeconds": 91 * 86400}, ""),
        ({"maxExpirationSeconds": 3599}, "must be in the range [3600, 7862400]"),
        ({"maxExpirationSeconds": 86401, "signerName": "kubernetes.io/x"}, "must be in the range [3600, 86400]"),
        ({"unverifiedUserAnnotations": {"a": "b"}}, "must be a domain-prefixed key"),
    ],
)
def test_requests(spec: Obj, complaint: str) -> None:
    errors = created(REQUESTS, make_request(**spec))
    assert len(errors) == bool(complaint)
    assert all(complaint in error for error in errors)


def test_request_defaults_to_one_day_and_is_immutable() -> None:
    assert new(REQUESTS, make_request())["spec"]["maxExpirationSeconds"] == 86400
    assert updated(REQUESTS, make_request(), {"metadata": {"labels": {"a": "b"}}}) == []
    assert "field is immutable" in updated(REQUESTS, make_request(), {"spec": {"podUID": "9"}})[0]


def status_update_errors(old: Obj, status: Obj) -> list[str]:
    obj = merged(copy.deepcopy(old), {"status": status})
    write_strategy.prepare_subresource_update(REQUESTS, "status", obj, old, NOW)
    return [str(error) for error in validation.validate_subresource_update(REQUESTS, "status", obj, old)]


@pytest.mark.parametrize(
    ("change", "complaint"),
    [
        ({}, ""),
        ({"conditions": []}, "status is immutable unless transitioning to"),
        ({"certificateChain": ""}, "must contain at least one certificate"),
        ({"certificateChain": TRUST}, "leaf certificate was not issued to the requested public key"),
        ({"notBefore": None}, "status.notBefore: Required value"),
        ({"notBefore": "2027-01-15T08:00:01Z"}, "must be set to the leaf certificate's NotBefore"),
        ({"notAfter": "2027-01-15T08:00:01Z"}, "must be set to the leaf certificate's NotAfter"),
        ({"beginRefreshAt": "2027-01-15T08:09:59Z"}, "must be at least 10 minutes after status.notBefore"),
        ({"beginRefreshAt": "2027-01-15T08:50:01Z"}, "must be at least 10 minutes before status.notAfter"),
    ],
)
def test_certificates(change: Obj, complaint: str) -> None:
    old = new(REQUESTS, make_request())
    old["metadata"]["resourceVersion"] = "1"
    errors = status_update_errors(old, {**SIGNER.status(old, NOW), **change})
    assert len(errors) == bool(complaint), errors
    assert all(complaint in error for error in errors)


@pytest.mark.parametrize(("seconds", "complaint"), [(3599, "must be >= 1 hour"), (86401, "must be <= spec.max")])
def test_certificate_lifetime_matches_request(seconds: int, complaint: str) -> None:
    old = new(REQUESTS, make_request())
    old["metadata"]["resourceVersion"] = "1"
    (found,) = status_update_errors(old, SIGNER.status(old, NOW, seconds))
    assert complaint in found


def test_issued_status_is_final() -> None:
    old = new(REQUESTS, make_request())
    old["metadata"]["resourceVersion"] = "1"
    issued = SIGNER.status(old, NOW)
    denied = {"conditions": [{**issued["conditions"][0], "type": "Denied"}]}
    assert status_update_errors(old, denied) == []
    assert "must be empty when denying" in status_update_errors(old, {**issued, **denied})[0]
    assert status_update_errors(old, {"conditions": [{"type": "Approved"}]})[0].startswith(
        'status.conditions.[0].type: Unsupported value: "Approved"'
    )
    both = [*issued["conditions"], *denied["conditions"]]
    assert "There may be at most one condition" in status_update_errors(old, {**issued, "conditions": both})[0]
    assert "immutable after" in status_update_errors({**old, "status": denied}, issued)[0]


def test_table_columns() -> None:
    obj = new(REQUESTS, make_request(unverifiedUserAnnotations={"example.com/a": "b"}))
    assert table.row(REQUESTS, obj, NOW) == ["x", "p", "default", "n", NAME, "Pending", "example.com/a=b"]
    assert table.row(REQUESTS, {**obj, "status": SIGNER.status(obj, NOW)}, NOW)[5] == "Issued"
    assert [table.row(BUNDLES, item, NOW) for item in (obj, {"metadata": {"name": "b"}})] == [
        ["x", NAME],
        ["b", "<none>"],
    ]
