import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.util.Properties;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.apache.kafka.common.security.oauthbearer.ClientJwtValidator;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Produces until its input ends, with tokens from an identity provider. It writes to a file whether its last record was
 * "allowed" or "denied".
 *
 * <p>Arguments: BOOTSTRAP TOPIC TOKEN_ENDPOINT CLIENT_ID CLIENT_SECRET FILE
 */
public class TokenProducer {
    public static void main(String[] arguments) throws Exception {
        System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", arguments[2]);
        var settings = new Properties();
        settings.put("bootstrap.servers", arguments[0]);
        settings.put("enable.idempotence", "false");
        settings.put("security.protocol", "SASL_PLAINTEXT");
        settings.put("sasl.mechanism", "OAUTHBEARER");
        settings.put("sasl.jaas.config", OAuthBearerLoginModule.class.getName() + " required;");
        settings.put("sasl.login.callback.handler.class", OAuthBearerLoginCallbackHandler.class);
        settings.put("sasl.oauthbearer.token.endpoint.url", arguments[2]);
        settings.put("sasl.oauthbearer.client.credentials.client.id", arguments[3]);
        settings.put("sasl.oauthbearer.client.credentials.client.secret", arguments[4]);
        // The default one needs a further library.
        settings.put("sasl.oauthbearer.jwt.validator.class", ClientJwtValidator.class);
        // The tokens last only seconds.
        settings.put("sasl.login.refresh.window.factor", "0.5");
        settings.put("sasl.login.refresh.min.period.seconds", "0");
        settings.put("sasl.login.refresh.buffer.seconds", "0");
        var input = CompletableFuture.supplyAsync(() -> new Scanner(System.in).hasNext());
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            while (!input.isDone()) {
                String outcome = "allowed";
                try {
                    producer.send(new ProducerRecord<>(arguments[1], "value")).get();
                } catch (ExecutionException failure) {
                    if (!(failure.getCause() instanceof TopicAuthorizationException)) {
                        throw failure;
                    }
                    outcome = "denied";
                }
                Path written = Files.writeString(Path.of(arguments[5] + ".new"), outcome);
                Files.move(written, Path.of(arguments[5]), StandardCopyOption.ATOMIC_MOVE);
                Thread.sleep(200);
            }
        }
    }
}
