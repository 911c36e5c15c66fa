import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.channels.FileChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.Arrays;
import java.util.List;
import org.apache.activemq.artemis.api.core.QueueConfiguration;
import org.apache.activemq.artemis.api.core.RoutingType;
import org.apache.activemq.artemis.api.core.SimpleString;
import org.apache.activemq.artemis.core.config.impl.ConfigurationImpl;
import org.apache.activemq.artemis.core.server.JournalType;
import org.apache.activemq.artemis.core.server.embedded.EmbeddedActiveMQ;
import org.apache.activemq.artemis.core.settings.impl.AddressSettings;

/** Runs Artemis like a new instance of its distribution, without logins. The arguments are FOLDER AMQP-PORT STOMP-PORT. */
final class Artemis {
    public static void main(String[] arguments) throws Exception {
        Path folder = Files.createDirectories(Path.of(arguments[0]));
        String amqp = "127.0.0.1:" + arguments[1];
        String stomp = "127.0.0.1:" + arguments[2];
        String buffers = "?tcpSendBufferSize=1048576;tcpReceiveBufferSize=1048576;";
        var settings = new ConfigurationImpl();
        settings.setBrokerInstance(folder.toFile());
        settings.setSecurityEnabled(false).setJMXManagementEnabled(false);
        settings.setMaxDiskUsage(-1); // Otherwise, a disk that is 90% full blocks all senders.
        settings.setJournalType(JournalType.NIO).setJournalPoolFiles(10).setJournalBufferTimeout_NIO(syncNanos(folder));
        // By default, Artemis invites AMQP frames of 128 KiB but closes a WebSocket whose frames exceed 64 KiB.
        settings.addAcceptorConfiguration("amqp", "tcp://" + amqp + buffers + "protocols=AMQP;webSocketMaxFramePayloadLength=1048576");
        settings.addAcceptorConfiguration("stomp",
            "tcp://" + stomp + buffers + "protocols=STOMP;anycastPrefix=/queue/;multicastPrefix=/topic/");
        settings.addAddressSetting("#", new AddressSettings()
            .setDeadLetterAddress(SimpleString.of("DLQ")).setExpiryAddress(SimpleString.of("ExpiryQueue"))
            .setAutoDeleteQueues(false).setAutoDeleteAddresses(false));
        for (String name : List.of("DLQ", "ExpiryQueue")) {
            settings.addQueueConfiguration(QueueConfiguration.of(name).setRoutingType(RoutingType.ANYCAST));
        }
        // The benchmark sends its requests through this queue.
        settings.addQueueConfiguration(QueueConfiguration.of("requests").setRoutingType(RoutingType.ANYCAST).setDurable(false));
        new EmbeddedActiveMQ().setConfiguration(settings).start();
        System.out.println("listening amqp=" + amqp + " stomp=" + stomp);
        Thread.currentThread().join();
    }

    /** The distribution fits the journal's wait to the disk. Without that, Artemis syncs only 300 times a second. */
    private static int syncNanos(Path folder) throws IOException {
        long[] times = new long[51];
        try (var file = FileChannel.open(folder.resolve("probe"), StandardOpenOption.CREATE, StandardOpenOption.WRITE)) {
            for (int i = 0; i < times.length; i++) {
                long start = System.nanoTime();
                file.write(ByteBuffer.allocate(4096), 0);
                file.force(false);
                times[i] = System.nanoTime() - start;
            }
        }
        Arrays.sort(times);
        return Math.toIntExact(times[times.length / 2]);
    }
}
