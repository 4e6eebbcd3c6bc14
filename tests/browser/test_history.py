"""The page Timeline, from a saved week. SKIFF_TEST_SCREENSHOTS=DIRECTORY saves screenshots."""

import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from apiserver.history.batch import Batch, Diagnosis, Record, Round, Tier, series_id
from apiserver.history.database import ROUNDS, Database
from contracts.history import Entry
from skiff.node.addons import bootstrap_manifests
from tests.browser.conftest import Shop, log_in


def save_week(shop: Shop, directory: Path) -> None:
    """Each namespace had a peak and an OOM kill nine hours ago. Nothing was sampled from six to three hours ago."""
    now = time.time()
    uids = {name: shop.api.get(f"/api/v1/namespaces/{name}").json()["metadata"]["uid"] for name in ("shop", "bank")}
    series = [series_id(uids["shop"], object_) for object_ in ("", "Pod/shop-web")]
    rounds = [
        Round(
            now - 60 * age,
            dict.fromkeys(series, (300 + age % 200, (900 if age == 540 else 400) << 10, None, 5000, None)),
        )
        for age in range(ROUNDS, 0, -1)
        if not 180 < age < 360
    ]
    records = {}
    for name, uid in uids.items():
        for hours, reason in ((9, "OOMKilled"), (70, "ContainerExited")):
            entry = Entry(
                category="restart",
                reason=reason,
                message=f"<b>{name * 40}</b>",
                start=now - 3600 * hours,
                end=now - 3600 * hours + 600,
                namespace=name,
                namespaceUID=uid,
                object=f"Pod/{name}-web",
            )
            records[hash(entry)] = Record(Tier.OLD_NAMESPACES, entry)
    with closing(Database(directory)) as database:
        diagnosis = Diagnosis(cause="It needs more memory", log=(f"<i>{'x' * 300}</i>",))
        database.write(Batch(records, rounds, dict.fromkeys(records, diagnosis)), b"{}", now)


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    directory = tmp_path_factory.mktemp("week")
    with closing(Shop(directory)) as created:
        for path, role in bootstrap_manifests.load_section("history"):
            created.api.post(path, json=role).raise_for_status()
        created.fill()
        save_week(created, directory / "history")
        created.server.stop()
        created.start_again(f"--history-dir={directory / 'history'}")
        yield created


@pytest.mark.parametrize("width", [1280, 390])
def test_a_tenant_sees_last_night(page: Page, shop: Shop, width: int) -> None:
    page.set_viewport_size({"width": width, "height": 860})
    log_in(page, shop, "viewer", "#!/timeline?namespace=shop")
    expect(page.get_by_role("heading", name="Timeline of shop")).to_be_visible()
    restarts = page.locator(".happening[data-category=restart]")
    page.get_by_text("peak 900 MiB").wait_for()
    expect(restarts).to_contain_text(["<b>shop"])
    expect(restarts).to_have_count(1)
    expect(restarts).to_contain_text("It needs more memory")
    expect(restarts.get_by_role("group", name="Log excerpt")).to_contain_text("<i>xxx")
    chart_top, entries_top = (
        page.get_by_text(title, exact=True).evaluate("title => title.getBoundingClientRect().top")
        for title in ("Memory", "What happened")
    )
    assert (entries_top < chart_top) == (width == 390)
    expect(page.locator(".happening[data-category=gap]")).to_contain_text("nothing was recorded")
    has_line = """(canvas, x) => canvas.getContext("2d").getImageData(canvas.width * x, 0, 1, canvas.height).data
        .some((red, index, all) => index % 4 === 0 && all[index + 3] > 200 && red - all[index + 1] > 60)"""
    chart = page.get_by_role("img", name="Memory over time").locator("canvas")
    assert [chart.evaluate(has_line, x) for x in (0.5, 0.78)] == [True, False]
    page.get_by_text("7d", exact=True).click()
    expect(restarts).to_have_count(2)
    chart.wait_for()
    assert page.evaluate("document.documentElement.scrollWidth") <= width
    if directory := os.environ.get("SKIFF_TEST_SCREENSHOTS"):
        page.screenshot(path=f"{directory}/history-{width}.png", full_page=True)
    restarts.last.get_by_title("Zoom to this time").click()
    page.get_by_text("peak 400 MiB").wait_for()
    expect(restarts).to_have_count(1)
    restarts.get_by_role("link").click()
    page.get_by_role("heading", name="shop-web").wait_for()
    page.get_by_text("peak 900 MiB").wait_for()
    area = page.get_by_role("img", name="Memory over time").locator(".u-over")
    # The diagnosis loads later and moves the chart, also between the pointer's move and its press.
    expect(page.get_by_role("group", name="Diagnosis")).not_to_contain_text("Loading")
    area.drag_to(area, source_position={"x": 10, "y": 20}, target_position={"x": 60, "y": 20})
    page.get_by_role("button", name="zoom out").wait_for()
    page.goto("/ui/#!/history?namespace=bank")  # its earlier address
    expect(page.get_by_role("group", name="What happened")).to_contain_text("forbidden")


def test_the_command_shows_the_same_peak_and_gap(shop: Shop) -> None:
    command = [sys.executable, "-m", "skiff.ctl", f"--kubeconfig={shop.server.kubeconfig()}", "top", "history"]
    output = subprocess.check_output([*command, "-n", "shop", "pod/shop-web"], text=True)
    assert output.count("900Mi") == output.count("(gap)") == 1
