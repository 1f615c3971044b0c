"""Every action, by keyboard alone and with the mouse. The commands of `chronik` confirm the results."""

import pytest
from browser import Person
from cluster import PASSWORD, Cluster, wait_until
from confluent_kafka import KafkaException
from playwright.sync_api import Page, expect
from transactions import hang_transaction, open_transaction


def test_the_life_of_a_topic(person: Person, page: Page, cluster: Cluster, name: str) -> None:
    page.goto(cluster.url("/topics", q=name))
    person.open("Create topic")
    person.type("Name", name)
    person.type("Settings", "retention.ms=2d")
    person.type("Replication factor", "9")
    person.press("Create topic")
    expect(page.get_by_role("alert")).to_contain_text("eplication factor")
    expect(page.get_by_label("Name", exact=True)).to_have_value(name)
    person.type("Replication factor", "2")
    person.submit("Create topic", "was created")
    assert "172800000" in cluster.command("topic", "describe", name, "--output", "json")

    person.open("Add partitions")
    person.type("New total", "3")
    person.submit("Add partitions", "were added")
    expect(page.locator(".summary")).to_contain_text("3 partitions")

    page.goto(cluster.url("/topic/settings", topic=name, q="retention.ms"))
    person.open("Edit", row="172800000")
    person.type("retention.ms", "1h")
    person.submit("Change setting", "was changed")
    assert "3600000" in cluster.command("topic", "describe", name, "--output", "json")

    person.open("Delete topic")
    person.type(f"Type {name} to confirm", "yes")
    person.press("Delete topic")
    expect(page.get_by_role("alert")).to_contain_text("must repeat the name")
    assert name in cluster.command("topic", "list")
    person.type(f"Type {name} to confirm", name)
    person.submit("Delete topic", "was deleted")
    assert name not in cluster.command("topic", "list")


@pytest.mark.quick
def test_a_record_is_produced_found_and_downloaded(person: Person, page: Page, cluster: Cluster, topic: str) -> None:
    value = '{"customer": {"id": 9223372036854775807},\n"note": "Zürich"}'
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    page.goto(cluster.url("/records", topic=topic))
    person.open("Produce")
    person.type("Key", "k")
    person.type("Value", value)
    person.type("Headers", "trace=1")
    person.type("Partition", "0")
    person.submit("Produce record", "was produced")

    person.type("Search keys, values and headers", "customer.id=9223372036854775807")
    person.choose("Kind of search", "Fields: a.b>=1 AND c=x")
    person.press("Search")
    expect(page.locator("#records tbody tr")).to_have_count(1)
    person.open("120")
    expect(page.locator("pre.json")).to_contain_text('"id": 9223372036854775807')
    with page.expect_download() as download:
        person.press("Download the value")
    assert download.value.path().read_text() == value
    person.press("Copy link")
    expect(page.locator("#toast")).to_have_text("Copied")
    page.goto(page.evaluate("navigator.clipboard.readText()"))
    expect(page.locator("main")).to_contain_text("Zürich")


def test_only_the_records_of_the_preview_are_deleted(person: Person, page: Page, cluster: Cluster, topic: str) -> None:
    page.goto(cluster.url("/topic", topic=topic))
    person.open("Delete records")
    expect(page.locator("#plan td")).to_have_text([f"{topic}-0", "0", "120", "120"])
    cluster.command("produce", topic, stdin="later\n")
    person.type(f"Type {topic} to confirm", topic)
    person.submit("Delete records", "were deleted")
    assert cluster.command("consume", topic, "--from-beginning", "--exit-at-end", "--format", "%v") == "later\n"


@pytest.mark.quick
def test_a_group_is_reset_and_deleted(person: Person, page: Page, cluster: Cluster, topic: str) -> None:
    consume = ["consume", topic, "--group", topic, "--from-beginning", "--exit-at-end", "--format", "%o"]
    cluster.command(*consume)
    page.goto(cluster.url("/group", group=topic))
    person.open("Reset offsets")
    person.choose("Reset to", "Shift by a number")
    person.type("Time, offset or number", "-2")
    expect(page.locator("#plan td")).to_have_text([f"{topic}-0", "120", "118", "-2"])
    person.submit("Reset offsets", "were reset")
    expect(page.locator(".figure").first).to_have_text("2")
    assert cluster.command(*consume) == "118\n119\n"

    person.open("Delete group")
    person.type(f"Type {topic} to confirm", topic)
    person.submit("Delete group", "was deleted")
    assert topic not in cluster.command("group", "list")


def test_a_share_group_is_reset(person: Person, page: Page, cluster: Cluster, topic: str) -> None:
    cluster.command("group", "config", topic, "--set", "share.auto.offset.reset=earliest")
    consume = ["consume", topic, "--share-group", topic, "-n", "1", "--format", "%o"]
    assert cluster.command(*consume) == "0\n"
    page.goto(cluster.url("/groups", q=topic, type="share"))
    expect(page.locator("tbody tr")).to_contain_text("119")
    person.press(topic)
    person.open("Reset offsets")
    person.choose("Reset to", "An offset")
    person.type("Time, offset or number", "77")
    expect(page.locator("#plan td").nth(2)).to_have_text("77")
    person.submit("Reset offsets", "were reset")
    assert cluster.command(*consume) == "77\n"


def test_transactions_are_aborted(person: Person, page: Page, cluster: Cluster, topic: str) -> None:
    producer = open_transaction(cluster, topic, topic)
    hang_transaction(cluster, topic, 9223372036854775807)
    page.goto(cluster.url("/transactions", q=topic))
    person.open("Abort", row=f"{topic}0")
    person.submit("Abort transaction", "was fenced")
    with pytest.raises(KafkaException):
        producer.commit_transaction(10)

    person.press("Hanging")
    person.open("Abort", row="9223372036854775807")
    person.submit("Abort transaction", "was aborted")
    assert topic not in cluster.command("transaction", "find-hanging")


def test_users_acls_and_quotas_are_edited(person: Person, page: Page, cluster: Cluster, name: str) -> None:
    page.goto(cluster.url("/users"))
    person.open("Create user")
    person.type("Name", name)
    person.type("Password", "first")
    person.submit("Create user", "was set")
    person.open("Change password", row=name)
    person.type("Password", PASSWORD)
    person.submit("Change password", "was set")
    person.open("Delete", row=name)
    assert name in cluster.command("user", "list")
    person.type(f"Type {name} to confirm", name)
    person.submit("Delete user", "was deleted")
    assert name not in cluster.command("user", "list")

    page.goto(cluster.url("/acls"))
    person.open("Add ACL")
    person.type("Principal", name)
    person.choose("Operation", "WRITE")
    person.choose("Its name", "Begins with")
    person.type("Name or prefix", "orders.")
    person.submit("Add ACL", "was added")
    (acl,) = [line for line in cluster.command("acl", "list").lower().splitlines() if name in line]
    assert "write" in acl and "prefix" in acl
    person.open("Remove", row=name)
    person.submit("Remove ACL", "was removed")
    assert name not in cluster.command("acl", "list")

    page.goto(cluster.url("/quotas"))
    person.open("Set quota")
    person.type("User", name)
    person.type("Produce", "10MiB")
    person.submit("Set quota", "was set")
    expect(page.locator("tr", has_text=name)).to_contain_text("10.00 MiB/s")
    person.open("Edit", row=name)
    person.type("Produce", "")
    person.submit("Set quota", "was set")
    expect(page.locator("tr", has_text=name)).to_have_count(0)


def test_a_failover_is_shown_and_leaders_move_back(person: Person, page: Page, cluster: Cluster, name: str) -> None:
    cluster.post("/topic/create", topic=name, partitions=3)
    page.goto(cluster.url())
    cluster.nodes[2].kill()
    try:
        expect(page.locator("h1")).to_contain_text("Node 2 is down")
        expect(page.locator(".timeline")).to_contain_text("Node 2 was fenced")
    finally:
        cluster.start(2)
    expect(page.locator("h1")).to_have_text("All 3 nodes are healthy")

    def leaders() -> set[int]:
        return {it["leader"] for it in cluster.get("/topic", topic=name)["partitions"]["rows"]}

    assert leaders() == {0, 1}
    page.goto(cluster.url("/replication"))
    person.open("Elect preferred leaders")
    person.submit("Elect preferred leaders", "were elected")
    wait_until("node 2 leads again", lambda: leaders() == {0, 1, 2})
