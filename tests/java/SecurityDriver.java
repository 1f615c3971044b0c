import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;
import org.apache.kafka.common.security.plain.PlainLoginModule;
import org.apache.kafka.common.security.scram.ScramLoginModule;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The driver (see ../clients/security/drivers.py) of Apache Kafka's producer and consumer. */
public class SecurityDriver {
    private final Map<String, Object> settings = new HashMap<>();
    private final String topic;
    private KafkaProducer<String, String> producer;
    private KafkaConsumer<String, String> consumer;

    public static void main(String[] args) throws Exception {
        var json = new ObjectMapper();
        var clients = new HashMap<String, SecurityDriver>();
        var commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = commands.readLine()) != null; ) {
            JsonNode command = json.readTree(line);
            String id = command.get("id").asText();
            Map<String, Object> answer = Map.of();
            try {
                switch (command.get("do").asText()) {
                    case "open" -> clients.put(id, new SecurityDriver(command));
                    case "produce" -> answer = clients.get(id).produce(command.get("values"));
                    case "consume" -> answer = clients.get(id).consume(command.get("count").asInt());
                    case "close" -> clients.remove(id).close();
                    default -> throw new IllegalArgumentException("unknown command: " + command.get("do"));
                }
            } catch (KafkaException | ExecutionException error) {
                answer = Map.of("error", withCauses(error));
            }
            System.out.println(json.writeValueAsString(answer));
        }
        System.exit(0);
    }

    private static String withCauses(Throwable error) {
        return error.getCause() == null ? error.toString() : error + ", caused by " + withCauses(error.getCause());
    }

    private SecurityDriver(JsonNode login) {
        topic = login.get("topic").asText();
        settings.put("bootstrap.servers", login.get("address").asText());
        settings.put("security.protocol", login.get("protocol").asText());
        settings.put("ssl.truststore.type", "PEM");
        settings.put("ssl.truststore.location", login.get("ca").asText());
        if (login.has("keystore")) {
            settings.put("ssl.keystore.type", "PEM");
            settings.put("ssl.keystore.location", login.get("keystore").asText());
        }
        if (login.has("mechanism")) {
            addSasl(login.get("mechanism").asText(), login);
        }
    }

    private void addSasl(String mechanism, JsonNode login) {
        settings.put("sasl.mechanism", mechanism);
        if (mechanism.equals("OAUTHBEARER")) {
            settings.put("sasl.login.callback.handler.class", GivenToken.class);
            settings.put("sasl.jaas.config",
                "%s required token=%s;".formatted(OAuthBearerLoginModule.class.getName(), login.get("token")));
        } else {
            var module = mechanism.equals("PLAIN") ? PlainLoginModule.class : ScramLoginModule.class;
            settings.put("sasl.jaas.config", "%s required username=%s password=%s;"
                .formatted(module.getName(), login.get("user"), login.get("password")));
        }
    }

    private Map<String, Object> settingsWith(Map<String, Object> own) {
        var all = new HashMap<>(settings);
        all.putAll(own);
        return all;
    }

    private Map<String, Object> produce(JsonNode values) throws ExecutionException, InterruptedException {
        if (producer == null) {
            producer = new KafkaProducer<>(
                settingsWith(Map.of("batch.size", 100)), new StringSerializer(), new StringSerializer());
        }
        var acknowledgements = new ArrayList<Future<RecordMetadata>>();
        for (JsonNode value : values) {
            acknowledgements.add(producer.send(new ProducerRecord<>(topic, value.asText())));
        }
        for (var acknowledgement : acknowledgements) {
            await(acknowledgement);
        }
        return Map.of("throttle_ms", greatest(producer.metrics(), "produce-throttle-time-max"));
    }

    /** A record that waits is retried until it expires. Only a call that waits for metadata gets a refused login. */
    private void await(Future<RecordMetadata> acknowledgement) throws ExecutionException, InterruptedException {
        while (true) {
            try {
                acknowledgement.get(100, TimeUnit.MILLISECONDS);
                return;
            } catch (TimeoutException stillWaiting) {
                if (greatest(producer.metrics(), "failed-(re)?authentication-total") > 0) {
                    producer.partitionsFor("topic-without-metadata");
                }
            }
        }
    }

    private Map<String, Object> consume(int count) {
        if (consumer == null) {
            consumer = new KafkaConsumer<>(
                settingsWith(Map.of("group.id", topic, "auto.offset.reset", "earliest", "fetch.max.wait.ms", 100)),
                new StringDeserializer(), new StringDeserializer());
            consumer.subscribe(List.of(topic));
        }
        var values = new ArrayList<String>();
        while (values.size() < count) {
            consumer.poll(Duration.ofSeconds(1)).forEach(record -> values.add(record.value()));
        }
        return Map.of("values", values, "throttle_ms", greatest(consumer.metrics(), "fetch-throttle-time-max"));
    }

    private static long greatest(Map<MetricName, ? extends Metric> metrics, String namePattern) {
        return metrics.values().stream()
            .filter(metric -> metric.metricName().name().matches(namePattern))
            .mapToLong(metric -> ((Double) metric.metricValue()).longValue())
            .max().orElseThrow();
    }

    private void close() {
        if (producer != null) {
            producer.close(Duration.ZERO);
        }
        if (consumer != null) {
            consumer.close();
        }
    }

    /** Gives the token of the JAAS option `token` to the client unchecked, so that the broker gets bad ones too. */
    public static class GivenToken implements AuthenticateCallbackHandler {
        private String value;

        private record Token(String value, Set<String> scope, long lifetimeMs, String principalName, Long startTimeMs)
            implements OAuthBearerToken {}

        @Override
        public void configure(Map<String, ?> settings, String mechanism, List<AppConfigurationEntry> entries) {
            value = (String) entries.get(0).getOptions().get("token");
        }

        @Override
        public void handle(Callback[] callbacks) throws UnsupportedCallbackException {
            long now = System.currentTimeMillis();
            for (Callback callback : callbacks) {
                if (!(callback instanceof OAuthBearerTokenCallback request)) {
                    throw new UnsupportedCallbackException(callback);
                }
                request.token(new Token(value, Set.of(), now + Duration.ofHours(1).toMillis(), "unchecked", now));
            }
        }

        @Override
        public void close() {}
    }
}
