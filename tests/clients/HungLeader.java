import static java.util.concurrent.TimeUnit.SECONDS;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewPartitionReassignment;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.UnknownTopicOrPartitionException;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * A leader stores five batches, but its responses hang. The producer sends ten more to the next leader, and only then
 * repeats the five. It must get their offsets.
 *
 * <p>Arguments: BOOTSTRAP PROXY_PORT PORT. Of three nodes, node 1 listens on PORT and advertises PROXY_PORT.
 */
public class HungLeader {
    private static final String TOPIC = "hung-leader";
    private static final int DEADLINE_SECONDS = 60;
    /** As many as a connection takes, so the producer can't ask for metadata on the one that hangs. */
    private static final int HUNG_BATCHES = 5;
    private static final int LATER_BATCHES = 10;

    /** The proxy's connections to clients, and those of them that get no more responses. */
    private static final Set<Socket> clients = ConcurrentHashMap.newKeySet();
    private static final Set<Socket> hung = ConcurrentHashMap.newKeySet();

    public static void main(String[] args) throws Exception {
        startProxy(Integer.parseInt(args[1]), Integer.parseInt(args[2]));
        Map<String, Object> config = Map.of("bootstrap.servers", args[0]);
        try (var admin = Admin.create(config)) {
            admin.createTopics(List.of(new NewTopic(TOPIC, Map.of(0, List.of(1, 2), 1, List.of(2, 3))))).all().get();
            await("the partitions have leaders", () -> endOffset(admin, 0) == 0 && endOffset(admin, 1) == 0);
        }
        // Each record is a batch, and no timeout ends the requests that hang.
        Map<String, Object> patient = Map.of("bootstrap.servers", args[0], "batch.size", 0, "enable.metrics.push", false,
            "request.timeout.ms", 600_000, "delivery.timeout.ms", 1_200_000);
        var producer = new KafkaProducer<>(patient, new StringSerializer(), new StringSerializer());
        expectOffset(send(producer, 0), 0);
        expectOffset(send(producer, 1), 0);

        hung.addAll(clients);
        var early = Stream.generate(() -> send(producer, 0)).limit(HUNG_BATCHES).toList();
        try (var admin = Admin.create(config)) {
            await("the batches are committed", () -> endOffset(admin, 0) == 1 + HUNG_BATCHES);
            move(admin, 0, List.of(2, 3));
            move(admin, 1, List.of(3, 1));
        }
        // The other partition's old leader refuses a batch, so the producer asks for metadata.
        expectOffset(send(producer, 1), 1);
        await("the producer knows the new leader", () -> producer.partitionsFor(TOPIC).stream()
            .anyMatch(it -> it.partition() == 0 && it.leader() != null && it.leader().id() == 2));
        for (int batch = 0; batch < LATER_BATCHES; batch++) {
            expectOffset(send(producer, 0), 1 + HUNG_BATCHES + batch);
        }
        if (early.stream().anyMatch(Future::isDone)) {
            throw new AssertionError("a response has not hung");
        }

        System.out.println("closing the connection that hangs");
        for (var socket : hung) {
            socket.close();
        }
        for (int batch = 0; batch < HUNG_BATCHES; batch++) {
            expectOffset(early.get(batch), 1 + batch);
        }
        expectOffset(send(producer, 0), 1 + HUNG_BATCHES + LATER_BATCHES);
        producer.close();
    }

    private static Future<RecordMetadata> send(KafkaProducer<String, String> producer, int partition) {
        return producer.send(new ProducerRecord<>(TOPIC, partition, null, "value"));
    }

    private static void expectOffset(Future<RecordMetadata> sent, long expected) throws Exception {
        long offset = sent.get(DEADLINE_SECONDS, SECONDS).offset();
        if (offset != expected) {
            throw new AssertionError("the offset is " + offset + " instead of " + expected);
        }
    }

    private static long endOffset(Admin admin, int index) throws Exception {
        var partition = new TopicPartition(TOPIC, index);
        try {
            return admin.listOffsets(Map.of(partition, OffsetSpec.latest())).partitionResult(partition).get().offset();
        } catch (ExecutionException error) {
            // A node may not have heard of the new topic yet.
            if (error.getCause() instanceof UnknownTopicOrPartitionException) {
                return -1;
            }
            throw error;
        }
    }

    /** The leader is not among `replicas`, so the first of them takes over. */
    private static void move(Admin admin, int partition, List<Integer> replicas) throws Exception {
        var target = Optional.of(new NewPartitionReassignment(replicas));
        admin.alterPartitionReassignments(Map.of(new TopicPartition(TOPIC, partition), target)).all().get();
        await("partition " + partition + " has moved", () -> {
            var topic = admin.describeTopics(List.of(TOPIC)).allTopicNames().get().get(TOPIC);
            var leader = topic.partitions().get(partition).leader();
            return leader != null && leader.id() == replicas.get(0);
        });
    }

    private static void await(String what, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + SECONDS.toNanos(DEADLINE_SECONDS);
        while (!condition.call()) {
            if (System.nanoTime() > deadline) {
                throw new AssertionError("timed out before " + what);
            }
            Thread.sleep(20);
        }
    }

    private static void startProxy(int proxyPort, int port) throws IOException {
        var loopback = InetAddress.getByName("127.0.0.1");
        var listener = new ServerSocket(proxyPort, 50, loopback);
        inBackground(() -> {
            while (true) {
                Socket client = listener.accept();
                Socket server = new Socket(loopback, port);
                clients.add(client);
                inBackground(() -> copy(client, server));
                inBackground(() -> copy(server, client));
            }
        });
    }

    private static Void copy(Socket source, Socket destination) throws IOException {
        try (source; destination) {
            var buffer = new byte[1 << 16];
            for (int length; (length = source.getInputStream().read(buffer)) >= 0;) {
                if (!hung.contains(destination)) {
                    destination.getOutputStream().write(buffer, 0, length);
                }
            }
        }
        return null;
    }

    private static void inBackground(Callable<Void> task) {
        var thread = new Thread(() -> {
            try {
                task.call();
            } catch (Exception error) {
                System.out.println("proxy: " + error);
            }
        });
        thread.setDaemon(true);
        thread.start();
    }
}
