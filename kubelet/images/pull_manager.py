"""Records with which credentials images were pulled, and decides whether a pod may use one without a pull."""

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Sequence

from apimachinery import timestamps
from component_base.clock import Clock
from contracts.loaded_images import LOADED_ANNOTATION
from kubelet.images.credentials import RegistryCredential
from kubelet.images.pull_records import (
    MAX_SECRETS,
    VERSION,
    CredentialVerificationPolicy,
    ImagePullCredentials,
    ImagePulledRecord,
    PullIntent,
    PullRecords,
    PullSecretRef,
    ServiceAccountRef,
    image_repository,
    matching_secret,
    with_pull_credentials,
)
from skiff_pb.cri import runtime_pb2 as cri

log = logging.getLogger(__name__)


def _full_names(name: str) -> set[str]:
    """Returns the names that a runtime may expand an image name to."""
    return {name, f"docker.io/{name}", f"docker.io/library/{name}"}


def _is_preloaded(image: str, found: cri.Image, record: ImagePulledRecord) -> bool:
    """Returns whether a pod's image name is a tag of `found`, of a repository that it was never pulled from."""
    tag = image if image_repository(image) != image else f"{image}:latest"
    repositories = set(map(image_repository, _full_names(tag).intersection(found.repo_tags)))
    pulled = set(map(image_repository, found.repo_digests)).union(*map(_full_names, record.credentialMapping))
    return bool(repositories) and repositories.isdisjoint(pulled)


class ImagePullManager:
    """Tracks which credentials pulled each image, to decide which pods may reuse it (KEP-2535)."""

    def __init__(self, records: PullRecords, verification: CredentialVerificationPolicy, clock: Clock) -> None:
        self._records = records
        self._verification = verification
        self._clock = clock
        #: Held while a record is read, changed and written.
        self._lock = asyncio.Lock()
        #: The number of running pulls for each image.
        self._pulls: Counter[str] = Counter()

    async def is_accessible(
        self, image: str, found: cri.Image, credentials: Callable[[], Awaitable[Sequence[RegistryCredential]]]
    ) -> bool:
        """Returns whether a pod may use the image that was `found` on the node under the name `image`, without a pull.

        `credentials` fetches the pod's registry credentials and is only called if they are needed.
        """
        try:
            record, pulled_by_us = await asyncio.to_thread(self._read_record, image, found)
        except (OSError, ValueError) as error:
            log.warning("the record of image %s cannot be read, so it is pulled again: %s", image, error)
            return False
        if not self._verification.requires_verification(image, pulled_by_us):
            return True
        access = record.credentialMapping.get(image_repository(image)) if record is not None else None
        if access is None or access.nodePodsAccessible:
            return access is not None
        if not access.kubernetesSecrets and not access.kubernetesServiceAccounts:
            return False
        sources = [credential.source for credential in await credentials()]
        if not set(access.kubernetesServiceAccounts).isdisjoint(sources):
            return True
        matched_secret = matching_secret(access, [source for source in sources if isinstance(source, PullSecretRef)])
        if matched_secret is None:
            return False
        if matched_secret not in access.kubernetesSecrets and len(access.kubernetesSecrets) < MAX_SECRETS:
            await self._record_access(image, found.id, ImagePullCredentials(kubernetesSecrets=(matched_secret,)))
        return True

    def _read_record(self, image: str, found: cri.Image) -> tuple[ImagePulledRecord | None, bool]:
        # Records are kept by ID. Whoever pulls a copy of a preloaded image must not lock out its users.
        if LOADED_ANNOTATION in found.spec.annotations:
            return None, False
        record = self._records.pulled.get(found.id)
        # Other runtimes and `ctr` do not mark what they have loaded, so only a tag can show it.
        if record is not None and _is_preloaded(image, found, record):
            record = None
        return record, record is not None or self._records.intents.get(image) is not None

    async def begin_pull(self, image: str) -> None:
        """Records the intent to pull an image. Raises OSError, in which case the pull must not start."""
        async with self._lock:
            await asyncio.to_thread(self._records.intents.put, image, PullIntent(image=image, apiVersion=VERSION))
            self._pulls[image] += 1

    async def end_pull(self, image: str, image_ref: str, credential: RegistryCredential | None) -> None:
        """Records a successful pull and its credentials; `credential` is None for an anonymous pull."""
        match credential.source if credential is not None else None:
            case PullSecretRef() as secret:
                access = ImagePullCredentials(kubernetesSecrets=(secret,))
            case ServiceAccountRef() as account:
                access = ImagePullCredentials(kubernetesServiceAccounts=(account,))
            case None:
                access = ImagePullCredentials(nodePodsAccessible=True)
        if await self._record_access(image, image_ref, access):
            await self.abandon_pull(image)

    async def abandon_pull(self, image: str) -> None:
        """Records that an image pull has failed, by deleting its ImagePullIntent file unless another pull of the image
        is running.
        """
        async with self._lock:
            self.interrupt_pull(image)
            if image not in self._pulls:
                await asyncio.to_thread(self._records.intents.delete, image)

    def interrupt_pull(self, image: str) -> None:
        """Records that an image pull was cancelled.

        Its ImagePullIntent file is kept, since the container runtime may still finish the pull.
        """
        self._pulls[image] -= 1
        if self._pulls[image] <= 0:
            del self._pulls[image]

    async def _record_access(self, image: str, image_ref: str, access: ImagePullCredentials) -> bool:
        async with self._lock:
            try:
                await asyncio.to_thread(self._update_record, image, image_ref, access)
            except (OSError, ValueError) as error:
                log.error("cannot write the pull record of image %s: %s", image, error)
                return False
            return True

    def _update_record(self, image: str, image_ref: str, access: ImagePullCredentials) -> None:
        try:
            record = self._records.pulled.get(image_ref)
        except ValueError:
            record = None
        updated = with_pull_credentials(
            record, image_ref, image_repository(image), access, timestamps.format(self._clock.now())
        )
        self._records.pulled.put(image_ref, updated)

    async def recover(self, images: Sequence[cri.Image]) -> None:
        """Records images whose pull began before a restart as pulled by the kubelet, with unknown credentials."""
        for image in [intent.image for intent in await asyncio.to_thread(self._records.intents.all)]:
            for candidate in images:
                if image in (*candidate.repo_tags, *candidate.repo_digests) and await self._record_access(
                    image, candidate.id, ImagePullCredentials()
                ):
                    await asyncio.to_thread(self._records.intents.delete, image)

    async def prune(self, present: Collection[str], before: float) -> None:
        """Deletes the pull records of removed images. `present` holds the image IDs that existed at time `before`."""
        async with self._lock:
            await asyncio.to_thread(self._prune, present, before)

    def _prune(self, present: Collection[str], before: float) -> None:
        for record in self._records.pulled.all():
            # Record timestamps have a resolution of one second.
            if record.imageRef not in present and timestamps.parse(record.lastUpdatedTime) < int(before):
                self._records.pulled.delete(record.imageRef)
