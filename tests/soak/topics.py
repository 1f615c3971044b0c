"""The topics and groups of the test, and what may disappear from them."""

PARTITIONS = 4
RETENTION_MS = 240_000
LOCAL_RETENTION_MS = 20_000
COMPACTION_LAG_MS = 30_000
LIBRARIES = ("java", "librdkafka", "franz-go")

# Has no transactions, so an open one delays none of its readers. Each library copies it to a topic of its own.
ORDERS = "orders"
COMPACTED = "state"
TIERED = "events"
TWO_REPLICAS = "pairs"
COPIES = tuple(f"copy-{library}" for library in LIBRARIES)

# The flags of `chronik topic create`. With two replicas on three nodes, a rebalance has something to move.
TOPICS = {
    ORDERS: "",
    "payments": "",
    TIERED: f"-c remote.storage.enable=true -c local.retention.ms={LOCAL_RETENTION_MS}",
    TWO_REPLICAS: "-r 2 -c min.insync.replicas=1",
    COMPACTED: f"-c cleanup.policy=compact -c min.compaction.lag.ms={COMPACTION_LAG_MS} -c delete.retention.ms=120s",
    **dict.fromkeys(COPIES, ""),
}
WRITTEN = (ORDERS, "payments", TIERED, TWO_REPLICAS, COMPACTED)
WRITTEN_IN_TRANSACTIONS = ("payments", TIERED, COMPACTED)

# Each group is named after its protocol.
CONSUMER_GROUPS = ("classic", "consumer")
READ_BY_GROUPS = (ORDERS, "payments", TIERED)
SHARE_GROUP = "share"
