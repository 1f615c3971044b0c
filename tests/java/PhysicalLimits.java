import com.sun.nio.file.ExtendedOpenOption;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.management.ManagementFactory;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.StandardSocketOptions;
import java.nio.ByteBuffer;
import java.nio.channels.FileChannel;
import java.nio.channels.ServerSocketChannel;
import java.nio.channels.SocketChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.Arrays;
import java.util.Locale;
import java.util.zip.CRC32C;

/**
 * Measures what this machine needs for the steps that no broker can leave out. Prints the CPU time
 * of the calling thread and the elapsed time in microseconds, as medians of 5 rounds.
 *
 * <p>Argument: a folder on the disk to measure
 */
public class PhysicalLimits {
    private static final int KIB = 1024;
    private static final int BLOCK = 64 * KIB;
    /** More than the caches of a CPU hold. */
    private static final int BLOCKS = 2048;
    private static final int ROUNDS = 5;

    private interface Step {
        void run(int index) throws IOException;
    }

    public static void main(String[] args) throws IOException {
        System.out.println("| step | CPU time | elapsed time |\n| --- | --- | --- |");
        memory();
        Path file = Files.createTempFile(Path.of(args[0]), "limits", null);
        try {
            disk(file);
            loopback(file);
        } finally {
            Files.delete(file);
        }
    }

    private static void memory() throws IOException {
        ByteBuffer from = buffer(BLOCK);
        ByteBuffer to = buffer(BLOCKS * BLOCK);
        measure("copy, for 1 KiB", BLOCKS, BLOCK / KIB, index -> to.put(index * BLOCK, from, 0, BLOCK));
        var crc = new CRC32C();
        measure("CRC-32C, for 1 KiB", BLOCKS, BLOCK / KIB, index -> crc.update(from.clear()));
    }

    private static void disk(Path path) throws IOException {
        try (var file = FileChannel.open(path, StandardOpenOption.WRITE)) {
            ByteBuffer block = buffer(BLOCK);
            measure("append through the page cache and sync at the end, for 1 KiB", BLOCKS, BLOCK / KIB, index -> {
                file.write(block.clear());
                if (index == BLOCKS - 1) {
                    file.force(false);
                }
            });
        }
        try (var file = FileChannel.open(path, StandardOpenOption.WRITE, ExtendedOpenOption.DIRECT)) {
            for (int kib : new int[] {12, 512}) {
                ByteBuffer round = buffer(kib * KIB);
                measure("direct write of " + kib + " KiB and `fdatasync`", 200, 1, index -> {
                    file.write(round.clear(), (long) index * round.capacity());
                    file.force(false);
                });
            }
        }
    }

    private static void loopback(Path path) throws IOException {
        ByteBuffer request = buffer(5 * KIB);
        ByteBuffer response = buffer(300);
        try (var socket = connect((peer, buffer) -> {
            peer.write(buffer.clear().limit(request.capacity()));
            fill(peer, buffer.clear().limit(response.capacity()));
        })) {
            measure("receive a request of 5 KiB and respond", 2000, 1, index -> {
                fill(socket, request.clear());
                socket.write(response.clear());
            });
        }
        ByteBuffer block = buffer(BLOCK);
        try (var socket = connect((peer, buffer) -> peer.write(buffer.clear()))) {
            measure("receive a stream, for 1 KiB", BLOCKS, BLOCK / KIB, index -> fill(socket, block.clear()));
        }
        try (var socket = connect((peer, buffer) -> fill(peer, buffer.clear())); var file = FileChannel.open(path)) {
            measure("`sendfile`, for 1 KiB", BLOCKS / 16, KIB, index -> {
                long end = (long) (BLOCKS + (index + 1) * 16) * BLOCK;
                for (long at = end - 16 * BLOCK; at < end; ) {
                    at += file.transferTo(at, end - at, socket);
                }
            });
        }
    }

    private interface Peer {
        void step(SocketChannel socket, ByteBuffer buffer) throws IOException;
    }

    /** Returns a socket whose other end repeats the step until the socket is closed. */
    private static SocketChannel connect(Peer peer) throws IOException {
        try (var listener = ServerSocketChannel.open().bind(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0))) {
            var far = SocketChannel.open(listener.getLocalAddress()).setOption(StandardSocketOptions.TCP_NODELAY, true);
            var near = listener.accept().setOption(StandardSocketOptions.TCP_NODELAY, true);
            new Thread(() -> {
                ByteBuffer buffer = buffer(16 * BLOCK);
                try (far) {
                    while (true) {
                        peer.step(far, buffer);
                    }
                } catch (IOException error) {
                    if (near.isOpen()) {
                        throw new UncheckedIOException(error);
                    }
                }
            }).start();
            return near;
        }
    }

    private static void fill(SocketChannel socket, ByteBuffer buffer) throws IOException {
        while (buffer.hasRemaining()) {
            if (socket.read(buffer) < 0) {
                throw new IOException("the socket is closed");
            }
        }
    }

    private static ByteBuffer buffer(int bytes) {
        return ByteBuffer.allocateDirect(bytes + 8 * KIB).alignedSlice(4 * KIB).slice(0, bytes);
    }

    /** Each of the steps of a round counts for so many units. */
    private static void measure(String name, int steps, int units, Step step) throws IOException {
        var threads = ManagementFactory.getThreadMXBean();
        double[] cpu = new double[ROUNDS];
        double[] elapsed = new double[ROUNDS];
        for (int round = 0; round < ROUNDS; round++) {
            long cpuBefore = threads.getCurrentThreadCpuTime();
            long before = System.nanoTime();
            for (int index = 0; index < steps; index++) {
                step.run(index);
            }
            cpu[round] = (threads.getCurrentThreadCpuTime() - cpuBefore) / 1000.0 / steps / units;
            elapsed[round] = (System.nanoTime() - before) / 1000.0 / steps / units;
        }
        Arrays.sort(cpu);
        Arrays.sort(elapsed);
        System.out.printf(Locale.ROOT, "| %s | %.3g | %.3g |%n", name, cpu[ROUNDS / 2], elapsed[ROUNDS / 2]);
    }
}
