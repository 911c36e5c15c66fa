// Runs Apache Kafka's command line tools in one process: a Java start for each would take minutes.
// Arguments: a file with one command on each line, the tool by its usual name, and the broker's address. Prints each command, what it
// says, and its exit status.

import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.quota.ClientQuotaAlteration;
import org.apache.kafka.common.quota.ClientQuotaEntity;
import org.apache.kafka.common.quota.ClientQuotaFilter;
import org.apache.kafka.common.quota.ClientQuotaFilterComponent;
import org.apache.kafka.common.utils.internals.Exit;

public class Tools {
    static final String PACKAGE = "org.apache.kafka.tools.";
    static final Map<String, String> MAINS = Map.ofEntries(
        Map.entry("kafka-topics", PACKAGE + "TopicCommand"),
        Map.entry("kafka-acls", PACKAGE + "AclCommand"),
        Map.entry("kafka-configs", PACKAGE + "ConfigCommand"),
        Map.entry("kafka-log-dirs", PACKAGE + "LogDirsCommand"),
        Map.entry("kafka-get-offsets", PACKAGE + "GetOffsetShell"),
        Map.entry("kafka-delete-records", PACKAGE + "DeleteRecordsCommand"),
        Map.entry("kafka-leader-election", PACKAGE + "LeaderElectionCommand"),
        Map.entry("kafka-reassign-partitions", PACKAGE + "reassign.ReassignPartitionsCommand"),
        Map.entry("kafka-consumer-groups", PACKAGE + "consumer.group.ConsumerGroupCommand"),
        Map.entry("kafka-groups", PACKAGE + "GroupsCommand"),
        Map.entry("kafka-features", PACKAGE + "FeatureCommand"),
        Map.entry("kafka-cluster", PACKAGE + "ClusterTool"),
        Map.entry("kafka-metadata-quorum", PACKAGE + "MetadataQuorumCommand"),
        Map.entry("kafka-client-metrics", PACKAGE + "ClientMetricsCommand"),
        Map.entry("kafka-broker-api-versions", PACKAGE + "BrokerApiVersionsCommand"),
        Map.entry("kafka-transactions", PACKAGE + "TransactionsCommand"),
        Map.entry("kafka-verifiable-producer", PACKAGE + "VerifiableProducer"),
        Map.entry("kafka-verifiable-consumer", PACKAGE + "VerifiableConsumer"),
        Map.entry("kafka-console-producer", PACKAGE + "ConsoleProducer"),
        Map.entry("kafka-console-consumer", PACKAGE + "consumer.ConsoleConsumer"),
        Map.entry("kafka-e2e-latency", PACKAGE + "EndToEndLatency"),
        Map.entry("kafka-streams-application-reset", PACKAGE + "StreamsResetter"),
        Map.entry("kafka-producer-perf-test", PACKAGE + "ProducerPerformance"),
        Map.entry("kafka-consumer-perf-test", PACKAGE + "ConsumerPerformance"));

    public static void main(String[] arguments) throws Exception {
        System.setErr(System.out);
        Admin admin = Admin.create(Map.of("bootstrap.servers", arguments[1]));
        double commands = 0;
        for (String line : Files.readAllLines(Path.of(arguments[0]))) {
            if (line.isBlank() || line.startsWith("#")) continue;
            System.out.println("$ " + line);
            System.out.println("= " + run(words(line)));
            awaitMetadata(admin, ++commands);
        }
        System.out.flush();
        Runtime.getRuntime().halt(0);
    }

    // Kafka acknowledges a change once its controller has it; the broker learns of it later, when the next tool may have asked already.
    // It learns in order: a quota that was set behind the change tells when. Nobody is called `fence`, and `same` leaves it out.
    static void awaitMetadata(Admin admin, double value) throws Exception {
        ClientQuotaEntity fence = new ClientQuotaEntity(Map.of(ClientQuotaEntity.USER, "fence"));
        ClientQuotaAlteration.Op set = new ClientQuotaAlteration.Op("consumer_byte_rate", value);
        admin.alterClientQuotas(List.of(new ClientQuotaAlteration(fence, List.of(set)))).all().get();
        ClientQuotaFilter only = ClientQuotaFilter.containsOnly(List.of(ClientQuotaFilterComponent.ofEntity(ClientQuotaEntity.USER, "fence")));
        while (!admin.describeClientQuotas(only).entities().get().getOrDefault(fence, Map.of()).containsValue(value)) Thread.sleep(5);
    }

    // Tools end the process, some of them inside a catch of everything: whoever wants to end is held for ever instead.
    static int run(List<String> words) throws Exception {
        String main = MAINS.get(words.get(0));
        if (main == null) throw new IllegalArgumentException("no tool " + words.get(0));
        Method method = Class.forName(main).getMethod("main", String[].class);
        CompletableFuture<Integer> status = new CompletableFuture<>();
        Exit.Procedure end = (code, message) -> {
            if (message != null) System.out.println(message);
            status.complete(code);
            LockSupport.park();
        };
        Exit.setExitProcedure(end);
        Exit.setHaltProcedure(end);
        Thread tool = new Thread(() -> {
            try {
                method.invoke(null, (Object) words.subList(1, words.size()).toArray(String[]::new));
                status.complete(0);
            } catch (ReflectiveOperationException error) {
                System.out.println(error.getCause());
                status.complete(1);
            }
        });
        tool.setDaemon(true);
        tool.start();
        int code = status.get(2, TimeUnit.MINUTES);
        runShutdownHooks();
        return code;
    }

    // In them producers wait for their last records and say what became of them. Java keeps them to itself (--add-opens).
    @SuppressWarnings("unchecked")
    static void runShutdownHooks() throws ReflectiveOperationException, InterruptedException {
        Field field = Class.forName("java.lang.ApplicationShutdownHooks").getDeclaredField("hooks");
        field.setAccessible(true);
        Map<Thread, Thread> all = (Map<Thread, Thread>) field.get(null);
        List<Thread> hooks = List.copyOf(all.keySet());
        all.clear();
        for (Thread hook : hooks) hook.setDaemon(true);
        for (Thread hook : hooks) hook.start();
        for (Thread hook : hooks) hook.join(10_000);
    }

    // Words are kept together by single quotes.
    static List<String> words(String line) {
        List<String> words = new ArrayList<>();
        Matcher word = Pattern.compile("'([^']*)'|(\\S+)").matcher(line);
        while (word.find()) words.add(word.group(1) != null ? word.group(1) : word.group(2));
        return words;
    }
}
