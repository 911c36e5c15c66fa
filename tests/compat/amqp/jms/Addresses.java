import jakarta.jms.*;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.function.Function;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.qpid.jms.JmsQueue;
import org.apache.qpid.jms.JmsTopic;

/** These scenarios show which receivers a message reaches, and when. They cover names, wildcards, priorities and routing. */
final class Addresses {
    /** A server that replaces or drops characters would merge the names of a pair. */
    private static final Map<String, List<String>> PAIRS = new TreeMap<>(Map.of(
        "slash", List.of("jms/Orders", "jms.Orders"),
        "colon", List.of("a:b", "a.b"),
        "umlaut", List.of("größe", "grüße"),
        "underscore", List.of("order_new", "order.new"),
        "cyrillic", List.of("оплата", "заказы")));
    /** Some of these topics match `news.#` or `news.*`. */
    private static final List<String> TOPICS = List.of("news", "news.a", "news.b", "news.a.b", "newsletter", "sport.a");

    static void addTo(Scenarios all) {
        PAIRS.forEach((name, pair) -> {
            all.add("name-" + name + "-queue", s -> keepApart(s, pair, JmsQueue::new));
            all.add("name-" + name + "-topic", s -> keepApart(s, pair, JmsTopic::new));
        });
        wildcards(all);
        priorities(all);
        routing(all);
    }

    private static void keepApart(Scene s, List<String> pair, Function<String, Destination> kind) throws JMSException {
        var first = kind.apply(pair.get(0) + "-" + s.name);
        var second = kind.apply(pair.get(1) + "-" + s.name);
        var consumers = List.of(s.consumer(first), s.consumer(second));
        s.send(first, "a");
        s.send(second, "b");
        s.noteRest("first", consumers.get(0), first);
        s.noteRest("second", consumers.get(1), second);
    }

    private static Topic topic(Scene s, String name) {
        return new JmsTopic(s.name + "." + name);
    }

    private static void publish(Scene s, String text) throws JMSException {
        for (String name : TOPICS) s.send(topic(s, name), text);
    }

    /** Notes each message with its own topic. The list is sorted, because different topics have no common order. */
    private static void noteTopics(Scene s, String label, MessageConsumer consumer, int count) throws JMSException {
        List<String> got = new ArrayList<>();
        for (Message message; (message = consumer.receive(got.size() < count ? Scene.PATIENCE : Scene.QUIET)) != null;) {
            got.add(Scene.show(message) + " on " + ((Topic) message.getJMSDestination()).getTopicName().replace(s.name + ".", ""));
        }
        s.note(label, got.stream().sorted().toList());
    }

    private static void wildcard(Scenarios all, String name, String pattern, int matches) {
        all.add("wildcard-" + name, s -> {
            publish(s, "old");
            var subscriber = s.consumer(topic(s, pattern));
            publish(s, "new");
            noteTopics(s, "got", subscriber, matches);
        });
        all.add("wildcard-" + name + "-later", s -> {
            var subscriber = s.consumer(topic(s, pattern));
            publish(s, "new");
            noteTopics(s, "got", subscriber, matches);
        });
    }

    private static void wildcards(Scenarios all) {
        wildcard(all, "any", "news.#", 4);
        wildcard(all, "one", "news.*", 2);
        all.add("wildcard-durable", s -> {
            s.send(topic(s, "news.a"), "old");
            try (var connection = s.connectWithId()) {
                connection.createSession().createDurableConsumer(topic(s, "news.#"), "sub");
            }
            publish(s, "away"); // This creates all topics but one while the subscriber is away.
            try (var connection = s.connectWithId()) {
                noteTopics(s, "got", connection.createSession().createDurableConsumer(topic(s, "news.#"), "sub"), 4);
            }
            var subscriber = s.connectWithId().createSession().createDurableConsumer(topic(s, "news.#"), "sub");
            s.noteRest("left", subscriber, topic(s, "news.a"));
        });
    }

    private static void send(Scene s, MessageProducer producer, String text, int priority) throws JMSException {
        producer.send(s.session.createTextMessage(text), DeliveryMode.PERSISTENT, priority, 0);
    }

    private static void priorities(Scenarios all) {
        all.add("priority-backlog", s -> {
            var producer = s.session.createProducer(s.queue);
            for (int i = 0; i < 100; i++) send(s, producer, Integer.toString(i), i % 10);
            var got = s.take(s.consumer(s.queue), 100);
            var expected = IntStream.range(0, 100).boxed().sorted(Comparator.comparing(i -> -(i % 10))).map(Object::toString).toList();
            s.note("first", got.subList(0, 3));
            s.note("by priority and then by age", got.equals(expected));
        });
        all.add("priority-overtakes", s -> {
            s.send(s.queue, "a", "b", "c");
            var consumer = s.connect("jms.prefetchPolicy.all=0").createSession().createConsumer(s.queue);
            s.note("first", s.next(consumer));
            send(s, s.session.createProducer(s.queue), "urgent", 9);
            Thread.sleep(Scene.QUIET); // A server may sort a new message in after it has confirmed it.
            s.note("then", s.take(consumer, 3));
        });
        all.add("priority-durable", s -> {
            var session = s.connectWithId().createSession();
            session.createDurableConsumer(s.topic, "sub").close();
            var producer = s.session.createProducer(s.topic);
            for (int level : List.of(1, 9, 4)) send(s, producer, "p" + level, level);
            s.note("got", s.take(session.createDurableConsumer(s.topic, "sub"), 3));
        });
    }

    /** Returns a queue such as `x::a`. Both parts have the scene's name, because Artemis has one set of names for all queues. */
    private static Queue queue(Scene s, String name) {
        return new JmsQueue(s.name + "::" + s.name + "-" + name);
    }

    /** Works like `Scene.noteRest`, but each reader has its own last message, because that may reach the others too. */
    private static List<String> rest(Scene s, String reader, MessageConsumer consumer, Destination from) throws JMSException {
        s.send(from, "end " + reader);
        List<String> texts = new ArrayList<>();
        for (String text; !(text = Scene.show(s.next(consumer))).equals("end " + reader);) texts.add(text);
        texts.addAll(s.take(consumer, 0));
        texts.removeIf(text -> text.startsWith("end "));
        return texts;
    }

    private static void routing(Scenarios all) {
        all.add("routing-to-one-queue", s -> {
            var a = s.consumer(queue(s, "a"));
            var b = s.consumer(queue(s, "b"));
            s.send(queue(s, "a"), "job");
            s.note("a", rest(s, "a", a, queue(s, "a")));
            s.note("b", rest(s, "b", b, queue(s, "b")));
        });
        all.add("routing-new-queue", s -> {
            try (var a = s.consumer(queue(s, "a"))) {
                s.send(new JmsQueue(s.name), "first", "second");
                s.note("a", s.take(a, 2));
            }
            s.note("c", rest(s, "c", s.consumer(queue(s, "c")), queue(s, "c")));
        });
        all.add("routing-to-address", s -> {
            var a = s.consumer(queue(s, "a"));
            var b = s.consumer(queue(s, "b"));
            s.send(new JmsQueue(s.name), "0123456789".split(""));
            // Only the counts are noted, because either queue may have the first turn.
            var got = List.of(rest(s, "a", a, queue(s, "a")), rest(s, "b", b, queue(s, "b")));
            s.note("a", got.get(0).size());
            s.note("b", got.get(1).size());
            s.note("distinct", Stream.concat(got.get(0).stream(), got.get(1).stream()).distinct().count());
        });
        for (String first : List.of("queue", "topic")) {
            all.add("routing-one-name-" + first + "-first", s -> {
                Destination used = first.equals("queue") ? new JmsQueue(s.name) : new JmsTopic(s.name);
                Destination other = first.equals("queue") ? new JmsTopic(s.name) : new JmsQueue(s.name);
                var consumer = s.consumer(used);
                s.attempt("receiver of the other kind", () -> s.consumer(other).close());
                s.send(used, "own");
                s.noteRest("got", consumer, used);
            });
        }
    }
}
