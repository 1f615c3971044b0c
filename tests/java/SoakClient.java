import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.zip.CRC32;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.processor.StreamPartitioner;

/** The Java client of the soak test. soak/clients.py describes its arguments and input, soak/ledger.py its output. */
public class SoakClient {
    static final Duration POLL = Duration.ofMillis(500);
    static final Properties config = new Properties();

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        config.putAll(Map.of(
            "bootstrap.servers", args[0],
            "security.protocol", "SASL_SSL",
            "ssl.truststore.type", "PEM",
            "ssl.truststore.location", args[1],
            "sasl.mechanism", "SCRAM-SHA-512",
            "sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"%s\" password=\"%s\";"
                .formatted(args[2], args[3])));
        List<String> rest = List.of(args).subList(5, args.length);
        switch (args[4]) {
            case "write" -> write(rest);
            case "read" -> read(rest.get(0), rest.subList(1, rest.size()));
            case "share" -> share(rest.get(0), rest.get(1));
            case "copy" -> copy(rest.get(0), rest.get(1));
            default -> throw new IllegalArgumentException(args[4]);
        }
        System.exit(0);
    }

    static void write(List<String> transactionalId) throws IOException {
        transactionalId.forEach(id -> config.put("transactional.id", id));
        var input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            transactionalId.forEach(id -> producer.initTransactions());
            long began = 0;
            for (String line; (line = input.readLine()) != null; ) {
                String[] words = line.split(" ");
                long now = System.currentTimeMillis();
                switch (words[0]) {
                    case "begin" -> {
                        began = now;
                        producer.beginTransaction();
                    }
                    case "send" -> {
                        String value = words[5].equals("-") ? null : words[5];
                        var record = new ProducerRecord<>(words[2], Integer.parseInt(words[3]), words[4], value);
                        record.headers().add("id", words[1].getBytes(UTF_8));
                        producer.send(record, (written, error) -> {
                            if (error != null) fail(error);
                            note("ack", words[1], written.offset(), System.currentTimeMillis() - now);
                        });
                    }
                    default -> {
                        boolean commits = words[0].equals("commit");
                        producer.flush();
                        if (commits) producer.commitTransaction();
                        else producer.abortTransaction();
                        note(commits ? "committed" : "aborted", words[1], System.currentTimeMillis() - began);
                    }
                }
            }
        }
    }

    static void read(String group, List<String> topics) {
        config.putAll(Map.of("group.id", group, "group.protocol", group, "enable.auto.commit", false));
        config.putAll(Map.of("isolation.level", "read_committed", "auto.offset.reset", "earliest"));
        if (group.equals("classic")) config.put("session.timeout.ms", 20_000);
        Map<TopicPartition, OffsetAndMetadata> positions = new HashMap<>();
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            Runnable commit = () -> {
                try {
                    if (!positions.isEmpty()) consumer.commitSync(positions);
                    positions.forEach((it, position) -> note("saved", it.topic(), it.partition(), position.offset()));
                } catch (KafkaException error) {
                    note("warning", error);
                }
                positions.clear();
            };
            consumer.subscribe(topics, new ConsumerRebalanceListener() {
                public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
                    partitions.forEach(it -> note("assigned", it.topic(), it.partition()));
                }

                public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
                    commit.run();
                }

                public void onPartitionsLost(Collection<TopicPartition> partitions) {
                    positions.clear();
                }
            });
            for (Thread input = watchInput(); input.isAlive(); commit.run()) {
                for (long end = System.nanoTime() + POLL.toNanos(); System.nanoTime() < end; ) {
                    for (var record : consumer.poll(POLL)) {
                        noteRead(record);
                        var partition = new TopicPartition(record.topic(), record.partition());
                        positions.put(partition, new OffsetAndMetadata(record.offset() + 1));
                    }
                }
            }
        }
    }

    static void share(String group, String topic) throws InterruptedException {
        config.put("group.id", group);
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            for (Thread input = watchInput(); input.isAlive(); input.join(POLL.toMillis())) {
                var records = consumer.poll(POLL);
                records.forEach(SoakClient::noteRead);
                consumer.commitSync().forEach((partition, error) -> error.ifPresentOrElse(
                    it -> note("warning", it),
                    () -> records.records(partition.topicPartition()).forEach(it -> note("accepted", id(it)))));
            }
        }
    }

    /** With Kafka Streams, in a streams group. A key begins with the number of its partition. */
    static void copy(String source, String destination) throws InterruptedException {
        config.putAll(Map.of("application.id", destination, "group.protocol", "streams", "state.dir", "streams-state"));
        config.putAll(Map.of("processing.guarantee", "exactly_once_v2", "commit.interval.ms", POLL.toMillis()));
        var builder = new StreamsBuilder();
        @SuppressWarnings("removal") // Its successor has a default, which calls this one.
        StreamPartitioner<String, String> byKey =
            (topic, key, value, count) -> Optional.of(Set.of(Integer.parseInt(key.split("/")[0])));
        var strings = Serdes.String();
        builder.stream(source, Consumed.with(strings, strings)).to(destination, Produced.with(strings, strings, byKey));
        try (var streams = new KafkaStreams(builder.build(), config)) {
            streams.setUncaughtExceptionHandler(error -> {
                fail(error);
                return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
            });
            streams.start();
            watchInput().join();
        }
    }

    /** The thread ends when standard input does. */
    static Thread watchInput() {
        var thread = new Thread(() -> {
            try {
                System.in.readAllBytes();
            } catch (IOException error) {
                fail(error);
            }
        });
        thread.start();
        return thread;
    }

    static String id(ConsumerRecord<String, String> record) {
        return new String(record.headers().lastHeader("id").value(), UTF_8);
    }

    static void noteRead(ConsumerRecord<String, String> record) {
        var crc = new CRC32();
        crc.update((record.key() + " " + record.value()).getBytes(UTF_8));
        note("read", record.topic(), record.partition(), record.offset(), id(record), crc.getValue());
    }

    static void note(Object... words) {
        String line = Arrays.stream(words).map(String::valueOf).collect(Collectors.joining(" "));
        System.out.writeBytes((System.currentTimeMillis() + " " + line.replace('\n', ' ') + "\n").getBytes(UTF_8));
        System.out.flush();
    }

    static void fail(Throwable error) {
        error.printStackTrace();
        note("error", error);
        Runtime.getRuntime().halt(1);
    }
}
