"""Runs helm in the background, so that a slow chart delays no other manifest."""

import asyncio

from component_base.backoff import exponential_delay
from component_base.clock import Clock
from component_base.tasks import wait_for_first
from kubeclient.leader_election import LeaderElectionTiming, LeaderElector
from kubeclient.rest import RestClient
from skiff.manifests import documents, helm_release, inventory, release_policy
from skiff.manifests.files import ManifestError
from skiff.manifests.helm_chart import Chart, HelmInput
from skiff.manifests.helm_release import Helm
from skiff.manifests.report import HelmFailure

MAX_CONCURRENT = 3
MIN_BACKOFF_SECONDS = 10.0
MAX_BACKOFF_SECONDS = 600.0
#: Generous, since a large chart can keep a small apiserver busy.
LEASE = LeaderElectionTiming(lease=60.0, renew=40.0, retry=5.0)


class ChartRunner:
    """Deploys releases, each under a Lease that excludes the other control-plane nodes."""

    def __init__(
        self, client: RestClient, helm: Helm, node: str, clock: Clock, failures: dict[str, HelmFailure]
    ) -> None:
        """`failures` is `Report.helm_failures`, and is updated in place."""
        self._client = client
        self._helm = helm
        self._node = node
        self._clock = clock
        self._failures = failures
        self._slots = asyncio.Semaphore(MAX_CONCURRENT)
        self._tasks: dict[str, asyncio.Task[None]] = {}
        #: Each input is tried once per run, so that a run ends even if charts keep failing.
        self._attempted: set[tuple[str, str]] = set()

    def start(self, name: str, chart: Chart, helm_input: HelmInput) -> None:
        """Starts helm unless it is running. Raises ManifestError while the last attempt at this input has failed."""
        self._helm.binary()
        digest = helm_release.input_digest(helm_input)
        failure = self._failures.get(name)
        if failure and failure.digest != digest:
            del self._failures[name]
            failure = None
        if name not in self._tasks and (name, digest) not in self._attempted and self._is_due(failure):
            self._attempted.add((name, digest))
            self._tasks[name] = asyncio.ensure_future(self._deploy(name, chart, helm_input, failure))
        if failure:
            raise ManifestError(failure.message)
        if name not in self._tasks:
            raise ManifestError("the release was changed by another helm right after it was deployed")

    async def wait(self, timeout: float) -> bool:
        """Waits until a deployment ends, at most `timeout` seconds. Returns False if none was running."""
        if not self._tasks:
            return False
        first = asyncio.wait(self._tasks.values(), return_when=asyncio.FIRST_COMPLETED)
        await wait_for_first(first, self._clock.sleep(timeout))
        for name in [name for name, task in self._tasks.items() if task.done()]:
            self._tasks.pop(name).result()
        return True

    async def close(self) -> None:
        for task in self._tasks.values():
            task.cancel()
        await asyncio.gather(*self._tasks.values(), return_exceptions=True)

    def _is_due(self, failure: HelmFailure | None) -> bool:
        if failure is None:
            return True
        backoff = exponential_delay(failure.count - 1, MIN_BACKOFF_SECONDS, MAX_BACKOFF_SECONDS)
        return abs(self._clock.now() - failure.time) >= backoff

    async def _deploy(self, name: str, chart: Chart, helm_input: HelmInput, previous: HelmFailure | None) -> None:
        async def lead() -> None:
            # A newer version may have been deployed while this node waited for the Lease.
            entry = (await inventory.update(self._client)).get(name)
            if entry is None or entry.active != documents.digest(chart):
                return
            await release_policy.enforce(self._client, chart.namespace, chart.name, self._clock, chart.driver)
            rendered = await self._helm.deploy(self._client, chart, helm_input, entry.rendered, self._clock.now())

            def record(entries: inventory.Inventory) -> None:
                entries.setdefault(name, entry).rendered = rendered

            await inventory.update(self._client, record)

        lease = f"skiff-helm.{chart.namespace}.{chart.name}"
        elector = LeaderElector(self._client, "kube-system", lease, self._node, self._clock, LEASE)
        try:
            async with self._slots:
                await elector.run(lead)
        except Exception as error:  # noqa: BLE001 - even a damaged release must not interrupt the other charts
            count = previous.count + 1 if previous else 1
            digest = helm_release.input_digest(helm_input)
            self._failures[name] = HelmFailure(digest, count, self._clock.now(), str(error))
        finally:
            await elector.release()
