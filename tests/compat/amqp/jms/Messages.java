import jakarta.jms.*;
import java.util.Arrays;
import java.util.Enumeration;
import java.util.List;
import java.util.Random;
import java.util.TreeSet;
import java.util.concurrent.Semaphore;
import org.apache.qpid.jms.JmsConnectionFactory;

/** These scenarios cover the contents of messages, and the ways to send them. */
final class Messages {
    private static final List<Object> VALUES = List.of(true, (byte) -1, (short) 300, 70_000, 1L << 40, 1.5f, -2.25, "text", "");

    private static Message pass(Scene s, Message message) throws JMSException {
        s.session.createProducer(s.queue).send(message);
        try (var consumer = s.consumer(s.queue)) {
            return s.next(consumer);
        }
    }

    private static String typed(Object value) {
        if (value instanceof byte[] bytes) return Arrays.toString(bytes);
        return value == null ? "null" : value.getClass().getSimpleName() + "(" + value + ")";
    }

    private static TreeSet<String> sorted(Enumeration<?> names) {
        var all = new TreeSet<String>();
        while (names.hasMoreElements()) all.add((String) names.nextElement());
        return all;
    }

    static void addTo(Scenarios all) {
        all.add("body-text", s -> {
            for (String text : Arrays.asList("plain", "", null)) {
                s.note("text", typed(((TextMessage) pass(s, s.session.createTextMessage(text))).getText()));
            }
            s.note("unicode", Scene.show(pass(s, s.session.createTextMessage("é水🌊"))).equals("é水🌊"));
        });
        all.add("body-bytes", s -> {
            for (int size : List.of(0, 255, 256, 900_000)) {
                byte[] sent = new byte[size];
                new Random(1).nextBytes(sent);
                var message = s.session.createBytesMessage();
                message.writeBytes(sent);
                byte[] got = ((BytesMessage) pass(s, message)).getBody(byte[].class);
                s.note(size + " equal", Arrays.equals(sent, got == null ? new byte[0] : got));
            }
        });
        all.add("body-map", s -> {
            var message = s.session.createMapMessage();
            for (Object value : VALUES) message.setObject("v" + VALUES.indexOf(value), value);
            message.setChar("char", 'c');
            message.setBytes("bytes", new byte[] {0, -1});
            message.setObject("null", null);
            var got = (MapMessage) pass(s, message);
            for (String name : sorted(got.getMapNames())) s.note(name, typed(got.getObject(name)));
        });
        all.add("body-large-map", s -> {
            var message = s.session.createMapMessage();
            message.setString("text", "x".repeat(900_000));
            s.attempt("send", () -> s.note("length", ((MapMessage) pass(s, message)).getString("text").length()));
        });
        all.add("body-stream", s -> {
            var message = s.session.createStreamMessage();
            for (Object value : VALUES) message.writeObject(value);
            var got = (StreamMessage) pass(s, message);
            for (int i = 0; i < VALUES.size(); i++) s.note("v" + i, typed(got.readObject()));
        });
        all.add("body-object", s -> s.note("object",
            typed(((ObjectMessage) pass(s, s.session.createObjectMessage(new TreeSet<>(List.of(1, 2))))).getObject())));
        all.add("body-none", s -> s.note("type", pass(s, s.session.createMessage()).getClass().getSimpleName()));
        all.add("properties", s -> {
            var message = s.session.createMessage();
            for (Object value : VALUES) message.setObjectProperty("v" + VALUES.indexOf(value), value);
            message.setStringProperty("absent", null);
            message.setStringProperty("subject", "own");
            message.setStringProperty("JMSXGroupID", "group");
            message.setIntProperty("JMSXGroupSeq", 3);
            var got = pass(s, message);
            for (String name : sorted(got.getPropertyNames())) s.note(name, typed(got.getObjectProperty(name)));
        });
        all.add("headers", s -> {
            var consumer = s.consumer(s.queue);
            for (int mode : List.of(DeliveryMode.PERSISTENT, DeliveryMode.NON_PERSISTENT)) {
                var sent = s.session.createMessage();
                sent.setJMSType("order");
                sent.setJMSReplyTo(s.topic);
                s.session.createProducer(s.queue).send(sent, mode, 7, 600_000);
                var got = s.next(consumer);
                s.note("fields", Arrays.asList(got.getJMSType(), got.getJMSDeliveryMode(), got.getJMSPriority(), got.getJMSRedelivered()));
                s.note("destinations", s.queue.equals(got.getJMSDestination()) && s.topic.equals(got.getJMSReplyTo()));
                s.note("id", sent.getJMSMessageID().equals(got.getJMSMessageID()));
                s.note("times", sent.getJMSTimestamp() == got.getJMSTimestamp() && sent.getJMSExpiration() == got.getJMSExpiration());
            }
        });
        all.add("correlation-ids", s -> {
            for (String id : List.of("own", "ID:AMQP_ULONG:7", "ID:AMQP_BINARY:00FF", "ID:AMQP_UUID:" + new java.util.UUID(1, 2))) {
                var message = s.session.createMessage();
                message.setJMSCorrelationID(id);
                s.note("id", pass(s, message).getJMSCorrelationID());
            }
        });
        all.add("order", s -> s.note("kept", s.sendNumbers(s.queue, 2500).equals(s.take(s.consumer(s.queue), 2500))));
        all.add("anonymous-producer", s -> {
            var subscriber = s.consumer(s.topic);
            var producer = s.session.createProducer(null);
            producer.send(s.queue, s.session.createTextMessage("a"));
            producer.send(s.topic, s.session.createTextMessage("b"));
            s.note("topic", s.take(subscriber, 1));
            s.noteLeft();
        });
        all.add("async-send", s -> {
            var finished = new Semaphore(0);
            var listener = new CompletionListener() {
                @Override
                public void onCompletion(Message message) {
                    finished.release();
                }

                @Override
                public void onException(Message message, Exception error) {
                    s.note("error", error);
                }
            };
            var producer = s.session.createProducer(s.queue);
            for (int i = 0; i < 200; i++) producer.send(s.session.createTextMessage("m"), listener);
            finished.acquire(200);
            s.note("received", s.take(s.consumer(s.queue), 200).size());
        });
        all.add("presettled", s -> {
            var session = s.connect("jms.presettlePolicy.presettleAll=true").createSession();
            s.send(session, s.queue, "a", "b");
            s.note("got", s.take(session.createConsumer(s.queue), 2));
            session.close();
            s.noteLeft();
        });
        all.add("websocket", s -> {
            try (var context = new JmsConnectionFactory("amqpws://" + s.address).createContext()) {
                var consumer = context.createConsumer(s.queue);
                for (int size : List.of(1, 200_000)) {
                    context.createProducer().send(s.queue, "x".repeat(size));
                    s.note("length", consumer.receiveBody(String.class).length());
                }
            }
        });
    }
}
