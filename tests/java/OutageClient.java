import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The Java application of the benchmark of outages. bench/outages/clients.py describes its arguments, input and output.
 * A setting is NAME=VALUE.
 */
public class OutageClient {
    static final int VALUE_BYTES = 2000;

    public static void main(String[] args) throws IOException {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", args[0]));
        for (String setting : Arrays.copyOfRange(args, 3, args.length)) {
            String[] parts = setting.split("=", 2);
            config.put(parts[0], parts[1]);
        }
        new Thread(() -> consume(new HashMap<>(config), args[1], args[2])).start();
        produce(config, args[1]);
        Runtime.getRuntime().halt(0);
    }

    static void produce(Map<String, Object> config, String topic) throws IOException {
        var producer = new KafkaProducer<>(config, new StringSerializer(), new ByteArraySerializer());
        var input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        var random = new Random();
        for (String line; (line = input.readLine()) != null; ) {
            String[] fields = line.split(" ");
            var record = new ProducerRecord<>(topic, Integer.valueOf(fields[0]), fields[1], new byte[VALUE_BYTES]);
            random.nextBytes(record.value());
            producer.send(record, (metadata, error) -> {
                if (error != null) System.err.println(error);
                note(error == null ? "ack" : "failed", record.partition(), record.key());
            });
        }
    }

    static void consume(Map<String, Object> config, String topic, String group) {
        config.putAll(Map.of("group.id", group, "auto.offset.reset", "earliest"));
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(topic));
        while (true) consumer.poll(Duration.ofSeconds(1)).forEach(it -> note("read", it.partition(), it.key()));
    }

    static void note(String kind, int partition, String key) {
        long micros = ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
        System.out.println(micros + " " + kind + " " + partition + " " + key);
    }
}
