import jakarta.jms.*;
import java.util.ArrayList;
import java.util.Enumeration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.IntStream;
import org.apache.qpid.jms.JmsConnectionFactory;
import org.apache.qpid.jms.JmsQueue;
import org.apache.qpid.jms.JmsTopic;

/** Holds one scenario's destinations, connections and observations. A text such as `a#2` is the second delivery of `a`. */
final class Scene {
    /** A scenario waits this many milliseconds for something that must happen. */
    static final long PATIENCE = 25_000;
    /** It waits this long for something that must not happen. */
    static final long QUIET = 300;

    interface Action {
        void run() throws JMSException;
    }

    /** The name differs from run to run, so that a server can be used again. */
    final String name;
    final String address;
    final Queue queue;
    final Queue otherQueue;
    final Topic topic;
    final Topic otherTopic;
    Session session;
    private final List<Connection> connections = new ArrayList<>();
    private final List<String> notes = new CopyOnWriteArrayList<>();

    Scene(String scenario, String address) {
        this.address = address;
        name = scenario + "-" + Long.toString(System.currentTimeMillis(), 36);
        queue = new JmsQueue(name + "-q");
        otherQueue = new JmsQueue(name + "-q2");
        topic = new JmsTopic(name + "-t");
        otherTopic = new JmsTopic(name + "-t2");
    }

    void play(Scenarios.Scenario scenario) throws Exception {
        try {
            session = connect().createSession();
            scenario.run(this);
        } finally {
            for (Connection connection : connections) connection.close();
        }
    }

    /** The client's own checks are off, because they would hide what the server does. */
    ConnectionFactory factory(String... options) {
        String own = "?jms.validateSelector=false&jms.localMessageExpiry=false";
        return new JmsConnectionFactory("amqp://" + address + own + (options.length > 0 ? "&" : "") + String.join("&", options));
    }

    Connection connect(String... options) throws JMSException {
        Connection connection = factory(options).createConnection();
        connections.add(connection);
        connection.start();
        return connection;
    }

    Connection connectWithId() throws JMSException {
        return connect("jms.clientID=" + name);
    }

    Session session(int mode) throws JMSException {
        return connect().createSession(mode);
    }

    MessageConsumer consumer(Destination from) throws JMSException {
        return session.createConsumer(from);
    }

    void send(Destination to, String... texts) throws JMSException {
        send(session, to, texts);
    }

    /** Each message also has its text in the property `text`, for selectors. */
    void send(Session through, Destination to, String... texts) throws JMSException {
        try (MessageProducer producer = through.createProducer(to)) {
            for (String text : texts) {
                Message message = through.createTextMessage(text);
                message.setStringProperty("text", text);
                producer.send(message);
            }
        }
    }

    /** Sends the numbers below the count, and waits only for the last. */
    List<String> sendNumbers(Destination to, int count) throws JMSException {
        List<String> texts = IntStream.range(0, count).mapToObj(Integer::toString).toList();
        MessageProducer producer = session.createProducer(to);
        for (int i = 0; i < count; i++) {
            producer.setDeliveryMode(i + 1 < count ? DeliveryMode.NON_PERSISTENT : DeliveryMode.PERSISTENT);
            producer.send(session.createTextMessage(texts.get(i)));
        }
        return texts;
    }

    Message next(MessageConsumer consumer) throws JMSException {
        Message message = consumer.receive(PATIENCE);
        if (message == null) throw new AssertionError("No message arrived.");
        return message;
    }

    static String show(Message message) {
        if (message == null) return "nothing";
        try {
            int count = message.getIntProperty("JMSXDeliveryCount");
            return message.getBody(String.class) + (count > 1 ? "#" + count : "");
        } catch (JMSException e) {
            throw new AssertionError(e);
        }
    }

    /** Waits for this many messages, and then briefly for more. */
    List<String> take(MessageConsumer consumer, int count) throws JMSException {
        List<String> texts = new ArrayList<>();
        for (Message message; (message = consumer.receive(texts.size() < count ? PATIENCE : QUIET)) != null;) {
            texts.add(show(message));
        }
        if (texts.size() < count) throw new AssertionError("Only these messages arrived: " + texts);
        return texts;
    }

    /** Notes all that the consumer has yet to get. A last message marks the end, so that no count is presumed. */
    void noteRest(String label, MessageConsumer consumer, Destination from) throws JMSException {
        send(from, "end");
        List<String> texts = new ArrayList<>();
        for (String text; !(text = show(next(consumer))).equals("end");) texts.add(text);
        texts.addAll(take(consumer, 0));
        note(label, texts);
    }

    void noteLeft() throws JMSException {
        try (MessageConsumer consumer = consumer(queue)) {
            noteRest("left", consumer, queue);
        }
    }

    static List<String> browse(QueueBrowser browser) throws JMSException {
        List<String> texts = new ArrayList<>();
        for (Enumeration<?> all = browser.getEnumeration(); all.hasMoreElements();) texts.add(show((Message) all.nextElement()));
        return texts;
    }

    /** Notes whether the action is refused, and with which exception. */
    void attempt(String label, Action action) {
        try {
            action.run();
            note(label, "ok");
        } catch (JMSException e) {
            note(label, e.getClass().getSimpleName());
        }
    }

    void note(String label, Object value) {
        notes.add(label + "=" + (value instanceof Message message ? show(message) : value));
    }

    String observed() {
        return String.join("; ", notes).replace(name, "NAME");
    }
}
