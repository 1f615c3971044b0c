"""The measurements, and the tables that each page has of them. Only what a table shows is measured."""

from collections.abc import Callable, Mapping
from dataclasses import replace

from .measurement import Measurement, Series
from .render import Cell, Lowest, Pause, Ratio, Table, of_kafka

# Takes a case of one setup (peer/cmd/compare/matrix.go) and a metric.
Setup = Callable[[str, str], Series]


def matrix(name: str, setup: str, seconds: int = 3, warmup: int = 2, flags: str = "") -> Setup:
    measurement = Measurement(
        name,
        f"tests/bench/run {flags}",
        size=f"-rounds 3 -warmup {warmup} -seconds {seconds}",
        trial_size="-rounds 1 -warmup 1 -seconds 1 -jit-seconds 0",
        sources=("tests/disk/volume*",),
        is_matrix=True,
    )

    def series(case: str, metric: str) -> Series:
        return Series(measurement, f"{setup}: {case}", metric)

    return series


def alone(setup: Setup) -> Setup:
    """Without Kafka, whose warm-up takes up to six minutes for each node."""
    return lambda case, metric: replace(setup(case, metric), has_kafka=False)


one_node = matrix("one-node", "standalone")
three_nodes = alone(matrix("three-nodes", "3 nodes"))
volume = matrix("volume", "volume")
two_volumes = alone(matrix("two-volumes", "2 volumes of 60 MB/s"))
# Up to 20,000 records are on their way when a round of these begins and ends, which must be a small part of it.
applications = matrix("applications", "applications on 1 node", seconds=8)
replicated_applications = alone(matrix("replicated-applications", "applications on 3 nodes", seconds=8))
# A case takes 3.6 minutes for each side.
steady_node = matrix("steady-one-node", "steady on a volume", seconds=60, warmup=5, flags="-steady")
steady_nodes = matrix(
    "steady-three-nodes", "steady on 3 nodes with a volume each", seconds=60, warmup=5, flags="-steady"
)


def outage(name: str, fault: str) -> Callable[[str, str], list[Series]]:
    """A fault of a leader (outages/faults.py). Takes a library or "all", and a metric, and returns both sides.

    A goal that Chronik misses must not keep the figure from the manual, hence `--no-goals`.
    """
    sources = ["tests/bench/outages/**/*.py", "tests/bench/outages/**/*.go", "tests/clients/requirements.txt"]
    sources += ["tests/java/run", "tests/java/pom.xml", "tests/java/OutageClient.java", "tests/disk/volume*"]
    measurements = {
        side.lower(): Measurement(
            prefix + name,
            f"tests/bench/outages/run --no-goals '^{side}, leader: {fault}$'",
            trial_size="--max-seconds 15",
            runs=3,
            sources=tuple(sources),
        )
        for side, prefix in [("Chronik", ""), ("Kafka", "kafka-")]
    }

    def series(clients: str, metric: str) -> list[Series]:
        return [Series(it, f"leader: {fault}, {clients}", metric, side) for side, it in measurements.items()]

    return series


killed = outage("killed", "killed")
cut_off = outage("cut-off", "cut off from the nodes")
slow_disk = outage("slow-disk", "disk slower by 200 ms")

FAILOVER = Measurement("failover", "tests/bench/failover", "ROUNDS=6", "ROUNDS=1", runs=3)
KAFKA_FAILOVER = Measurement(
    "kafka-failover", "tests/bench/failover tests/bench/peer/kafka", "ROUNDS=2", "ROUNDS=1", runs=2
)
START = Measurement("start", "tests/bench/start", "PARTITIONS=10000 ROUNDS=5", "PARTITIONS=1000 ROUNDS=1")
PARTITIONS = Measurement("partitions", "tests/bench/partitions NODES=3", "FEW=1000 MANY=10000", "FEW=6 MANY=60", runs=3)
TLS = Measurement("tls", "tests/bench/tls", "RECORDS=1000000 ROUNDS=3", "RECORDS=20000 ROUNDS=1 WARMUP_SECONDS=0")
TRANSACTIONS = Measurement(
    "transactions",
    "tests/bench/transactions",
    "ROUND_SECONDS=6 ROUNDS=3",
    "WARMUP_SECONDS=0 ROUND_SECONDS=1 ROUNDS=1",
    sources=("tests/java/run", "tests/java/pom.xml", "tests/java/TransactionCost.java"),
)
MIRROR = Measurement(
    "mirror", "tests/bench/mirror.py", "MEBIBYTES=128 ROUNDS=3", "MEBIBYTES=16 ROUNDS=1 WARMUP_SECONDS=0"
)
TIERED = Measurement("tiered", "tests/bench/tiered-reads.py", "ROUNDS=3", "MEBIBYTES=320 ROUNDS=1", runs=2)
PROFILE = Measurement("profile", "tests/bench/profile.py", "ROUND_SECONDS=1.5", "ROUND_SECONDS=0.3", runs=2)
SCALING = Measurement("scaling", "tests/bench/scaling.py", "ROUND_SECONDS=7", "ROUND_SECONDS=1", runs=2)

# Cases and metrics of the matrix.
TASKS, PING = "128 tasks acks=all, 256 B", "ping acks=all, 256 B"
FLOOD, BULK, DURABLE_FLOOD = "flood acks=1, 256 B", "flood acks=1, 1 KiB", "flood acks=all, 256 B"
RATE, CPU, P50, P99 = "records/s", "CPU µs/record", "p50 ms", "p99 ms"
CONSUMER_P99, JIT = "p99 ms to the consumer", "JIT compiler, % of CPU"
LIGHT_LOAD, MEDIUM_LOAD = "5 MB/s, 12 partitions", "10 MB/s, 100 partitions"


def kafka_cell(series: Series) -> Cell:
    return of_kafka(series) if series.has_kafka else ""


def with_kafka(series: Series) -> list[Cell]:
    return [series, kafka_cell(series)]


def beside_kafka(title: str, rows: Mapping[str, Series]) -> Table:
    return Table([title, "Chronik", "Kafka"], {label: with_kafka(series) for label, series in rows.items()})


def with_ratio(series: Series) -> list[Cell]:
    return [series, Ratio(series, of_kafka(series)) if series.has_kafka else ""]


def throughput(title: str, rows: list[tuple[str, Setup, str]]) -> Table:
    """A row is a label, a setup and a case."""
    return Table(
        [title, "records/s", "to Kafka", "CPU per record, µs", "to Kafka", "JIT, %"],
        {
            label: [*with_ratio(setup(case, RATE)), *with_ratio(setup(case, CPU)), kafka_cell(setup(case, JIT))]
            for label, setup, case in rows
        },
    )


def failover(case: str) -> list[Series]:
    return [Series(FAILOVER, case, "longest wait ms"), Series(KAFKA_FAILOVER, case, "longest wait ms", "kafka")]


def steady(title: str, rows: list[tuple[str, Setup, str]]) -> Table:
    """A row is a label, a setup and a case."""
    return Table(
        [title, "p50", "Kafka", "p99", "Kafka", "p99.9", "Kafka", "CPU per record, µs", "Kafka", "JIT, %"],
        {
            label: [
                *(cell for metric in (P50, P99, "p99.9 ms", CPU) for cell in with_kafka(setup(case, metric))),
                kafka_cell(setup(case, JIT)),
            ]
            for label, setup, case in rows
        },
    )


def pauses(fault: Callable[[str, str], list[Series]], clients: str) -> list[Pause]:
    return [Pause(it, replace(it, metric="clients still paused")) for it in fault(clients, "longest pause s")]


APPLICATION_RATES = Table(
    ["load", "CPU per record, µs", "to Kafka", "p99 to the consumer, ms", "Kafka", "JIT, %"],
    {
        label: [*with_ratio(setup(case, CPU)), *with_kafka(setup(case, CONSUMER_P99)), kafka_cell(setup(case, JIT))]
        for label, setup, case in [
            ("2,000 records/s", applications, "2000/s, 100 partitions, 1 group, no sessions"),
            ("… with four groups", applications, "2000/s, 100 partitions, 4 groups, no sessions"),
            ("8,000 records/s", applications, "8000/s, 100 partitions, 1 group, no sessions"),
            ("three nodes: 2,000 records/s", replicated_applications, "2000/s, 100 partitions, 1 group, no sessions"),
        ]
    },
    names_machine=True,
)

APPLICATION_FLOODS = throughput(
    "flood",
    [
        ("100 partitions", applications, "flood, 100 partitions, 1 group, no sessions"),
        ("… with four groups and fetch sessions", applications, "flood, 100 partitions, 4 groups"),
        ("three nodes: 100 partitions", replicated_applications, "flood, 100 partitions, 1 group, no sessions"),
    ],
)

THROUGHPUT = throughput(
    "load",
    [
        ("128 tasks", one_node, TASKS),
        ("flood, acks=1", one_node, FLOOD),
        ("flood, acks=1, 1 KiB", one_node, BULK),
        ("consume 1 KiB from disk", one_node, "catch-up from disk, 1 KiB"),
        ("three nodes: 128 tasks", three_nodes, TASKS),
        ("three nodes: flood", three_nodes, DURABLE_FLOOD),
    ],
)

LATENCY = Table(
    ["load", "p50, ms", "Kafka", "p99, ms", "Kafka", "JIT, %"],
    {
        label: [*with_kafka(setup(case, P50)), *with_kafka(setup(case, P99)), kafka_cell(setup(case, JIT))]
        for label, setup, case in [
            ("one record at a time", one_node, PING),
            ("5,000 records/s", one_node, "open loop 5000/s acks=all, 256 B"),
            ("three nodes: one record at a time", three_nodes, PING),
            ("cloud volume: one record at a time", volume, PING),
            ("cloud volume: 40 MB/s of 1 KiB", volume, "open loop 40 MB/s acks=all, 1 KiB"),
        ]
    },
)

VOLUMES = beside_kafka(
    "load",
    {
        "flood, MB/s": volume(BULK, "MB/s to the device"),
        "… device bytes per byte": volume(BULK, "device bytes per byte"),
        "flood on two volumes of 60 MB/s, MB/s": two_volumes(BULK, "MB/s to the device"),
        "128 tasks, records/s": volume(TASKS, RATE),
    },
)

STEADY_NODES = steady(
    "three nodes",
    [
        ("5 MB/s on 12 partitions", steady_nodes, LIGHT_LOAD),
        ("10 MB/s on 100 partitions", steady_nodes, MEDIUM_LOAD),
        ("10 MB/s on 1,000 partitions", alone(steady_nodes), "10 MB/s, 1000 partitions"),
    ],
)

STEADY_NODE = steady(
    "one node",
    [
        ("10 MB/s on 100 partitions", steady_node, MEDIUM_LOAD),
        ("… during a compaction", alone(steady_node), f"{MEDIUM_LOAD}, beside a compaction"),
        ("10 MB/s on 1,000 partitions", alone(steady_node), "10 MB/s, 1000 partitions"),
    ],
)

LIBRARIES = ["Java", "librdkafka", "franz-go"]
FAULTS = Table(
    ["the leader", *(name for library in LIBRARIES for name in (f"{library} with Chronik", "with Kafka"))],
    {
        "is killed: longest pause, s": [cell for it in LIBRARIES for cell in pauses(killed, it)],
        "is cut off from the nodes: longest pause, s": [cell for it in LIBRARIES for cell in pauses(cut_off, it)],
        "has a disk that is 200 ms slower: longest pause, s": [
            cell for it in LIBRARIES for cell in pauses(slow_disk, it)
        ],
        "… p99 from 5 s on, ms": [cell for it in LIBRARIES for cell in slow_disk(it, P99)],
    },
    names_machine=True,
)

FAILOVERS = Table(
    ["longest wait for an acknowledgement, ms", "Chronik", "Kafka"],
    {"leader killed with SIGKILL": failover("leader killed"), "rolling restart": failover("rolling restart")},
)

STARTS = Table(
    ["one node", "start to first acknowledgement, ms", "idle memory, MiB"],
    {
        label: [Series(START, case, "first ack ms"), Series(START, case, "idle MiB")]
        for label, case in [
            ("empty", "empty"),
            ("10,000 partitions, after SIGTERM", "after stop"),
            ("10,000 partitions, after SIGKILL", "after kill"),
        ]
    },
)

MANY_PARTITIONS = Table(
    ["three nodes, three replicas", "1,000 partitions", "10,000 partitions"],
    {
        label: [Series(PARTITIONS, f"3 nodes, {size}: {step}", metric) for size in ("few", "many")]
        for label, step, metric in [
            ("create, s", "create", "seconds"),
            ("write a record to each, s", "write", "seconds"),
            ("fail over after SIGKILL, s", "fail over", "seconds"),
            ("rejoin every ISR, s", "recover", "seconds"),
            ("peak memory of all nodes, MiB", "all steps", "peak MiB"),
        ]
    },
)

JAVA_CLIENTS = beside_kafka(
    "broker CPU, µs",
    {
        "produce a record": Series(TLS, "produce, plaintext", CPU),
        "produce with TLS": Series(TLS, "produce, tls", CPU),
        "consume a record": Series(TLS, "consume, plaintext", CPU),
        "consume with TLS": Series(TLS, "consume, tls", CPU),
        "transaction of 100 records": Series(TRANSACTIONS, "transaction", "CPU µs"),
    },
)

MIRRORS = Table(
    ["copying 1 KiB records out of Kafka", "Chronik", "MirrorMaker 2 with its destination broker"],
    {"MiB per CPU-second": with_kafka(Series(MIRROR, "copy", "MiB/CPU-second"))},
)

ONE_CONSUMER = Series(TIERED, "one consumer", "MiB/s")
TIERED_READS = Table(
    ["reading a tiered partition", "result"],
    {
        "one consumer, MiB/s": [ONE_CONSUMER],
        "… to a plain download": [Ratio(ONE_CONSUMER, Series(TIERED, "plain download", "MiB/s"))],
        "160 consumers with 16 MiB for reads, MiB/s": [Series(TIERED, "many consumers", "MiB/s")],
        "… peak memory of the node, MiB": [Series(TIERED, "many consumers", "peak MiB")],
    },
)

LOADS = [
    "128 tasks",
    "flood 256 B",
    "flood 1 KiB",
    "consume",
    "applications 2,000/s",
    "applications flood",
    "1,000 partitions",
]
CPU_PROFILE = Table(
    ["", *LOADS],
    {
        row: [Series(PROFILE, load, row) for load in LOADS]
        for row in [
            "CPU per record, µs",
            "… segment writeback",
            "… segment writes and reads",
            "… journal writes and flushes",
            "… sockets",
            "… waiting and waking",
            "… copies",
            "… CRC",
            "… allocator",
            "… protocol, validation, log, the rest",
            "records per request",
            "system calls per request",
            "context switches per request",
            "allocations per request",
        ]
    },
    names_machine=True,
)

REPLICATION = Table(
    ["", "one node", "three nodes together"],
    {"CPU per record with 128 tasks, µs": [one_node(TASKS, CPU), three_nodes(TASKS, CPU)]},
)

COSTS = ["ns per byte", "µs per batch", "deviation from the fit, %"]
STAGES = Table(
    ["stage", *COSTS],
    {
        stage: [Series(SCALING, stage, cost) for cost in COSTS]
        for stage in [
            "leader: event loop",
            "leader: WAL commit",
            "leader: WAL I/O",
            "leader: replication",
            "follower: WAL commit",
            "follower: WAL I/O",
            "follower: replication",
        ]
    },
)


def ceiling(cores: int, directories: int, replicas: int, batch_kib: int) -> Lowest:
    case = f"{cores} cores, {directories} directories, {replicas} replicas, {batch_kib} KiB"
    limits = ["event loop", "WAL commit", "WAL I/O", "all cores", *(["replication"] if replicas > 1 else [])]
    return Lowest({limit: Series(SCALING, case, f"MB/s of {limit}") for limit in limits})


CEILINGS = Table(
    ["cores, data directories", "1 replica, 1 KiB", "1 replica, 16 KiB", "3 replicas, 1 KiB", "3 replicas, 16 KiB"],
    {
        f"{cores}, {directories}": [
            ceiling(cores, directories, replicas, kib) for replicas in (1, 3) for kib in (1, 16)
        ]
        for cores, directories in [(16, 1), (16, 4), (64, 4)]
    },
)

HEADLINES = Table(
    ["three replicas, acks=all", "Chronik", "Kafka"],
    {
        "5 MB/s on 12 partitions: median latency, ms": with_kafka(steady_nodes(LIGHT_LOAD, P50)),
        "… p99, ms": with_kafka(steady_nodes(LIGHT_LOAD, P99)),
        "… CPU per record, µs": with_kafka(steady_nodes(LIGHT_LOAD, CPU)),
        "… share of the JIT compiler in that, %": ["", kafka_cell(steady_nodes(LIGHT_LOAD, JIT))],
        "10 MB/s on 100 partitions: p99, ms": with_kafka(steady_nodes(MEDIUM_LOAD, P99)),
        "leader killed: wait of a producer that retries at once, ms": failover("leader killed"),
        "… longest pause of clients with default settings, s": pauses(killed, "all"),
        "leader cut off from the other nodes: longest pause, s": pauses(cut_off, "all"),
        "leader's disk 200 ms slower: p99 from 5 s on, ms": slow_disk("all", P99),
        "**one node**": ["", ""],
        "one record at a time on a cloud volume: median latency, ms": with_kafka(volume(PING, P50)),
        "flood of 1 KiB with acks=1, records/s": with_kafka(one_node(BULK, RATE)),
        "start, ms": [Series(START, "empty", "first ack ms"), ""],
        "idle memory, MiB": [Series(START, "empty", "idle MiB"), ""],
    },
    names_machine=True,
)

# For each page, its tables by the name in their marker.
PAGES = {
    "docs/operate/performance.md": {
        "application-rates": APPLICATION_RATES,
        "application-floods": APPLICATION_FLOODS,
        "throughput": THROUGHPUT,
        "latency": LATENCY,
        "volumes": VOLUMES,
        "steady-three-nodes": STEADY_NODES,
        "steady-one-node": STEADY_NODE,
        "failover": FAILOVERS,
        "start": STARTS,
        "partitions": MANY_PARTITIONS,
        "java-clients": JAVA_CLIENTS,
        "mirror": MIRRORS,
        "tiered": TIERED_READS,
    },
    "docs/operate/networks.md": {"faults": FAULTS},
    "docs/internals/profile.md": {
        "profile": CPU_PROFILE,
        "replication": REPLICATION,
        "stages": STAGES,
        "ceilings": CEILINGS,
    },
    "README.md": {"headlines": HEADLINES},
}
