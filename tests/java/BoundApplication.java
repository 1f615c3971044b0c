import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * An application whose only configuration is the mounted Secret of a ChronikAccess. It writes a
 * record and prints it as it is read back, once with client.properties, and once with the single
 * entries and the PKCS#12 files.
 *
 * <p>Arguments: DIRECTORY TOPIC
 */
public class BoundApplication {
    private static final Duration TIMEOUT = Duration.ofSeconds(40);

    public static void main(String[] args) throws Exception {
        var secret = Path.of(args[0]);
        var ready = new Properties();
        try (var file = Files.newInputStream(secret.resolve("client.properties"))) {
            ready.load(file);
        }
        roundTrip(ready, args[1], "properties");
        roundTrip(fromEntries(secret), args[1], "pkcs12");
    }

    private static Properties fromEntries(Path secret) throws IOException {
        var settings = new Properties();
        for (var name : List.of("bootstrap.servers", "security.protocol", "sasl.mechanism", "sasl.jaas.config")) {
            if (Files.exists(secret.resolve(name))) {
                settings.put(name, Files.readString(secret.resolve(name)));
            }
        }
        addStore(settings, "ssl.truststore", secret, "ca");
        if (Files.exists(secret.resolve("user.p12"))) {
            addStore(settings, "ssl.keystore", secret, "user");
        }
        return settings;
    }

    private static void addStore(Properties settings, String prefix, Path secret, String name) throws IOException {
        settings.put(prefix + ".type", "PKCS12");
        settings.put(prefix + ".location", secret.resolve(name + ".p12").toString());
        settings.put(prefix + ".password", Files.readString(secret.resolve(name + ".password")));
    }

    private static void roundTrip(Properties settings, String topic, String value) throws Exception {
        RecordMetadata written;
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            written = producer.send(new ProducerRecord<>(topic, value)).get();
        }
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            var partition = new TopicPartition(topic, written.partition());
            consumer.assign(List.of(partition));
            consumer.seek(partition, written.offset());
            System.out.println("read " + consumer.poll(TIMEOUT).iterator().next().value());
        }
    }
}
