import jakarta.jms.*;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.qpid.jms.JmsConnectionFactory;

/** These scenarios cover acknowledgements, redelivery, several consumers of a queue, and browsing. */
final class Queues {
    private static final int INDIVIDUAL_ACKNOWLEDGE = 101;

    private record Delivery(MessageConsumer consumer, String text) {}

    /** Listens to the consumers, which need a session each, until they have got this many messages together. */
    private static List<Delivery> listen(int count, List<MessageConsumer> consumers) throws Exception {
        var arrived = new LinkedBlockingQueue<Delivery>();
        for (var consumer : consumers) consumer.setMessageListener(m -> arrived.add(new Delivery(consumer, Scene.show(m))));
        List<Delivery> got = new ArrayList<>();
        while (got.size() < count) got.add(arrived.take());
        Thread.sleep(Scene.QUIET);
        arrived.drainTo(got);
        return got;
    }

    static void compete(Scene s, Destination to, List<MessageConsumer> consumers) throws Exception {
        s.sendNumbers(to, 40);
        var got = listen(40, consumers);
        s.note("deliveries", got.size());
        s.note("distinct", got.stream().map(Delivery::text).distinct().count());
    }

    private static List<MessageConsumer> twoConsumers(Scene s) throws JMSException {
        return List.of(s.connect().createSession().createConsumer(s.queue), s.connect().createSession().createConsumer(s.queue));
    }

    private static void sendInGroup(Scene s, MessageProducer producer, String group, int number) throws JMSException {
        var message = s.session.createTextMessage(group + number);
        message.setStringProperty("JMSXGroupID", group);
        producer.send(message);
    }

    static void addTo(Scenarios all) {
        acknowledgements(all);
        redelivery(all);
        consumers(all);
        browsing(all);
    }

    private static void acknowledgements(Scenarios all) {
        new TreeMap<>(Map.of("auto", Session.AUTO_ACKNOWLEDGE, "dups-ok", Session.DUPS_OK_ACKNOWLEDGE,
            "client", Session.CLIENT_ACKNOWLEDGE, "individual", INDIVIDUAL_ACKNOWLEDGE)).forEach((name, mode) ->
            all.add("ack-" + name, s -> {
                s.send(s.queue, "a", "b", "c", "d");
                var session = s.session(mode);
                var consumer = session.createConsumer(s.queue);
                s.next(consumer);
                s.next(consumer).acknowledge();
                s.next(consumer);
                session.close();
                s.noteLeft();
            }));
        all.add("ack-after-consumer-close", s -> {
            s.send(s.queue, "a");
            var session = s.session(Session.CLIENT_ACKNOWLEDGE);
            var consumer = session.createConsumer(s.queue);
            var message = s.next(consumer);
            consumer.close();
            message.acknowledge();
            session.close();
            s.noteLeft();
        });
        new TreeMap<>(Map.of("rejected", 2, "released", 3, "failed", 4, "undeliverable", 5)).forEach((name, type) ->
            all.add("outcome-" + name, s -> {
                s.send(s.queue, "a");
                var session = s.connect("jms.prefetchPolicy.all=0").createSession(Session.CLIENT_ACKNOWLEDGE);
                var message = s.next(session.createConsumer(s.queue));
                message.setIntProperty("JMS_AMQP_ACK_TYPE", type);
                message.acknowledge();
                session.close();
                s.noteLeft();
            }));
    }

    private static void redelivery(Scenarios all) {
        all.add("recover", s -> {
            s.send(s.queue, "a", "b");
            var session = s.session(Session.CLIENT_ACKNOWLEDGE);
            var consumer = session.createConsumer(s.queue);
            s.next(consumer);
            session.recover();
            s.note("again", s.take(consumer, 2));
        });
        for (String what : List.of("consumer", "session", "connection")) {
            all.add("close-" + what, s -> {
                s.send(s.queue, "seen", "prefetched");
                var connection = s.connect();
                var session = connection.createSession(what.equals("consumer") ? Session.AUTO_ACKNOWLEDGE : Session.CLIENT_ACKNOWLEDGE);
                var consumer = session.createConsumer(s.queue);
                s.next(consumer);
                Thread.sleep(Scene.QUIET);
                Map.of("consumer", consumer, "session", session, "connection", connection).get(what).close();
                s.noteLeft();
            });
        }
        all.add("lost-connection", s -> {
            s.send(s.queue, "a", "b");
            // Under load, Artemis counts only about half of the losses, so connections are cut until one has counted.
            List<String> uncounted = List.of("a", "b");
            List<String> got = uncounted;
            for (int i = 0; i < 20 && got.equals(uncounted); i++) {
                try (var relay = new Relay(s.address)) {
                    var connection = new JmsConnectionFactory(relay.url()).createConnection();
                    connection.start();
                    var consumer = connection.createSession(Session.CLIENT_ACKNOWLEDGE).createConsumer(s.queue);
                    got = s.take(consumer, 2).stream().sorted().toList();
                }
            }
            s.note("again", got);
        });
        // The fifth attempt succeeds, because Tidemark's pauses would stretch all ten over 75 seconds.
        all.add("poison", s -> {
            s.send(s.queue, "poison", "good");
            var connection = s.connect("jms.prefetchPolicy.all=0");
            List<String> attempts = new ArrayList<>();
            List<String> others = new ArrayList<>();
            long began = System.nanoTime();
            while (attempts.size() < 5 || others.isEmpty()) {
                try (var session = connection.createSession(Session.CLIENT_ACKNOWLEDGE)) {
                    var message = s.next(session.createConsumer(s.queue));
                    boolean poison = message.getBody(String.class).equals("poison");
                    (poison ? attempts : others).add(Scene.show(message));
                    if (!poison || attempts.size() == 5) message.acknowledge();
                }
            }
            s.note("attempts", attempts);
            s.note("others", others);
            s.note("paused", System.nanoTime() - began > 6_500_000_000L); // Pauses of 1, 2 and 4 seconds lie between five attempts.
            s.noteLeft();
        });
    }

    private static void consumers(Scenarios all) {
        all.add("competing", s -> compete(s, s.queue, twoConsumers(s)));
        all.add("competing-in-turn", s -> {
            var consumers = twoConsumers(s);
            s.send(s.queue, "abcdefghijklmnopqrstuvwxyz".split(""));
            s.note("busy consumers", listen(26, consumers).stream().map(Delivery::consumer).distinct().count());
        });
        all.add("receive-no-wait", s -> {
            var consumer = s.consumer(s.queue);
            s.note("empty", consumer.receiveNoWait());
            s.send(s.queue, "a");
            s.note("filled", consumer.receiveNoWait());
            s.note("emptied", consumer.receiveNoWait());
        });
        for (int prefetch : List.of(0, 1)) {
            all.add("prefetch-" + prefetch, s -> {
                s.send(s.queue, "a", "b", "c", "d");
                var session = s.connect("jms.prefetchPolicy.all=" + prefetch).createSession();
                s.note("slow", s.next(session.createConsumer(s.queue)));
                session.createProducer(s.queue); // After this round trip, the server has seen the new credit.
                Thread.sleep(1000);
                s.noteLeft();
            });
        }
        all.add("group-order", s -> {
            var consumers = twoConsumers(s);
            var producer = s.session.createProducer(s.queue);
            List<String> groups = List.of("a", "b", "c");
            for (int i = 0; i < 24; i++) sendInGroup(s, producer, groups.get(i % 3), i / 3);
            var got = listen(24, consumers);
            for (String group : groups) s.note(group, got.stream().map(Delivery::text).filter(t -> t.startsWith(group)).toList());
        });
        all.add("group-in-progress", s -> {
            var producer = s.session.createProducer(s.queue);
            for (int i = 0; i < 2; i++) sendInGroup(s, producer, "a", i);
            var holder = s.connect("jms.prefetchPolicy.all=0").createSession(Session.CLIENT_ACKNOWLEDGE).createConsumer(s.queue);
            s.note("holder", s.next(holder));
            s.note("other", s.take(s.consumer(s.queue), 0));
            s.note("holder before acknowledging", holder.receive(3000));
        });
        all.add("priority", s -> {
            var producer = s.session.createProducer(s.queue);
            for (int level : List.of(1, 9, 4)) producer.send(s.session.createTextMessage("p" + level), DeliveryMode.PERSISTENT, level, 0);
            s.note("got", s.take(s.consumer(s.queue), 3));
        });
    }

    private static void browsing(Scenarios all) {
        all.add("browse", s -> {
            s.note("empty", Scene.browse(s.session.createBrowser(s.queue)));
            s.send(s.queue, "a", "b", "c");
            s.note("all", Scene.browse(s.session.createBrowser(s.queue)));
            s.note("selected", Scene.browse(s.session.createBrowser(s.queue, "text <> 'b'")));
            s.noteLeft();
            s.note("consumed", Scene.browse(s.session.createBrowser(s.queue)));
        });
        all.add("browse-in-progress", s -> {
            s.send(s.queue, "held", "waiting");
            s.next(s.connect("jms.prefetchPolicy.all=0").createSession(Session.CLIENT_ACKNOWLEDGE).createConsumer(s.queue));
            s.note("all", Scene.browse(s.session.createBrowser(s.queue)));
        });
    }
}
