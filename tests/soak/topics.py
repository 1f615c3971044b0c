"""The topics and groups of the test, and what may disappear from them."""

PARTITIONS = 4
RETENTION_MS = 240_000
COMPACTION_LAG_MS = 30_000
LIBRARIES = ("java", "librdkafka", "franz-go")

# Has no transactions, so an open one delays none of its readers. Each library copies it to a topic of its own.
ORDERS = "orders"
COMPACTED = "state"
COPIES = tuple(f"copy-{library}" for library in LIBRARIES)

# The flags of `chronik topic create`. With two replicas on three nodes, a rebalance has something to move.
TOPICS = {
    ORDERS: "",
    "payments": "",
    "events": "-c remote.storage.enable=true -c local.retention.ms=20s",
    "pairs": "-r 2 -c min.insync.replicas=1",
    COMPACTED: f"-c cleanup.policy=compact -c min.compaction.lag.ms={COMPACTION_LAG_MS} -c delete.retention.ms=120s",
    **dict.fromkeys(COPIES, ""),
}
WRITTEN = (ORDERS, "payments", "events", "pairs", COMPACTED)
WRITTEN_IN_TRANSACTIONS = ("payments", "events", COMPACTED)

# Each group is named after its protocol.
CONSUMER_GROUPS = ("classic", "consumer")
READ_BY_GROUPS = (ORDERS, "payments", "events")
SHARE_GROUP = "share"
