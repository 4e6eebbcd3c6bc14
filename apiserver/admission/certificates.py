"""Admission plugins for CertificateSigningRequests (CSRs), ClusterTrustBundles and PodCertificateRequests.

They check the verbs `approve`, `sign` and `attest` on the virtual resource `signers`, granted by signer name or for all
signers of a domain. CertificateSubjectRestriction checks the requested subject.
"""

import base64

from cryptography import x509

from apimachinery import errors, timestamps
from apimachinery.fields import SPEC, STATUS, forbidden, invalid, quote
from apiserver.admission.chain import Plugin, admission_denied
from apiserver.admission.rbac_escalation import only_gc_fields_changed
from apiserver.authz.rbac import MASTERS
from apiserver.interfaces import AdmissionRequest, AuthorizationAttributes, Operation
from component_base.pki import organizations
from kinds.parts.fields import semantic_equal

GROUP = "certificates.k8s.io"
CSR_RESOURCES = frozenset({(GROUP, "certificatesigningrequests")})
CLIENT_SIGNER = "kubernetes.io/kube-apiserver-client"


class _SignerPlugin(Plugin):
    operations = frozenset({Operation.UPDATE})

    async def _is_authorized_for_signer(self, request: AdmissionRequest, verb: str, signer: str) -> bool:
        for name in (signer, f"{signer.partition('/')[0]}/*"):
            if await self._is_authorized(
                AuthorizationAttributes(request.user, verb, "", GROUP, "*", "signers", name=name)
            ):
                return True
        return False

    async def _require_signer_permission(self, request: AdmissionRequest, verb: str, signer: str) -> None:
        if not await self._is_authorized_for_signer(request, verb, signer):
            action = "attest for" if verb == "attest" else f"{verb} requests with"
            raise admission_denied(request, f"user not permitted to {action} signerName {quote(signer)}")


class CertificateApproval(_SignerPlugin):
    """Requires the `approve` permission on a CSR's signer to update its approval subresource."""

    subresources = frozenset({"approval"})
    handles = CSR_RESOURCES

    async def validate(self, request: AdmissionRequest) -> None:
        await self._require_signer_permission(
            request, "approve", ((request.old or {}).get("spec") or {}).get("signerName") or ""
        )


class CertificateSigning(_SignerPlugin):
    """Requires the `sign` permission on a CSR's signer to change its certificate or conditions."""

    subresources = frozenset({"status"})
    handles = CSR_RESOURCES

    async def validate(self, request: AdmissionRequest) -> None:
        before, after = ((obj or {}).get("status") or {} for obj in (request.old, request.obj))
        if any((before.get(key) or None) != (after.get(key) or None) for key in ("certificate", "conditions")):
            await self._require_signer_permission(
                request, "sign", ((request.old or {}).get("spec") or {}).get("signerName") or ""
            )


class ClusterTrustBundleAttest(_SignerPlugin):
    """Requires the `attest` permission on a signer to publish a ClusterTrustBundle for it."""

    handles = frozenset({(GROUP, "clustertrustbundles")})
    operations = Plugin.operations

    async def validate(self, request: AdmissionRequest) -> None:
        signer = request.new["spec"].get("signerName")
        if signer and (request.old is None or not only_gc_fields_changed(request.new, request.old)):
            await self._require_signer_permission(request, "attest", signer)


class PodCertificateSigning(_SignerPlugin):
    """Validates a signer's status update of a PodCertificateRequest. Always enabled."""

    handles = frozenset({(GROUP, "podcertificaterequests")})
    subresources = frozenset({"status"})

    async def validate(self, request: AdmissionRequest) -> None:
        """Checks `notBefore` and the `sign` permission. Raises StatusError 422 naming the field, as upstream does."""
        assert request.old is not None
        status = request.new.get("status") or {}
        signer = request.old["spec"]["signerName"]
        if semantic_equal(status, request.old.get("status") or {}):
            return
        not_before = status.get("notBefore")
        field_error = None
        if not_before and abs(timestamps.parse(not_before) - self._clock.now()) > 300:
            detail = "must be set to within 5 minutes of kube-apiserver's current time"
            field_error = invalid(STATUS.child("notBefore"), not_before, detail)
        elif not await self._is_authorized_for_signer(request, "sign", signer):
            detail = f'User {quote(request.user.name)} is not permitted to "sign" for signer {quote(signer)}'
            field_error = forbidden(SPEC.child("signerName"), detail)
        if field_error is not None:
            raise errors.invalid(GROUP, "PodCertificateRequest", request.name, [field_error])


class CertificateSubjectRestriction(Plugin):
    """Denies CSRs for client certificates in the group system:masters."""

    handles = CSR_RESOURCES
    operations = frozenset({Operation.CREATE})

    async def validate(self, request: AdmissionRequest) -> None:
        if (request.new.get("spec") or {}).get("signerName") != CLIENT_SIGNER:
            return
        if MASTERS in organizations(csr_subject(request)):
            raise admission_denied(request, f"use of {CLIENT_SIGNER} signer with {MASTERS} group is not allowed")


def csr_subject(request: AdmissionRequest) -> x509.Name:
    """Returns the X.509 subject of a CertificateSigningRequest. Raises StatusError 403 if it cannot be parsed."""
    try:
        data = base64.b64decode((request.new.get("spec") or {}).get("request") or "", validate=True)
        return x509.load_pem_x509_csr(data).subject
    except ValueError as error:
        raise admission_denied(request, f"failed to parse CSR: {error}") from error
