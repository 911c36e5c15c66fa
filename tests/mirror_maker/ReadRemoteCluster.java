// Prints what Apache Kafka's own classes read from the mirror's topics. Arguments: the source and the target address.

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.connect.mirror.Heartbeat;
import org.apache.kafka.connect.mirror.OffsetSync;
import org.apache.kafka.connect.mirror.RemoteClusterUtils;

public class ReadRemoteCluster {
    private static final Duration TIMEOUT = Duration.ofSeconds(60);

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> source = Map.of("bootstrap.servers", arguments[0]);
        Map<String, Object> target = Map.of("bootstrap.servers", arguments[1]);
        System.out.println("upstream " + RemoteClusterUtils.upstreamClusters(target));
        System.out.println("hops " + RemoteClusterUtils.replicationHops(target, "a-t"));
        System.out.println("checkpoints " + RemoteClusterUtils.checkpointTopics(target));
        RemoteClusterUtils.translateOffsets(target, "a-t", "t", TIMEOUT)
            .forEach((partition, offset) -> System.out.println("offset " + partition + " " + offset.offset()));
        Heartbeat heartbeat = Heartbeat.deserializeRecord(firstRecord(target, "a-t.heartbeats", "b-t"));
        System.out.println("heartbeat " + heartbeat.sourceClusterAlias() + " " + heartbeat.targetClusterAlias());
        OffsetSync sync = OffsetSync.deserializeRecord(firstRecord(source, "mm2-offset-syncs.b-t.internal", "t"));
        System.out.println("sync " + sync.topicPartition() + " " + sync.upstreamOffset() + " " + sync.downstreamOffset());
    }

    private static ConsumerRecord<byte[], byte[]> firstRecord(Map<String, Object> cluster, String topic, String key) {
        try (var consumer = new KafkaConsumer<>(cluster, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(List.of(new TopicPartition(topic, 0)));
            consumer.seekToBeginning(List.of());
            for (int poll = 0; poll < TIMEOUT.toSeconds(); poll++) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    // The first field of the key follows its two bytes of length.
                    if (new String(record.key()).startsWith(key, 2)) {
                        return record;
                    }
                }
            }
        }
        throw new IllegalStateException(topic + " has no record for " + key);
    }
}
