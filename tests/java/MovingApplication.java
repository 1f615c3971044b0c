import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * A producer or a consumer with Kafka's defaults, until standard input ends.
 * tests/mirror/applications.py describes its arguments and what it prints.
 */
public class MovingApplication {
    private static volatile boolean isRunning = true;

    public static void main(String[] args) throws Exception {
        var input = new Thread(() -> {
            try {
                System.in.readAllBytes();
            } catch (IOException error) {
                error.printStackTrace();
            }
            isRunning = false;
        });
        input.setDaemon(true);
        input.start();

        var config = new Properties();
        config.put("bootstrap.servers", args[1]);
        if (args[0].equals("produce")) {
            produce(config, args[2], args[3], Integer.parseInt(args[4]));
        } else {
            config.put("group.id", args[3]);
            config.put("group.protocol", args[4]);
            config.put("auto.offset.reset", "earliest");
            if (args.length > 5) {
                config.put("isolation.level", args[5]);
            }
            consume(config, args[2]);
        }
    }

    private static void produce(Properties config, String topic, String name, int rate) throws InterruptedException {
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            producer.partitionsFor(topic);
            long start = System.nanoTime();
            for (long sent = 0; isRunning; Thread.sleep(10)) {
                for (; sent < (System.nanoTime() - start) / 1e9 * rate; sent++) {
                    String value = name + "-" + sent;
                    long at = System.nanoTime();
                    producer.send(new ProducerRecord<>(topic, value, value), (metadata, error) -> System.out.println(
                        error == null ? "ack " + value + " " + (System.nanoTime() - at) / 1_000_000 : "error " + error));
                }
            }
        }
    }

    private static void consume(Properties config, String topic) {
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (isRunning) {
                consumer.poll(Duration.ofMillis(100)).forEach(record -> System.out.println("record " + record.value()));
            }
        }
    }
}
