import jakarta.jms.*;

/** These scenarios cover expiry, delivery delays and idle connections. */
final class Times {
    private static void expire(Scene s, Destination to) throws Exception {
        var producer = s.session.createProducer(to);
        producer.send(s.session.createTextMessage("short"), DeliveryMode.PERSISTENT, 4, 200);
        producer.send(s.session.createTextMessage("long"), DeliveryMode.PERSISTENT, 4, 600_000);
        Thread.sleep(600);
    }

    /** The first message is due in an hour, and must not hold up the others. */
    private static void delay(Scene s, Destination to, MessageConsumer consumer) throws JMSException {
        var producer = s.session.createProducer(to);
        producer.setDeliveryDelay(3_600_000);
        producer.send(s.session.createTextMessage("distant"));
        s.noteRest("at once", consumer, to);
        producer.setDeliveryDelay(4000);
        producer.send(s.session.createTextMessage("soon"));
        var got = s.next(consumer);
        s.note("then", got);
        s.note("early", System.currentTimeMillis() < got.getJMSDeliveryTime() - 50);
    }

    static void addTo(Scenarios all) {
        all.add("expiry-queue", s -> {
            expire(s, s.queue);
            s.noteLeft();
        });
        all.add("expiry-durable", s -> {
            var session = s.connectWithId().createSession();
            session.createDurableConsumer(s.topic, "sub").close();
            expire(s, s.topic);
            s.noteRest("got", session.createDurableConsumer(s.topic, "sub"), s.topic);
        });
        all.add("expiry-temporary", s -> {
            var queue = s.session.createTemporaryQueue();
            expire(s, queue);
            s.noteRest("got", s.consumer(queue), queue);
        });
        all.add("delay-queue", s -> delay(s, s.queue, s.consumer(s.queue)));
        all.add("delay-durable", s -> delay(s, s.topic, s.connectWithId().createSession().createDurableConsumer(s.topic, "sub")));
        all.add("delay-topic", s -> delay(s, s.topic, s.consumer(s.topic)));
        all.add("idle-timeout", s -> {
            var consumer = s.connect("amqp.idleTimeout=6000").createSession().createConsumer(s.queue);
            Thread.sleep(7000);
            s.send(s.queue, "a");
            s.note("got", s.next(consumer));
        });
    }
}
