"""A consumer of kafka-python. applications.py describes its arguments and what it prints."""

import sys
import threading

from kafka import KafkaConsumer

if __name__ == "__main__":
    reader = threading.Thread(target=sys.stdin.read, daemon=True)
    reader.start()
    _, bootstrap, topic, group, _, isolation = sys.argv[1:]
    settings = {"group_id": group, "auto_offset_reset": "earliest", "isolation_level": isolation}
    consumer = KafkaConsumer(topic, bootstrap_servers=bootstrap, **settings)
    while reader.is_alive():
        for records in consumer.poll(100).values():
            for record in records:
                print("record", record.value.decode())
    consumer.close()
