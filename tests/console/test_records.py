"""The console shows all that there is, or says what it leaves out."""

import csv
import io
import json
import re
import urllib.error

import pytest
from browser import Person, check_accessibility
from cluster import DEADLINE_SECONDS, Cluster, wait_until
from playwright.sync_api import Page, expect
from transactions import open_transaction


def test_a_retention_that_deletes_records_shows_how_many(
    person: Person, page: Page, cluster: Cluster, topic: str
) -> None:
    def retention() -> object:
        return cluster.get("/topic/configure", topic=topic, name="retention.ms")["setting"]["value"]

    before = retention()
    page.goto(cluster.url("/topic/configure", topic=topic, name="retention.ms"))
    person.type("retention.ms", "7")
    person.press("Change setting")
    expect(page.get_by_role("alert")).to_contain_text("7ms, 7s, 7h or 7d")
    person.type("retention.ms", "1ms")
    person.press("Change setting")
    expect(page.get_by_role("alert")).to_contain_text("deletes about 120 of the topic's 120 records")

    # The confirmation is only for the value that was shown.
    person.type("retention.ms", "2ms")
    person.type(f"Type {topic} to confirm", topic)
    with page.expect_navigation():
        person.press("Change setting")
    assert retention() == before
    person.submit("Change setting", "was changed")
    assert retention() == "2"


def test_the_api_changes_a_retention_without_a_unit_or_a_confirmation(cluster: Cluster, topic: str) -> None:
    cluster.post("/topic/create", topic=f"{topic}-new", settings="retention.ms=60000")
    change = {"topic": topic, "name": "retention.ms", "value": "1"}
    assert cluster.get("/topic/configure", **change)["deletion"] == {"records": "120", "of_records": "120"}
    with pytest.raises(urllib.error.HTTPError, match="400"):
        cluster.post("/topic/configure", **change, confirm="another")
    cluster.post("/topic/configure", **change)
    assert cluster.get("/topic/configure", **change)["setting"]["value"] == "1"


def test_every_setting_that_deletes_records_needs_the_topics_name(
    person: Person, page: Page, cluster: Cluster, topic: str
) -> None:
    page.goto(cluster.url("/topic/create"))
    person.type("Name", f"{topic}-new")
    person.type("Settings", "retention.ms=7")
    person.press("Create topic")
    expect(page.get_by_role("alert")).to_contain_text("7ms, 7s, 7h or 7d")
    for name, value, records in [("retention.bytes", "0", "120"), ("cleanup.policy", "compact", None)]:
        change = {"topic": topic, "name": name, "value": value}
        assert cluster.get("/topic/configure", **change)["deletion"] == {"records": records, "of_records": "120"}
        page.goto(cluster.url("/topic/configure", topic=topic, name=name))
        person.type(name, value)
        person.press("Change setting")
        expect(page.get_by_role("alert")).to_contain_text("confirm it with the topic's name")

    cluster.post("/topic/configure", topic=topic, name="retention.ms", value="-1")
    old = {"value": "old", "timestamp": 1_000_000}
    cluster.post("/topic/delete-records", topic=topic, before="end", confirm=topic)
    cluster.command("produce", topic, "--input", "json", stdin=json.dumps(old) + json.dumps({"value": "new"}))
    reset = cluster.get("/topic/configure", topic=topic, name="retention.ms", reset="true")
    assert reset["deletion"] == {"records": "1", "of_records": "2"}


def test_conditions_are_combined_and_a_mistake_gets_a_hint(page: Page, cluster: Cluster, topic: str) -> None:
    cluster.command("produce", topic, stdin="no JSON\n" + json.dumps({"city": "Zürich", "n": 0.50}))
    for kind, pattern, offsets in [("field", "n>=118 OR n>0 AND n<1", [121, 119, 118]), ("text", "Zürich", [121])]:
        page.goto(cluster.url("/records", topic=topic, match=kind, q=pattern))
        expect(page.locator("#records tbody a")).to_have_text([str(it) for it in offsets])
    expect(page.locator("#records tbody")).to_contain_text('"city": "Zürich"')

    page.goto(cluster.url("/records", topic=topic, match="field", q="n>=0"))
    page.get_by_role("link", name="Search further").click()
    expect(page.locator("#records tbody tr")).to_have_count(121)
    expect(page.locator("#skipped")).to_contain_text("may match: 1. One is offset 120 of partition 0")
    check_accessibility(page)
    page.goto(cluster.url("/records", topic=topic, match="field", q="N=1"))
    expect(page.locator("#no-records")).to_contain_text("don't have these fields")
    page.goto(cluster.url("/records", topic=topic, match="field", q="n=>1"))
    expect(page.get_by_role("alert")).to_contain_text("is not understood")


def test_aborted_and_open_records_are_marked(page: Page, cluster: Cluster, name: str) -> None:
    cluster.post("/topic/create", topic=name, partitions=1)
    open_transaction(cluster, f"{name}-1", name).commit_transaction(DEADLINE_SECONDS)
    open_transaction(cluster, f"{name}-2", name).abort_transaction(DEADLINE_SECONDS)
    producer = open_transaction(cluster, f"{name}-3", name)
    cluster.command("produce", name, stdin="plain\n")

    def states(**params: object) -> list[object]:
        return [it["transaction"] for it in cluster.get("/records", topic=name, **params)["records"]]

    wait_until("the leader has both markers", lambda: cluster.get("/records", topic=name)["offsets"] == "6")
    assert states() == [None, "open", "aborted", "committed"]
    assert states(**{"from": "oldest"}) == ["committed", "aborted", "open", None]
    assert states(committed="true") == ["committed"]
    live = {"committed": "true", "from": "live"}
    before = cluster.get("/records", topic=name, **live)
    assert before["held_back_offsets"] == "2"
    page.goto(cluster.url("/records", topic=name))
    expect(page.locator("#records .marked")).to_have_text(["open", "aborted"])
    check_accessibility(page)
    page.locator("tr", has_text="aborted").click()
    expect(page.locator("#drawer .marked")).to_have_text("aborted")
    producer.commit_transaction(DEADLINE_SECONDS)
    assert wait_until("the commit is visible", lambda: states(cursor=before["cursor"], **live)) == [None, "committed"]


def test_the_live_view_has_a_lasting_row_for_what_it_leaves_out(page: Page, cluster: Cluster, topic: str) -> None:
    live = {"topic": topic, "from": "live"}
    cursor = cluster.get("/records", **live)["cursor"]
    cluster.command("produce", topic, stdin="x\n" * 570)
    update = cluster.get("/records", cursor=cursor, **live)
    assert len(update["records"]) == 500
    assert [(it["first_offset"], it["last_offset"]) for it in update["skipped"]] == [("120", "189")]

    page.goto(cluster.url("/records", cursor=cursor, **live))
    for _ in range(2):
        with page.expect_response("**/records?*"):
            expect(page.locator("tr.gap")).to_contain_text("70 records left out")
    cluster.command("produce", topic, stdin="x\n" * 5000)
    expect(page.locator("[data-total=left-out]")).to_have_text(re.compile(r"^\d,\d{3}$"))
    check_accessibility(page)
    page.goto(cluster.url("/records", cursor=cursor, **live))
    page.locator("tr.gap a").click()
    expect(page.locator("#records tbody a").first).to_have_text("120")


def test_an_export_can_be_imported_or_opened_as_a_spreadsheet(
    person: Person, page: Page, cluster: Cluster, topic: str
) -> None:
    cluster.post("/record/produce", topic=topic, key="=1+1", value='{"n": 500}', headers="a=@b")
    cluster.post("/record/produce", topic=topic, key="/wA=", value="", encoding="base64", tombstone=True)
    page.goto(cluster.url("/records", topic=topic))
    person.open("Export")
    check_accessibility(page)
    with page.expect_download() as download:
        person.press("Download")
    exported = download.value.path().read_text()
    assert exported == cluster.command("consume", topic, "--from-beginning", "--exit-at-end", "--output", "json")
    cluster.post("/topic/create", topic=f"{topic}-copy", partitions=1)
    cluster.command("produce", f"{topic}-copy", "--input", "json", stdin=exported)
    assert cluster.download("/records/download", topic=f"{topic}-copy").decode().replace("-copy", "") == exported

    table = cluster.download("/records/download", topic=topic, format="csv", match="field", q="n>117", limit=2)
    rows = csv.DictReader(io.StringIO(table.decode("utf-8-sig")))
    assert [(it["offset"], it["key"], it["value"], it["headers"]) for it in rows] == [
        ("119", "", '{"n": 119}', ""),
        ("120", "'=1+1", '{"n": 500}', "a=@b"),
    ]


def test_an_export_that_would_be_incomplete_is_refused(cluster: Cluster, topic: str) -> None:
    cluster.command("produce", topic, stdin=("x" * 900_000 + "\n") * 20)
    with pytest.raises(urllib.error.HTTPError, match="Nothing was exported.* 18 records"):
        cluster.download("/records/download", topic=topic)
    with pytest.raises(urllib.error.HTTPError, match=r"may match: its value is not JSON"):
        cluster.download("/records/download", topic=topic, match="field", q="n=1")
    assert (
        cluster.download("/records/download", topic=topic, match="field", q="n=1", skip_unreadable=1).count(b"\n") == 1
    )
    assert cluster.download("/records/download", topic=topic, limit=2).count(b"\n") == 2
