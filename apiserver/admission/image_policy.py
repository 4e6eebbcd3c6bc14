"""The ImagePolicyWebhook plugin: an external backend decides, through an ImageReview, which images pods may use.

The backend is configured by a kubeconfig. If it fails, all pods are denied unless `defaultAllow` is set.
"""

import logging

from msgspec import Struct

from apiserver.admission.chain import PODS, Plugin, PluginDependencies, admission_denied
from apiserver.interfaces import AdmissionRequest
from apiserver.webhooks.client import WebhookError
from apiserver.webhooks.kubeconfig_client import ReviewClient
from component_base.ttl_cache import TtlCache
from serving.config_file import StrictConfig, decode_part

log = logging.getLogger(__name__)
DOMAIN = ".image-policy.k8s.io/"
#: Timeout of a call to the backend.
TIMEOUT_SECONDS = 30.0


class ImagePolicy(StrictConfig, frozen=True):
    """The plugin's `imagePolicy` configuration. For durations, 0 means the default; -1 disables caching or backoff."""

    kubeConfigFile: str
    allowTTL: int = 0
    denyTTL: int = 0
    #: In milliseconds; the others are seconds.
    retryBackoff: int = 0
    defaultAllow: bool = False

    def seconds(self, field: str, default: float, scale: float = 1.0, most: float = 1800.0) -> float:
        """Returns a duration field in seconds. Raises ValueError if it is out of range."""
        given = getattr(self, field)
        if given in (0, -1):
            return 0.0 if given else default
        if not 0 < given * scale <= most:
            raise ValueError(f"imagePolicy.{field}: {given} is not between 1 and {most / scale:.0f}")
        return float(given * scale)


class ImageReviewStatus(Struct):
    allowed: bool = False
    reason: str = ""
    auditAnnotations: dict[str, str] = {}


class ImagePolicyWebhook(Plugin):
    handles = PODS
    subresources = frozenset({"", "ephemeralcontainers"})
    is_default = False
    lacks_configuration = True

    def __init__(self, parts: PluginDependencies) -> None:
        super().__init__(parts)
        self._known: TtlCache[ImageReviewStatus] = TtlCache(parts.clock)

    def configure(self, data: bytes) -> None:
        chosen = decode_part(data, "imagePolicy", ImagePolicy)
        self._is_open = chosen.defaultAllow
        self._remembered = chosen.seconds("denyTTL", 30.0), chosen.seconds("allowTTL", 300.0)
        pause = chosen.seconds("retryBackoff", 0.5, 0.001, 300.0)
        self._client = ReviewClient(chosen.kubeConfigFile, self._clock, TIMEOUT_SECONDS, pause)
        self.lacks_configuration = False

    async def validate(self, request: AdmissionRequest) -> None:
        pod = request.new
        fields = ("ephemeralContainers",) if request.subresource else ("containers", "initContainers")
        images = [{"image": one.get("image", "")} for field in fields for one in pod["spec"].get(field) or ()]
        annotations = pod["metadata"].get("annotations") or {}
        policy_annotations = {key: value for key, value in annotations.items() if DOMAIN in key}
        spec = {"containers": images, "annotations": policy_annotations, "namespace": request.namespace}
        status = self._known.get(spec)
        if status is None:
            review = {"apiVersion": "imagepolicy.k8s.io/v1alpha1", "kind": "ImageReview", "spec": spec}
            try:
                status = await self._client.ask(review, ImageReviewStatus)
            except WebhookError as error:
                log.warning("image policy webhook request failed: %s", error)
                if not self._is_open:
                    raise admission_denied(request, error) from None
                request.annotations[f"imagepolicywebhook{DOMAIN}failed-open"] = "true"
                return
            self._known.put(spec, status, self._remembered[status.allowed])
        for name, value in status.auditAnnotations.items():
            request.annotations[f"imagepolicywebhook{DOMAIN}{name}"] = value
        if not status.allowed:
            denied = f"image policy webhook backend denied one or more images: {status.reason}"
            raise admission_denied(
                request, denied if status.reason else "one or more images rejected by webhook backend"
            )
