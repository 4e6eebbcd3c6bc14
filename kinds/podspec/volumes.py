"""Validation of a pod's volumes and of the paths inside them."""

from collections.abc import Sequence

from apimachinery import Obj, names
from apimachinery.fields import Errors, FieldError, Path, duplicate, forbidden, invalid, required
from apimachinery.quantity import ZERO, Quantity
from kinds.parts.field_rules import TypeValidator
from kinds.parts.formats import unreserved_path
from kinds.parts.signers import max_expiration_seconds
from kinds.podspec import in_tree_volumes, pvc_validation
from kinds.podspec.environment import DOWNWARD_FIELDS, container_resource, object_field

DUPLICATE_PATH = "conflicting duplicate paths"
#: In the order in which upstream looks for them: the first one counts.
SOURCES = (
    "emptyDir", "hostPath", "gitRepo", "gcePersistentDisk", "awsElasticBlockStore", "secret", "nfs", "iscsi",
    "glusterfs", "flocker", "persistentVolumeClaim", "rbd", "cinder", "cephfs", "quobyte", "downwardAPI", "fc",
    "flexVolume", "configMap", "azureFile", "vsphereVolume", "photonPersistentDisk", "portworxVolume", "azureDisk",
    "storageos", "projected", "scaleIO", "csi", "ephemeral", "image",
)  # fmt: skip
_CERTIFICATE_FILES = ("credentialBundlePath", "keyPath", "certificateChainPath")


def volumes(listed: Sequence[Obj], pod_name: str, path: Path) -> tuple[dict[str, Obj], Errors]:
    """Validates a pod's volumes; returns the valid volumes by name, and the errors of the others."""
    found: list[FieldError] = []
    valid: dict[str, Obj] = {}
    created = {f"{pod_name}-{one.get('name', '')}" for one in listed if one.get("ephemeral") and pod_name}
    for place, one in path.items(listed):
        name = one.get("name") or ""
        wrong = [*volume_source(one, place, pod_name)]
        if name in valid:
            wrong.append(duplicate(place.child("name"), name))
        if wrong:
            found += wrong
        else:
            valid[name] = one
        claim = (one.get("persistentVolumeClaim") or {}).get("claimName")
        if claim and claim in created:
            detail = "must not reference a PVC that gets created for an ephemeral volume"
            found.append(invalid(place.child("persistentVolumeClaim").child("claimName"), claim, detail))
    return valid, found


def volume_source(volume: Obj, path: Path, pod_name: str) -> Errors:
    """Validates that a volume has exactly one valid source."""
    kinds = [kind for kind in filter(volume.__contains__, SOURCES) if volume[kind] is not None]
    yield from _volume({field: value for field, value in volume.items() if field not in kinds[1:]}, path)
    for kind in kinds[1:]:
        yield forbidden(path.child(MISSPELT.get(kind, kind)), "may not specify more than 1 volume type")
    if kinds[:1] == ["ephemeral"] and pod_name and volume.get("name"):
        claim, place = f"{pod_name}-{volume['name']}", path.child("name")
        wrong = names.dns1123_subdomain(claim)
        yield from [invalid(place, volume["name"], f'PVC name "{claim}": {text}') for text in wrong]
    iscsi = volume.get("iscsi")
    if iscsi and iscsi.get("initiatorName") and len(f"{volume.get('name')}:{iscsi.get('targetPortal')}") > 64:
        detail = (
            "Total length of <volume name>:<iscsi.targetPortal> must be under 64 characters "
            "if iscsi.initiatorName is specified."
        )
        yield invalid(path.child("name"), volume.get("name"), detail)
    if not kinds:
        yield required(path, "must specify a volume type")


def _empty_dir(source: Obj, path: Path) -> Errors:
    fits = Quantity.parse(source.get("sizeLimit") or "0") >= ZERO
    return [] if fits else [forbidden(path.child("sizeLimit"), "SizeLimit field must be a valid resource quantity")]


def nfs(source: Obj, path: Path) -> Errors:
    target = source.get("path") or ""
    return [] if target.startswith("/") else [invalid(path.child("path"), target, "must be an absolute path")]


def _downward_api(source: Obj, path: Path) -> Errors:
    """Upstream's errors name the source, not its item."""
    return [error for item in source.get("items") or () for error in _downward_file(item, path)]


_downward_file = TypeValidator(
    "core.v1.DownwardAPIVolumeFile",
    {
        "ObjectFieldSelector": lambda reference, path: object_field(reference, DOWNWARD_FIELDS, path),
        "ResourceFieldSelector": lambda reference, path: container_resource(reference, path, in_volume=True),
    },
)


def _csi(source: Obj, path: Path) -> Errors:
    name = (source.get("nodePublishSecretRef") or {}).get("name") or ""
    if not name:
        return [required(path.child("nodePublishSecretRef", "name"))] if "nodePublishSecretRef" in source else []
    return [invalid(path.child("name"), name, text) for text in names.dns1123_subdomain(name)]


def _projected(source: Obj, path: Path) -> Errors:
    """Validates a projected volume. Its sources share one directory, so paths must be unique."""
    taken: set[str] = set()

    def take(target: str, shown: str) -> Errors:
        if target in taken:
            yield invalid(path, shown, DUPLICATE_PATH)
        taken.add(target)

    for place, part in path.each(source, "sources"):
        for kind in ("secret", "configMap", "downwardAPI"):
            for item in (part.get(kind) or {}).get("items") or ():
                if item.get("path"):
                    yield from take(
                        item["path"], item["path"] if kind == "downwardAPI" else part[kind].get("name") or ""
                    )
        if (token := part.get("serviceAccountToken")) is not None:
            where = path.child("path")
            yield from unreserved_path(token["path"], where) if token.get("path") else [required(where)]
        if (bundle := part.get("clusterTrustBundle")) is not None:
            if bundle.get("signerName") == "" and bundle.get("name") is None:
                yield required(place.child("clusterTrustBundle", "signerName"), "must be a valid signer name")
            yield from take(bundle.get("path") or "", bundle.get("path") or "")
        if (certificate := part.get("podCertificate")) is not None:
            for field in _CERTIFICATE_FILES:
                yield from take(certificate[field], certificate[field]) if certificate.get(field) else ()
        if sum(one is not None for one in part.values()) > 1:
            yield forbidden(place, "may not specify more than 1 volume type per source")


def _certificate(source: Obj, path: Path) -> Errors:
    limit, seconds = max_expiration_seconds(source.get("signerName") or ""), source.get("maxExpirationSeconds") or 0
    place = path.child("maxExpirationSeconds")
    return [invalid(place, seconds, f"if provided, maxExpirationSeconds must be <= {limit}")] if seconds > limit else []


_volume = TypeValidator(
    "core.v1.Volume",
    {
        **pvc_validation.PARTS,
        **in_tree_volumes.PARTS,
        "CSIVolumeSource": _csi,
        "PodCertificateProjection": _certificate,
        "DownwardAPIProjection": _downward_api,
        "DownwardAPIVolumeSource": _downward_api,
        "EmptyDirVolumeSource": _empty_dir,
        "NFSVolumeSource": nfs,
        "ProjectedVolumeSource": _projected,
    },
    repeats=True,
)
#: Upstream's errors use other names for a few sources.
MISSPELT = {"cephfs": "cephFS", "downwardAPI": "downwarAPI"}
