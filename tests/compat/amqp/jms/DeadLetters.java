import jakarta.jms.*;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.IntStream;
import org.apache.qpid.jms.JmsQueue;
import org.springframework.jms.listener.DefaultMessageListenerContainer;
import org.springframework.jms.listener.SessionAwareMessageListener;

/**
 * These scenarios show that no message is given up in silence. They share `DLQ` with all others, so each selects its own
 * messages. They leave out the delivery counts, which say nothing about a dead letter.
 */
final class DeadLetters {
    private static final Queue DLQ = new JmsQueue("DLQ");
    private static final int REJECTED = 2;

    private static String own(Scene s) {
        return "scene = '" + s.name + "'";
    }

    private static void send(Scene s, List<String> texts) throws JMSException {
        var producer = s.session.createProducer(s.queue);
        for (String text : texts) {
            var message = s.session.createTextMessage(text);
            message.setStringProperty("scene", s.name);
            message.setStringProperty("text", text);
            producer.send(message);
        }
    }

    private static void sendAndReject(Scene s, String... texts) throws JMSException {
        send(s, List.of(texts));
        try (var session = s.connect("jms.prefetchPolicy.all=0").createSession(Session.CLIENT_ACKNOWLEDGE)) {
            var consumer = session.createConsumer(s.queue);
            for (int i = 0; i < texts.length; i++) {
                var message = s.next(consumer);
                message.setIntProperty("JMS_AMQP_ACK_TYPE", REJECTED);
                message.acknowledge();
            }
        }
    }

    private static List<String> withoutCounts(List<String> texts) {
        return texts.stream().map(text -> text.split("#")[0]).sorted().toList();
    }

    /** Browses until this many letters are there, because a server may move them in the background. */
    private static List<String> browse(Scene s, int count) throws Exception {
        for (long end = System.currentTimeMillis() + Scene.PATIENCE;; Thread.sleep(100)) {
            try (var browser = s.session.createBrowser(DLQ, own(s))) {
                var texts = Scene.browse(browser);
                if (texts.size() >= count) return withoutCounts(texts);
                if (System.currentTimeMillis() > end) throw new AssertionError("The browser saw only these letters: " + texts);
            }
        }
    }

    static void addTo(Scenarios all) {
        all.add("dead-outage", DeadLetters::outage);
        all.add("dead-browse", s -> {
            sendAndReject(s, "a", "b");
            s.note("browsed", browse(s, 2));
            s.note("received", withoutCounts(s.take(s.session.createConsumer(DLQ, own(s)), 2)));
            s.noteLeft();
        });
        all.add("dead-transaction", s -> {
            sendAndReject(s, "a", "b");
            var connection = s.connect();
            for (String end : List.of("rollback", "commit")) {
                try (var session = connection.createSession(Session.SESSION_TRANSACTED)) {
                    s.note("received", withoutCounts(s.take(session.createConsumer(DLQ, own(s) + " AND text = 'a'"), 1)));
                    if (end.equals("commit")) session.commit();
                    else session.rollback();
                }
                s.note("after " + end, browse(s, end.equals("commit") ? 1 : 2));
            }
            s.note("left", withoutCounts(s.take(s.session.createConsumer(DLQ, own(s)), 1)));
        });
    }

    /** A transacted listener throws for ten seconds from its first message on, as if its database were restarting. */
    private static void outage(Scene s) throws Exception {
        send(s, IntStream.range(0, 100).mapToObj(Integer::toString).toList());
        Set<String> processed = ConcurrentHashMap.newKeySet();
        Set<String> found = ConcurrentHashMap.newKeySet();
        var began = new AtomicReference<Long>();
        var container = new DefaultMessageListenerContainer();
        container.setConnectionFactory(s.factory());
        container.setDestination(s.queue);
        container.setSessionTransacted(true);
        container.setErrorHandler(error -> { });
        container.setMessageListener((SessionAwareMessageListener<TextMessage>) (message, session) -> {
            began.compareAndSet(null, System.nanoTime());
            // After a JMSException, Spring itself would pause for five seconds.
            if (System.nanoTime() - began.get() < TimeUnit.SECONDS.toNanos(10)) throw new RuntimeException("The database is away.");
            processed.add(message.getText());
            found.add(message.getText());
        });
        container.afterPropertiesSet();
        container.start();
        try {
            Thread.sleep(10_000);
            var letters = s.session.createConsumer(DLQ, own(s));
            for (long end = System.currentTimeMillis() + Scene.PATIENCE; found.size() < 100 && System.currentTimeMillis() < end;) {
                if (letters.receive(Scene.QUIET) instanceof TextMessage letter) found.add(letter.getText());
            }
        } finally {
            container.shutdown();
        }
        s.note("processed or dead", found.size());
        s.note("processed", processed.size());
    }
}
