// Tests Java's KafkaShareConsumer. The argument is a broker's address.
// Each case has its own group, and a topic with one partition. A delivery is written as VALUE:DELIVERY_COUNT.

import static org.apache.kafka.clients.consumer.AcknowledgeType.*;

import java.time.Duration;
import java.time.Instant;
import java.util.*;
import java.util.concurrent.Callable;
import java.util.function.Function;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;

public class Workers {
    static final String EARLIEST = "share.auto.offset.reset=earliest";
    static final String EXPLICIT = "share.acknowledgement.mode=explicit";
    static final String RECORD_LIMIT = "share.acquire.mode=record_limit";
    static final Duration POLL = Duration.ofMillis(100);
    static String address, name;
    static Admin admin;
    static Producer<String, String> producer;

    public static void main(String[] arguments) throws Exception {
        address = arguments[0];
        admin = Admin.create(settings());
        producer = newProducer();
        implicitAcknowledgement();
        explicitAcknowledgement();
        renewal();
        acquireMode("batch_optimized", "a:1 b:1 c:1", "d:1");
        acquireMode("record_limit", "a:1 b:1", "c:1 d:1");
        twoConsumers();
        readCommitted();
        restart();
    }

    static void implicitAcknowledgement() throws Exception {
        begin("implicit", EARLIEST);
        try (var worker = new Worker()) {
            write(producer, "a b c");
            worker.receive("a:1 b:1 c:1");
            write(producer, "d");
            worker.receive("d:1");
            worker.commit();
        }
        nothingIsLeft();
    }

    static void explicitAcknowledgement() throws Exception {
        begin("explicit", EARLIEST, "share.delivery.count.limit=4");
        write(producer, "ACCEPT RELEASE REJECT");
        try (var worker = new Worker(EXPLICIT)) {
            for (var expected : List.of("ACCEPT:1 RELEASE:1 REJECT:1", "RELEASE:2", "RELEASE:3", "RELEASE:4")) {
                worker.receive(expected);
                worker.answer(AcknowledgeType::valueOf);
            }
        }
        nothingIsLeft();
    }

    // The lock on b is younger than the lock on a. Only renewals can therefore make a's outlast it.
    static void renewal() throws Exception {
        begin("renewal", EARLIEST, "share.record.lock.duration.ms=10000");
        write(producer, "a b");
        String[] one = {EXPLICIT, RECORD_LIMIT, "max.poll.records=1"};
        try (var renewing = new Worker(one); var stuck = new Worker(one); var waiting = new Worker(one)) {
            renewing.receive("a:1");
            for (var other : List.of(stuck, waiting)) {
                await("b", () -> {
                    renewing.answer(value -> RENEW);
                    renewing.receive("a:1");
                    return other.fetch();
                });
            }
            stuck.holds("b:1");
            waiting.holds("b:2");
            renewing.answer(value -> ACCEPT);
            waiting.answer(value -> ACCEPT);
        }
        nothingIsLeft();
    }

    // A limit of two records falls inside the first batch.
    static void acquireMode(String mode, String... polls) throws Exception {
        begin(mode, EARLIEST);
        write(producer, "a b c");
        write(producer, "d");
        try (var worker = new Worker("share.acquire.mode=" + mode, "max.poll.records=2")) {
            for (var expected : polls) worker.receive(expected);
            worker.commit();
        }
        nothingIsLeft();
    }

    // Both hold records of one batch at the same time. One leaves without an answer, and the other takes over.
    static void twoConsumers() throws Exception {
        begin("two", EARLIEST);
        write(producer, "a b c d");
        String[] two = {EXPLICIT, RECORD_LIMIT, "max.poll.records=2"};
        try (var staying = new Worker(two)) {
            try (var leaving = new Worker(two)) {
                leaving.receive("a:1 b:1");
                staying.receive("c:1 d:1");
                staying.answer(value -> ACCEPT);
            }
            staying.receive("a:2 b:2");
            staying.answer(value -> ACCEPT);
        }
        nothingIsLeft();
    }

    static void readCommitted() throws Exception {
        begin("committed", EARLIEST, "share.isolation.level=read_committed");
        write(producer, "plain");
        try (var transactional = newProducer("transactional.id=" + name); var worker = new Worker()) {
            transactional.initTransactions();
            transactional.beginTransaction();
            write(transactional, "aborted aborted");
            worker.receive("plain:1");
            transactional.abortTransaction();
            transactional.beginTransaction();
            write(transactional, "a b");
            transactional.commitTransaction();
            worker.receive("a:1 b:1");
            worker.commit();
        }
        nothingIsLeft();
    }

    // A new group begins after the existing records, and keeps that start although nothing was delivered yet.
    static void restart() throws Exception {
        begin("restart");
        write(producer, "old");
        try (var worker = new Worker()) {
            await("an assignment", () -> {
                worker.fetch();
                worker.holds("");
                return isAssigned();
            });
        }
        write(producer, "a b");
        try (var worker = new Worker()) {
            worker.receive("a:1 b:1");
            worker.commit();
        }
        nothingIsLeft();
    }

    static boolean isAssigned() throws Exception {
        return admin.listGroups().all().get().stream().anyMatch(group -> group.groupId().equals(name))
            && admin.describeShareGroups(List.of(name)).all().get().get(name).members().stream()
                .anyMatch(member -> !member.assignment().topicPartitions().isEmpty());
    }

    // Closed workers hold no locks, and the lowest offsets come first. An unfinished record would precede this one.
    static void nothingIsLeft() throws Exception {
        write(producer, "last");
        try (var worker = new Worker()) {
            worker.receive("last:1");
        }
    }

    static class Worker extends KafkaShareConsumer<String, String> {
        ConsumerRecords<String, String> held;

        Worker(String... pairs) {
            super(settings(pairs), new StringDeserializer(), new StringDeserializer());
            subscribe(List.of(name));
        }

        boolean fetch() {
            held = poll(POLL);
            return !held.isEmpty();
        }

        void holds(String expected) {
            var actual = new StringJoiner(" ");
            held.forEach(record -> actual.add(record.value() + ":" + record.deliveryCount().orElseThrow()));
            check(expected.equals(actual.toString()), "expected [" + expected + "], but got [" + actual + "]");
        }

        void receive(String expected) throws Exception {
            await(expected, this::fetch);
            holds(expected);
        }

        void answer(Function<String, AcknowledgeType> outcome) {
            held.forEach(record -> acknowledge(record, outcome.apply(record.value())));
            commit();
        }

        void commit() {
            var errors = List.copyOf(commitSync().values());
            check(errors.equals(List.of(Optional.empty())), "the commit returned " + errors);
        }
    }

    static void begin(String title, String... groupSettings) throws Exception {
        name = "java-" + title;
        admin.createTopics(List.of(new NewTopic(name, 1, (short) 1))).all().get();
        var group = new ConfigResource(ConfigResource.Type.GROUP, name);
        for (var pair : groupSettings) {
            var change = new AlterConfigOp(new ConfigEntry(pair.split("=")[0], pair.split("=")[1]), AlterConfigOp.OpType.SET);
            admin.incrementalAlterConfigs(Map.of(group, List.of(change))).all().get();
        }
    }

    static Map<String, Object> settings(String... pairs) {
        var settings = new HashMap<String, Object>();
        settings.put("bootstrap.servers", address);
        settings.put("group.id", name);
        for (var pair : pairs) settings.put(pair.split("=")[0], pair.split("=")[1]);
        return settings;
    }

    // The producer sends only when it is flushed, so each call of `write` makes one batch.
    static Producer<String, String> newProducer(String... pairs) {
        var settings = settings(pairs);
        settings.put("linger.ms", 60_000);
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    static void write(Producer<String, String> writer, String values) throws Exception {
        var results = Arrays.stream(values.split(" ")).map(value -> writer.send(new ProducerRecord<>(name, value))).toList();
        writer.flush();
        for (var result : results) result.get();
    }

    // The deadline is shorter than the broker's locks, so an expired lock cannot pass for a release.
    static void await(String what, Callable<Boolean> condition) throws Exception {
        var deadline = Instant.now().plusSeconds(45);
        while (!condition.call()) check(Instant.now().isBefore(deadline), "timed out waiting for " + what);
    }

    static void check(boolean condition, String problem) {
        if (!condition) throw new AssertionError(name + ": " + problem);
    }
}
