"""Makes sure that a container's image is on the node, by its imagePullPolicy, and records upstream's events."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence

from component_base.clock import Clock
from component_base.durations import format_duration
from component_base.rpc import Code
from kubelet import metrics
from kubelet.backoff import Backoff
from kubelet.config_object_cache import FetchedSecret
from kubelet.cri.client import CriClient, CriError
from kubelet.events import NORMAL, WARNING, Events, pod_reference
from kubelet.images.credential_providers import NodeCredentials
from kubelet.images.credentials import Credential, matching_credentials
from kubelet.images.pull_manager import ImagePullManager
from kubelet.pod import Container, Pod
from skiff_pb.cri import runtime_pb2 as cri

#: The sandbox configuration of the pod for which an image is pulled.
Sandbox = cri.PodSandboxConfig | None
#: Images with such names were made on the node, for all pods. No registry has them, so a pull only finds the local
#: image. It is not recorded, or the image would count as pulled with somebody's credentials under its other names.
LOCAL_IMAGES = "skiff.local/"


class LaunchError(Exception):
    """A container cannot be started. `reason` is its waiting reason; `retry_at` the next attempt's time
    (0: at once).
    """

    def __init__(self, reason: str, message: str, retry_at: float = 0.0) -> None:
        super().__init__(message)
        self.reason, self.message, self.retry_at = reason, message, retry_at


class ImagePuller:
    """Pulls images according to imagePullPolicy, with credentials, back-off and a concurrency limit."""

    def __init__(
        self,
        images: CriClient,
        access: ImagePullManager,
        events: Events,
        clock: Clock,
        own: NodeCredentials,
        parallel: int,
    ) -> None:
        self._images, self._access, self._events, self._clock = images, access, events, clock
        self._own = own
        self._slots = asyncio.Semaphore(parallel)
        self._backoff = Backoff()
        self._failed_at: dict[str, tuple[float, str]] = {}

    async def ensure(
        self, pod: Pod, container: Container, secrets: Callable[[], Awaitable[list[FetchedSecret]]], sandbox: Sandbox
    ) -> cri.Image:
        """Returns a container's image, pulling it if necessary. Raises LaunchError."""
        image = container.image
        if ":" not in image.rpartition("/")[2] and "@" not in image:
            image += ":latest"  # the default tag
        reference = pod_reference(pod, container)
        policy = container.imagePullPolicy or ("Always" if image.endswith(":latest") else "IfNotPresent")
        try:
            present = await self._images.image_status(image)
        except CriError as failure:
            reason, message = "ImageInspectError", f'Failed to inspect image "{image}": {failure}'
            if failure.code is Code.INVALID_ARGUMENT:
                reason, message = "InvalidImageName", f'couldn\'t parse image name "{image}": {failure.message}'
            self._events.event(reference, WARNING, "InspectFailed", message)
            raise LaunchError(reason, message, self._clock.now() + 10) from failure

        known: list[Credential] | None = None

        async def credentials() -> Sequence[Credential]:
            nonlocal known
            if known is None:
                known = matching_credentials(image, await secrets())
                known += await self._own.matching(image, pod)
            return known

        here = present if policy != "Always" else None
        if here is not None and (
            image.startswith(LOCAL_IMAGES) or await self._access.is_open(container.image, here.id, credentials)
        ):
            text = f'Container image "{container.image}" already present on machine and can be accessed by the pod'
            self._events.event(reference, NORMAL, "Pulled", text)
            return here
        # A pod that may not use the image gets the same response as for an absent one, and does not learn of it.
        if policy == "Never":
            message = f'Container image "{container.image}" is not present with pull policy of Never'
            self._events.event(reference, WARNING, "ErrImageNeverPull", message)
            raise LaunchError("ErrImageNeverPull", message, self._clock.now() + 10)
        key = f"{pod.uid}_{container.image}"
        failed_at, why = self._failed_at.get(key, (0.0, ""))
        now = self._clock.now()
        until = self._backoff.until(key, failed_at, now)
        if why and until > now:
            message = f'Back-off pulling image "{container.image}"'
            self._events.event(reference, NORMAL, "BackOff", message)
            raise LaunchError("ImagePullBackOff", f"{message}: {why}", until)
        return await self._pull(pod, container, image, await credentials(), sandbox)

    async def _pull(
        self, pod: Pod, container: Container, image: str, credentials: Sequence[Credential], sandbox: Sandbox
    ) -> cri.Image:
        key = f"{pod.uid}_{container.image}"
        reference = pod_reference(pod, container)
        self._events.event(reference, NORMAL, "Pulling", f'Pulling image "{container.image}"')
        queued_at = self._clock.monotonic()
        async with self._slots:
            began = self._clock.monotonic()
            try:
                present = await self._fetch(container.image, image, credentials, sandbox)
            except (CriError, OSError) as failure:
                now = self._clock.now()
                self._backoff.next(key, now, now)
                why = str(failure).removeprefix("rpc error: code = Unknown desc = ")
                self._failed_at[key] = (now, f"ErrImagePull: {why}")
                self._events.event(reference, WARNING, "Failed", f'Failed to pull image "{container.image}": {why}')
                raise LaunchError("ErrImagePull", why, self._backoff.until(key, now, now)) from failure
        ended = self._clock.monotonic()
        size = next((label for above, label in metrics.IMAGE_SIZES if present.size > above), "N/A")
        metrics.PULL_SECONDS.observe(ended - began, size)
        self._backoff.forget(key)
        self._failed_at.pop(key, None)
        took, waited = (format_duration(round(ended - start, 3)) for start in (began, queued_at))
        text = (
            f'Successfully pulled image "{container.image}" in {took} '
            f"({waited} including waiting). Image size: {present.size} bytes."
        )
        self._events.event(reference, NORMAL, "Pulled", text)
        return present

    async def _fetch(self, name: str, image: str, credentials: Sequence[Credential], sandbox: Sandbox) -> cri.Image:
        """Pulls an image and records the credentials under `name`, the image's name in the pod spec."""
        if image.startswith(LOCAL_IMAGES):
            await self._images.pull(image, None, sandbox)
            return await self._present(image)
        await self._access.begin_pull(name)
        try:
            used = await self._try_credentials(image, credentials, sandbox)
            present = await self._present(image)
        except asyncio.CancelledError:
            self._access.interrupt_pull(name)
            raise
        except CriError:
            await self._access.abandon_pull(name)
            raise
        await self._access.end_pull(name, present.id, used)
        return present

    async def _present(self, image: str) -> cri.Image:
        present = await self._images.image_status(image)
        if present is None:
            raise CriError(Code.UNKNOWN, f"image {image} is missing right after its pull")
        return present

    async def _try_credentials(
        self, image: str, credentials: Sequence[Credential], sandbox: Sandbox
    ) -> Credential | None:
        """Pulls with each credential in turn and returns the first that works; None for an anonymous pull."""
        for credential in credentials[:-1]:
            with contextlib.suppress(CriError):
                await self._images.pull(image, credential.auth, sandbox)
                return credential
        last = credentials[-1] if credentials else None
        await self._images.pull(image, last.auth if last else None, sandbox)
        return last

    def forget(self, uid: str) -> None:
        for key in [k for k in self._failed_at if k.startswith(f"{uid}_")]:
            del self._failed_at[key]
            self._backoff.forget(key)
