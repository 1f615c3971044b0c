"""The files in which the test and its clients note what happens. A line is `MILLISECONDS EVENT FIELD...`.

The test notes in `NAME.sent` what it gives a writer:

    send ID TOPIC PARTITION KEY CRC TRANSACTION INTENT    TRANSACTION and INTENT (commit, abort) may be `-`

An ID is `WRITER-NUMBER`, and is in the record's header `id`. CRC is the CRC-32 of `KEY VALUE`, with the value `-` for a
tombstone. A client notes in `NAME.log`:

    ack ID OFFSET WAITED_MS               the offset is -1 if the client does not know it
    committed TRANSACTION WAITED_MS       or `aborted`
    read TOPIC PARTITION OFFSET ID CRC    always with read_committed
    assigned TOPIC PARTITION              a group has given it this partition
    saved TOPIC PARTITION OFFSET          the group has confirmed that it has committed this offset
    fetched ID                            a member of the share group has received this record, and may read it later
    accepted ID                           the share group has confirmed this acknowledgement
    finished                              it has read up to the ends that the partitions had at its start
    warning TEXT                          it goes on
    error TEXT                            it ends
"""

import time
import zlib

TOMBSTONE = "-"


def now_ms():
    return time.time_ns() // 1_000_000


def checksum(key, value):
    return zlib.crc32(f"{key} {value}".encode())


def events(path):
    """The time, the event and the fields of each line."""
    with open(path) as file:
        for line in file:
            if line.endswith("\n"):
                milliseconds, event, *fields = line.split()
                yield int(milliseconds), event, fields
