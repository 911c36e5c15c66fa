import jakarta.jms.*;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/** These scenarios show that no limit of the server hangs a receiver. */
final class Limits {
    static void addTo(Scenarios all) {
        all.add("limit-unacknowledged", Limits::unacknowledged);
        all.add("limit-slow-selectors", Limits::slowSelectors);
    }

    /** A subscriber receives 25 MB before it acknowledges anything. */
    private static void unacknowledged(Scene s) throws JMSException {
        // With the default of a minute, the scenario's own time would end before an unanswered drain is reported.
        var subscriber = s.connect("amqp.drainTimeout=15000").createSession(Session.CLIENT_ACKNOWLEDGE).createConsumer(s.topic);
        var producer = s.session.createProducer(s.topic);
        for (int i = 0; i < 250; i++) {
            var message = s.session.createBytesMessage();
            message.writeBytes(new byte[100_000]);
            producer.send(message);
        }
        Message last = null;
        int count = 0;
        try {
            for (; count < 250; count++) last = s.next(subscriber);
        } finally {
            s.note("received", count);
        }
        s.note("drained", subscriber.receiveNoWait() == null);
        s.attempt("acknowledge", last::acknowledge);
        s.noteRest("left", subscriber, s.topic);
    }

    /** Three listeners can prefetch the whole backlog, and are still busy with their first messages when a fourth arrives. */
    private static void slowSelectors(Scene s) throws Exception {
        var busy = new CountDownLatch(3);
        var over = new CountDownLatch(1);
        try {
            for (int i = 0; i < 3; i++) {
                s.connect().createSession().createConsumer(s.queue, "text IS NULL").setMessageListener(message -> {
                    busy.countDown();
                    try {
                        over.await();
                    } catch (InterruptedException e) {
                        Thread.currentThread().interrupt();
                    }
                });
            }
            s.sendNumbers(s.queue, 3000); // These messages lack the property `text`.
            s.note("all three are busy", busy.await(10, TimeUnit.SECONDS));
            Thread.sleep(2000); // The listeners fill their prefetch in this time.
            var fourth = s.connect().createSession().createConsumer(s.queue, "text IS NOT NULL");
            s.send(s.queue, "a", "b", "c");
            s.note("fourth", s.take(fourth, 3));
        } finally {
            over.countDown();
        }
    }
}
