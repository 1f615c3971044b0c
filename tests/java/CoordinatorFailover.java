import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListTopicsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Kills the node of a coordinator, and measures the time until a client's next commit has succeeded:
 * of a whole transaction, or of a group's offset. The clients retry after 10 ms, so that the time is
 * the cluster's.
 *
 * <p>Arguments: BOOTSTRAP ROUNDS SIDE FOLDER. SIDE is the script that has started three nodes in FOLDER.
 */
public class CoordinatorFailover {
    private static final String NAME = "failover";

    private final Admin admin;
    private final int rounds;
    private final String side;
    private final String folder;

    private CoordinatorFailover(Admin admin, String[] args) {
        this.admin = admin;
        rounds = Integer.parseInt(args[1]);
        side = args[2];
        folder = args[3];
    }

    public static void main(String[] args) throws Exception {
        Map<String, Object> config = new HashMap<>(
            Map.of("bootstrap.servers", args[0], "transactional.id", NAME, "group.id", NAME, "enable.auto.commit", false));
        // The reconnect backoff keeps its default. If it is as short, a producer may connect to the dead node forever:
        // it asks no other node for metadata while it is connecting to one.
        for (var pause : List.of("retry.backoff", "retry.backoff.max")) {
            config.put(pause + ".ms", 10);
        }
        try (var admin = Admin.create(config);
            var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
            var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            admin.createTopics(List.of(new NewTopic(NAME, 1, (short) 3))).all().get();
            producer.initTransactions();
            var failover = new CoordinatorFailover(admin, args);
            failover.measure("transaction",
                () -> admin.describeTransactions(List.of(NAME)).description(NAME).get().coordinatorId(),
                () -> {
                    producer.beginTransaction();
                    producer.send(new ProducerRecord<>(NAME, "value"));
                    producer.commitTransaction();
                });
            failover.measure("group",
                () -> admin.describeConsumerGroups(List.of(NAME)).all().get().get(NAME).coordinator().id(),
                () -> consumer.commitSync(Map.of(new TopicPartition(NAME, 0), new OffsetAndMetadata(1))));
        }
    }

    private void measure(String kind, Callable<Integer> coordinator, Runnable commit) throws Exception {
        long[] millis = new long[rounds];
        for (int round = 0; round < rounds; round++) {
            do {
                for (int count = 0; count < 100; count++) {
                    commit.run();
                }
            } while (!isInSync());
            int node = coordinator.call();
            long pid = Long.parseLong(runSide("pid").split(",")[node - 1]);
            var process = ProcessHandle.of(pid).orElseThrow();
            long start = System.nanoTime();
            process.destroyForcibly();
            commit.run();
            millis[round] = (System.nanoTime() - start) / 1_000_000;
            process.onExit().get();
            runSide("start", String.valueOf(node));
        }
        Arrays.sort(millis);
        System.out.printf("%s coordinator: median %d ms, longest %d ms, all %s%n",
            kind, millis[rounds / 2], millis[rounds - 1], Arrays.toString(millis));
    }

    private boolean isInSync() throws Exception {
        var names = admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
        return admin.describeTopics(names).allTopicNames().get().values().stream()
            .flatMap(topic -> topic.partitions().stream())
            .allMatch(partition -> partition.isr().size() == partition.replicas().size());
    }

    private String runSide(String... arguments) throws Exception {
        var builder = new ProcessBuilder(side).redirectError(ProcessBuilder.Redirect.INHERIT);
        builder.command().addAll(List.of(arguments));
        builder.command().addAll(List.of("--dir", folder));
        var process = builder.start();
        var output = new String(process.getInputStream().readAllBytes()).trim();
        if (process.waitFor() != 0) {
            throw new IllegalStateException(builder.command() + " failed");
        }
        return output;
    }
}
