import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Function;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The driver (see ../clients/defaults/drivers.py) of Apache Kafka's producer, consumer and share consumer. */
public class DefaultsDriver {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final Duration POLL_TIMEOUT = Duration.ofMillis(500);

    private final String id;
    private final CompletableFuture<Void> resumed = new CompletableFuture<>();
    private volatile boolean isClosing;
    private KafkaProducer<String, String> producer;

    public static void main(String[] args) throws Exception {
        var applications = new HashMap<String, DefaultsDriver>();
        var commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = commands.readLine()) != null; ) {
            JsonNode command = JSON.readTree(line);
            var application = applications.computeIfAbsent(command.get("id").asText(), DefaultsDriver::new);
            switch (command.get("do").asText()) {
                case "consume" -> application.start(() -> application.consume(command));
                case "produce" -> application.start(() -> application.produce(command));
                case "resume" -> application.resumed.complete(null);
                case "close" -> {
                    application.isClosing = true;
                    application.resumed.complete(null);
                }
                default -> throw new IllegalArgumentException("unknown command: " + command.get("do"));
            }
        }
        System.exit(0);
    }

    private DefaultsDriver(String id) {
        this.id = id;
    }

    private void start(Runnable task) {
        Thread.ofPlatform().name(id).uncaughtExceptionHandler((_, error) -> report("error", error)).start(task);
    }

    private void report(String event, Object text) {
        System.out.println(JSON.valueToTree(Map.of("id", id, "event", event, "text", text.toString())).toString());
    }

    private void consume(JsonNode command) {
        var topics = List.of(command.get("topic").asText());
        String protocol = command.get("protocol").asText(), busyWith = command.path("busy_with").asText();
        var settings = new HashMap<String, Object>(
            Map.of("bootstrap.servers", command.get("bootstrap").asText(), "group.id", command.get("group").asText()));
        if (command.path("never_resets").asBoolean()) {
            settings.put("auto.offset.reset", "none");
        }
        var strings = new StringDeserializer();
        if (protocol.equals("share")) {
            try (var consumer = new KafkaShareConsumer<>(settings, strings, strings)) {
                consumer.subscribe(topics);
                pollUntilClosed(consumer::poll, busyWith);
            }
        } else {
            settings.put("group.protocol", protocol);
            try (var consumer = new KafkaConsumer<>(settings, strings, strings)) {
                consumer.subscribe(topics);
                pollUntilClosed(consumer::poll, busyWith);
            }
        }
        report("closed", "");
    }

    private void pollUntilClosed(Function<Duration, ConsumerRecords<String, String>> poll, String busyWith) {
        while (!isClosing) {
            try {
                for (var record : poll.apply(POLL_TIMEOUT)) {
                    report("record", record.value());
                    if (record.value().equals(busyWith)) {
                        resumed.join();
                    }
                }
            } catch (KafkaException error) {
                report("error", error);
                // The next poll may fail at once too.
                LockSupport.parkNanos(POLL_TIMEOUT.toNanos());
            }
        }
    }

    private synchronized void produce(JsonNode command) {
        if (producer == null) {
            producer = new KafkaProducer<>(Map.of("bootstrap.servers", command.get("bootstrap").asText()),
                new StringSerializer(), new StringSerializer());
        }
        String value = command.get("value").asText();
        producer.send(new ProducerRecord<>(command.get("topic").asText(), value),
            (_, error) -> report(error == null ? "acknowledged" : "error", error == null ? value : error));
    }
}
