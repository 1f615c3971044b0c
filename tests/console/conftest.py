"""One cluster and one browser for all tests, and a watched page for each."""

import os
import uuid
from collections.abc import Iterator

import pytest
from browser import Person, launch, log_in, watch
from cluster import DEADLINE_SECONDS, Cluster
from playwright.sync_api import Browser, Page, StorageState, expect, sync_playwright

IS_LONG = os.environ.get("CHRONIK_LONG") == "1"

expect.set_options(timeout=DEADLINE_SECONDS * 1000)


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("cluster")) as started:
        yield started


@pytest.fixture(scope="session")
def browser() -> Iterator[Browser]:
    with sync_playwright() as playwright:
        yield launch(playwright)


@pytest.fixture(scope="session")
def session(browser: Browser, cluster: Cluster) -> StorageState:
    with browser.new_context() as context:
        log_in(context.new_page(), cluster, "admin")
        return context.storage_state()


@pytest.fixture
def page(browser: Browser, cluster: Cluster, session: StorageState) -> Iterator[Page]:
    with browser.new_context(storage_state=session, viewport={"width": 1440, "height": 900}) as context:
        context.set_default_timeout(DEADLINE_SECONDS * 1000)
        page = context.new_page()
        problems = watch(page, cluster)
        yield page
        assert problems == []


@pytest.fixture(params=["keyboard", "mouse"] if IS_LONG else ["keyboard"])
def person(request: pytest.FixtureRequest, page: Page) -> Person:
    return Person(page, has_mouse=request.param == "mouse")


@pytest.fixture
def name() -> str:
    """A name that no other test uses."""
    return f"n{uuid.uuid4().hex[:8]}"


@pytest.fixture
def topic(cluster: Cluster, name: str) -> str:
    """One partition with 120 records, whose values are {"n": OFFSET}."""
    cluster.post("/topic/create", topic=name, partitions=1)
    cluster.command("produce", name, stdin="".join(f'{{"n": {n}}}\n' for n in range(120)))
    return name
