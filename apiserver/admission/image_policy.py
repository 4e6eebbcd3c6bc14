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
from serving.config_file import StrictConfig, decode_legacy_config_field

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

    def duration_seconds(self, field: str, default: float, scale: float = 1.0, maximum: float = 1800.0) -> float:
        """Returns a duration field in seconds. Raises ValueError if it is out of range."""
        value = getattr(self, field)
        if value in (0, -1):
            return 0.0 if value else default
        if not 0 < value * scale <= maximum:
            raise ValueError(f"imagePolicy.{field}: {value} is not between 1 and {maximum / scale:.0f}")
        return float(value * scale)


class ImageReviewStatus(Struct):
    allowed: bool = False
    reason: str = ""
    auditAnnotations: dict[str, str] = {}


class ImagePolicyWebhook(Plugin):
    handles = PODS
    subresources = frozenset({"", "ephemeralcontainers"})
    enabled_by_default = False
    lacks_configuration = True

    def __init__(self, dependencies: PluginDependencies) -> None:
        super().__init__(dependencies)
        self._cache: TtlCache[ImageReviewStatus] = TtlCache(dependencies.clock)

    def configure(self, data: bytes) -> None:
        config = decode_legacy_config_field(data, "imagePolicy", ImagePolicy)
        self._default_allow = config.defaultAllow
        self._cache_ttls = config.duration_seconds("denyTTL", 30.0), config.duration_seconds("allowTTL", 300.0)
        backoff = config.duration_seconds("retryBackoff", 0.5, 0.001, 300.0)
        self._client = ReviewClient(config.kubeConfigFile, self._clock, TIMEOUT_SECONDS, backoff)
        self.lacks_configuration = False

    async def validate(self, request: AdmissionRequest) -> None:
        pod = request.new
        fields = ("ephemeralContainers",) if request.subresource else ("containers", "initContainers")
        images = [
            {"image": container.get("image", "")} for field in fields for container in pod["spec"].get(field) or ()
        ]
        annotations = pod["metadata"].get("annotations") or {}
        policy_annotations = {key: value for key, value in annotations.items() if DOMAIN in key}
        spec = {"containers": images, "annotations": policy_annotations, "namespace": request.namespace}
        status = self._cache.get(spec)
        if status is None:
            review = {"apiVersion": "imagepolicy.k8s.io/v1alpha1", "kind": "ImageReview", "spec": spec}
            try:
                status = await self._client.send_review(review, ImageReviewStatus)
            except WebhookError as error:
                log.warning("image policy webhook request failed: %s", error)
                if not self._default_allow:
                    raise admission_denied(request, error) from None
                request.annotations[f"imagepolicywebhook{DOMAIN}failed-open"] = "true"
                return
            self._cache.put(spec, status, self._cache_ttls[status.allowed])
        for name, value in status.auditAnnotations.items():
            request.annotations[f"imagepolicywebhook{DOMAIN}{name}"] = value
        if not status.allowed:
            message = f"image policy webhook backend denied one or more images: {status.reason}"
            raise admission_denied(
                request, message if status.reason else "one or more images rejected by webhook backend"
            )
