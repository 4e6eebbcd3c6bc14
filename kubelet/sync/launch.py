"""Starts one container: image, environment, mounts, create, start, postStart. Errors have its waiting reason."""

import contextlib
import json
import logging
import secrets as entropy
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from msgspec import structs

from apimachinery.errors import StatusError
from component_base.isolated_io import isolated
from component_base.rpc import Code
from kubeclient.failures import failures
from kubelet import metrics
from kubelet.config_object_cache import FetchedSecret, fetch_secret
from kubelet.containers.config import VOLUME_IMAGES, container_config, log_directory
from kubelet.containers.config_inputs import ConfigError
from kubelet.containers.dns import host_name_and_domain, host_network_hosts_file, hosts_file
from kubelet.containers.env import make_environment, named_objects
from kubelet.containers.security import run_as_non_root, run_as_user
from kubelet.cri.client import CriError
from kubelet.devices.plugins import DeviceError
from kubelet.events import NORMAL, WARNING, pod_reference
from kubelet.images.pull import LaunchError
from kubelet.pod import Container, Pod
from kubelet.runtime_state import RuntimeContainer, State
from kubelet.sync.dependencies import KubeletDependencies
from kubelet.sync.plan import ContainerToStart
from kubelet.sync.stop import HookError
from skiff_pb.cri import runtime_pb2 as cri

log = logging.getLogger(__name__)
HOSTS = Path("/etc/hosts")


@dataclass(frozen=True, slots=True)
class SandboxContext:
    """The sandbox in which a container will run, and its properties."""

    sandbox_id: str
    sandbox: cri.PodSandboxConfig
    pod_ips: tuple[str, ...] = ()
    target_id: str = ""
    #: Whether the runtime supports recursive read-only mounts.
    recursive_read_only: bool = False
    #: See `RuntimeContainer`.
    decided_at: float = 0.0


class ContainerLauncher:
    def __init__(self, parts: KubeletDependencies) -> None:
        self._parts = parts
        #: The pod's imagePullSecrets as last read, so that its containers restart while the apiserver is down.
        self._secrets: dict[str, FetchedSecret | None] = {}

    async def launch(self, pod: Pod, container: Container, start: ContainerToStart, site: SandboxContext) -> None:
        """Creates and starts a container, and runs its postStart hook. Raises LaunchError."""
        container_id, reference = start.created, pod_reference(pod, container)
        if not container_id:
            container_id = await self._create(pod, container, start.attempt, site)
            self._parts.events.event(reference, NORMAL, "Created", "Container created")
        try:
            await self._parts.runtime.start_container(container_id)
        except CriError as failure:
            if start.created and failure.code is Code.FAILED_PRECONDITION:
                return  # already started; the next sync observes its state
            self._parts.events.event(reference, WARNING, "Failed", f"Error: {failure.message}")
            raise LaunchError("RunContainerError", failure.message, self._parts.clock.now() + 10) from failure
        self._parts.events.event(reference, NORMAL, "Started", "Container started")
        await self._post_start(pod, container, container_id, site)

    async def _create(self, pod: Pod, container: Container, attempt: int, site: SandboxContext) -> str:
        image = await self._image(pod, container, site)
        volume_images = await self._volume_images(pod, container, site)
        reference = pod_reference(pod, container)
        try:
            config = await self._configuration(pod, container, attempt, image, volume_images, site)
        except ConfigError as error:
            self._parts.events.event(reference, WARNING, "Failed", f"Error: {error}")
            raise LaunchError("CreateContainerConfigError", str(error), self._parts.clock.now() + 5) from error
        try:
            container_id = await self._parts.runtime.create_container(site.sandbox_id, config, site.sandbox)
        except CriError as failure:
            self._parts.events.event(reference, WARNING, "Failed", f"Error: {failure.message}")
            raise LaunchError("CreateContainerError", failure.message, self._parts.clock.now() + 5) from failure
        # Log collectors such as Fluent Bit read these symlinks and take the pod and container from the file name.
        logs, meta = self._parts.settings.pod_log_dir, pod.metadata
        link = logs.parent / "containers" / f"{meta.name}_{meta.namespace}_{container.name}-{container_id}.log"
        with contextlib.suppress(OSError):  # best effort
            link.parent.mkdir(exist_ok=True)
            link.symlink_to(f"{log_directory(f'../{logs.name}', pod)}/{config.log_path}")
        return container_id

    async def _image(self, pod: Pod, container: Container, site: SandboxContext) -> cri.Image:
        async def secrets() -> list[FetchedSecret]:
            names = [one.name for one in pod.spec.imagePullSecrets or () if one.name]
            found = self._secrets
            try:
                found |= {name: await fetch_secret(self._parts.api, pod.metadata.namespace, name) for name in names}
            except failures():
                if not found:
                    raise
            if missing := ", ".join(name for name, secret in found.items() if secret is None):
                text = f"Unable to retrieve some image pull secrets ({missing}); "
                text += "attempting to pull the image may not succeed."
                self._parts.events.event(pod_reference(pod), WARNING, "FailedToRetrieveImagePullSecret", text)
            return [secret for secret in found.values() if secret is not None]

        try:
            return await self._parts.puller.ensure(pod, container, secrets, site.sandbox)
        except LaunchError as error:
            self._parts.events.event(pod_reference(pod, container), WARNING, "Failed", f"Error: {error.reason}")
            raise
        except StatusError as error:
            raise LaunchError("ErrImagePull", error.message, self._parts.clock.now() + 5) from error

    async def _volume_images(self, pod: Pod, container: Container, site: SandboxContext) -> dict[str, str]:
        """Pulls the container's image volumes, each by its own pull policy. Returns image IDs by volume name."""
        mounted = {mount.name for mount in container.volumeMounts or ()}
        found = {}
        for volume in pod.spec.volumes or ():
            if volume.image is not None and volume.name in mounted:
                source = volume.image
                stand_in = structs.replace(container, image=source.reference, imagePullPolicy=source.pullPolicy)
                metrics.IMAGE_VOLUMES.add()
                try:
                    found[volume.name] = (await self._image(pod, stand_in, site)).id
                except LaunchError:
                    metrics.IMAGE_VOLUMES_ERRORS.add()
                    raise
                metrics.IMAGE_VOLUMES_MOUNTED.add()
        return found

    async def _configuration(
        self,
        pod: Pod,
        container: Container,
        attempt: int,
        image: cri.Image,
        volume_images: dict[str, str],
        site: SandboxContext,
    ) -> cri.ContainerConfig:
        node = self._parts.facts()
        await self._parts.volumes.verify(pod, container)
        files = await isolated(pod.uid, self._parts.volumes.env_files, pod, container)
        environment = make_environment(
            pod,
            container,
            objects=replace(self._parts.objects.current(named_objects(pod, container), binary=False), files=files),
            services=self._parts.services.values(),
            node=node,
            pod_ips=site.pod_ips,
        )
        check_non_root(pod, container, image)
        mounts, message_path = await isolated(pod.uid, self._mounts, pod, container, environment, volume_images, site)
        try:
            needed = await self._parts.devices.prepare(pod, container)
        except DeviceError as error:
            raise ConfigError(str(error)) from error
        config = container_config(
            pod,
            container,
            attempt=attempt,
            image=image,
            environment={**needed.envs, **environment},
            mounts=[*mounts, *needed.mounts],
            devices=[*self._parts.volumes.devices(pod, container), *needed.devices],
            named_devices=[*self._parts.claims.devices(pod, container), *(one.name for one in needed.cdi_devices)],
            annotations=needed.annotations,
            node=node,
            message_host_path=message_path,
            target_id=site.target_id,
            decided_at=site.decided_at,
        )
        self._parts.devices.pin(pod, container, config.linux.resources)
        groups = config.linux.security_context.supplemental_groups
        ours = {one.group for one in self._parts.volumes.claimed(pod.uid).values() if one.group is not None}
        groups.extend(sorted(ours.difference(groups)))
        if volume_images:
            config.annotations[VOLUME_IMAGES] = json.dumps(volume_images)
        users = site.sandbox.linux.security_context.namespace_options.userns_options
        config.linux.security_context.namespace_options.userns_options.CopyFrom(users)
        for mount in config.mounts:
            mount.uidMappings.extend(users.uids)
            mount.gidMappings.extend(users.gids)
        return config

    def _mounts(
        self,
        pod: Pod,
        container: Container,
        environment: Mapping[str, str],
        volume_images: dict[str, str],
        site: SandboxContext,
    ) -> tuple[list[cri.Mount], str]:
        """Returns the container's volume and standard mounts, and the host path of its termination message. Blocks."""
        mounts = self._parts.volumes.mounts(pod, container, environment, volume_images, site.recursive_read_only)
        directory = self._parts.settings.root / "pods" / pod.uid
        logs = Path(log_directory(str(self._parts.settings.pod_log_dir), pod)) / container.name
        try:
            logs.mkdir(parents=True, exist_ok=True)
            if all(m.container_path.rstrip("/") != "/etc/hosts" for m in mounts):
                mounts.append(
                    cri.Mount(container_path="/etc/hosts", host_path=str(self._hosts(pod, directory, site.pod_ips)))
                )
            message = ""
            if container.terminationMessagePath:
                own = directory / "containers" / container.name
                own.mkdir(parents=True, exist_ok=True)
                file = own / entropy.token_hex(4)
                file.touch()
                file.chmod(0o666)
                message = str(file)
                mounts.append(cri.Mount(container_path=container.terminationMessagePath, host_path=message))
        except OSError as error:
            raise ConfigError(f"cannot prepare the files of the container: {error}") from error
        return mounts, message

    def _hosts(self, pod: Pod, folder: Path, ips: tuple[str, ...]) -> Path:
        path = folder / "etc-hosts"
        if pod.spec.hostNetwork:
            text = host_network_hosts_file(HOSTS.read_text(), pod.spec.hostAliases)
        else:
            name, domain = host_name_and_domain(pod, self._parts.settings.cluster_domain)
            text = hosts_file(ips, name, domain, pod.spec.hostAliases)
        folder.mkdir(parents=True, exist_ok=True)
        # Written in place, since running containers have this file mounted.
        path.write_text(text)
        path.chmod(0o644)
        return path

    async def _post_start(self, pod: Pod, container: Container, container_id: str, site: SandboxContext) -> None:
        handler = container.lifecycle.postStart if container.lifecycle is not None else None
        if handler is None:
            return
        pod_ip = site.pod_ips[0] if site.pod_ips else ""
        try:
            await self._parts.stopper.run_hook(pod, container, handler, container_id, pod_ip)
        except HookError as error:
            log.warning("postStart of %s in %s: %s", container.name, pod.full_name, error)
            reference = pod_reference(pod, container)
            self._parts.events.event(reference, WARNING, "FailedPostStartHook", "PostStartHook failed")
            running = RuntimeContainer(container_id, container.name, State.RUNNING)
            try:
                await self._parts.stopper.stop_container(pod, running, message="FailedPostStartHook", pod_ip=pod_ip)
            except CriError as failure:
                log.warning("cannot stop %s of %s after its postStart hook: %s", container.name, pod.full_name, failure)
            raise LaunchError("PostStartHookError", str(error), 0.0) from error


def check_non_root(pod: Pod, container: Container, image: cri.Image) -> None:
    """Checks runAsNonRoot before the container is created. Raises ConfigError."""
    if not run_as_non_root(pod, container):
        return
    user, why = run_as_user(pod, container), "container's runAsUser breaks non-root policy"
    if user is None:
        user, why = image.uid.value, "container has runAsNonRoot and image will run as root"
        if image.username:
            why = f"container has runAsNonRoot and image has non-numeric user ({image.username}), cannot verify it"
    if not user:
        raise ConfigError(f'{why} (pod: "{pod.full_name}", container: {container.name})')
