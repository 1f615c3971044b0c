"""The page of mirrors, with a second cluster as the source."""

import pytest
from browser import check_accessibility
from cluster import Cluster
from playwright.sync_api import Page, expect


def test_the_page_shows_topics_groups_and_why_a_topic_has_failed(
    page: Page, cluster: Cluster, name: str, tmp_path_factory: pytest.TempPathFactory
) -> None:
    with Cluster(tmp_path_factory.mktemp("source"), "source") as source:
        for topic in [f"{name}-kept", f"{name}-deleted"]:
            source.post("/topic/create", topic=topic, partitions=1)
            source.command("produce", topic, stdin="a\nb\n")
        group = f"{name}<b id=injected>"
        source.command("consume", f"{name}-kept", "--group", group, "--from-beginning", "--max-messages", "1")
        (cluster.folder / f"{name}.properties").write_text(f"bootstrap.servers={source.address('open')}\n")
        cluster.command("mirror", "create", name, "--topics", f"{name}.*", "--groups", f"{name}.*", "--wait")
        source.post("/topic/delete", topic=f"{name}-deleted", confirm=f"{name}-deleted")

        page.goto(cluster.url("/mirrors"))
        expect(page.locator(f"tr[data-key='{name}-kept']")).to_contain_text("100 %")
        expect(page.locator(f"tr[data-key='{name}-deleted']")).to_contain_text("Failed")
        check_accessibility(page)
        page.goto(cluster.url("/mirrors/groups"))
        expect(page.locator("tr", has_text=group)).to_contain_text("In sync")
        expect(page.locator("#injected")).to_have_count(0)
        check_accessibility(page)
        cluster.command("mirror", "failover", name, "--all", "--yes")
    assert {it["state"] for it in cluster.get("/mirrors")["topics"]["rows"]} == {"failed_over"}
