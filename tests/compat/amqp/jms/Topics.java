import jakarta.jms.*;
import java.util.List;

/** These scenarios cover topics and their subscriptions. */
final class Topics {
    /** This is a kind of subscription. A global one has no client id. */
    private record Kind(String name, boolean shared, boolean durable, boolean global) {
        Connection connect(Scene s) throws JMSException {
            return global ? s.connect() : s.connectWithId();
        }

        MessageConsumer subscribe(Scene s, Connection connection, Topic topic, String selector) throws JMSException {
            var session = connection.createSession();
            if (!shared) return session.createDurableConsumer(topic, s.name, selector, false);
            return durable ? session.createSharedDurableConsumer(topic, s.name, selector) : session.createSharedConsumer(topic, s.name, selector);
        }

        MessageConsumer subscribe(Scene s, Connection connection) throws JMSException {
            return subscribe(s, connection, s.topic, null);
        }
    }

    static void addTo(Scenarios all) {
        all.add("topic", s -> {
            s.send(s.topic, "before");
            var subscribers = List.of(s.consumer(s.topic), s.consumer(s.topic), s.connect().createSession().createConsumer(s.topic));
            s.send(s.topic, "a", "b");
            for (var subscriber : subscribers) s.note("got", s.take(subscriber, 2));
        });
        all.add("no-local", s -> {
            var session = s.connect().createSession();
            var consumer = session.createConsumer(s.topic, null, true);
            s.send(session, s.topic, "own");
            s.send(s.topic, "foreign");
            s.noteRest("got", consumer, s.topic);
        });
        all.add("no-local-durable", s -> {
            var session = s.connectWithId().createSession();
            var consumer = session.createDurableConsumer(s.topic, "sub", null, true);
            s.send(session, s.topic, "own");
            s.send(s.topic, "foreign");
            s.noteRest("got", consumer, s.topic);
        });
        all.add("duplicate-client-id", s -> {
            var first = s.connectWithId();
            s.attempt("second", s::connectWithId);
            s.attempt("first", first::createSession);
            first.close();
            s.attempt("after close", s::connectWithId);
        });
        all.add("durable-second-consumer", s -> {
            var connection = s.connectWithId();
            connection.createSession().createDurableConsumer(s.topic, "sub");
            s.attempt("same client", () -> connection.createSession().createDurableConsumer(s.topic, "sub"));
            var other = s.connect("jms.clientID=other-" + s.name).createSession().createDurableConsumer(s.topic, "sub");
            s.send(s.topic, "a", "b");
            s.noteRest("other client", other, s.topic);
        });
        for (Kind kind : List.of(new Kind("durable", false, true, false),
            new Kind("shared", true, false, false), new Kind("shared-global", true, false, true),
            new Kind("shared-durable", true, true, false), new Kind("shared-durable-global", true, true, true))) {
            all.add(kind.name + "-resume", s -> {
                s.send(s.topic, "before");
                try (var connection = kind.connect(s); var consumer = kind.subscribe(s, connection, s.topic, "text <> 'x'")) {
                    s.send(s.topic, "x", "live");
                    s.noteRest("first", consumer, s.topic);
                }
                Thread.sleep(1000); // A server may delete a subscription that is not durable in the background.
                s.send(s.topic, "x", "away");
                s.noteRest("second", kind.subscribe(s, kind.connect(s), s.topic, "text <> 'x'"), s.topic);
            });
            if (kind.shared) shared(all, kind);
            if (kind.durable) durable(all, kind);
        }
    }

    private static void shared(Scenarios all, Kind kind) {
        all.add(kind.name + "-competing", s -> {
            var connection = kind.connect(s);
            Queues.compete(s, s.topic, List.of(kind.subscribe(s, connection), kind.subscribe(s, kind.global ? s.connect() : connection)));
        });
        if (!kind.global) return; // Within one connection, the client refuses the change itself.
        all.add(kind.name + "-change-active", s -> {
            kind.subscribe(s, s.connect());
            s.attempt("other selector", () -> kind.subscribe(s, s.connect(), s.topic, "text = 'a'"));
        });
    }

    private static void durable(Scenarios all, Kind kind) {
        for (String change : List.of("selector", "topic")) {
            all.add(kind.name + "-change-" + change, s -> {
                var connection = kind.connect(s);
                kind.subscribe(s, connection).close();
                s.send(s.topic, "old");
                var topic = change.equals("topic") ? s.otherTopic : s.topic;
                var consumer = kind.subscribe(s, connection, topic, change.equals("selector") ? "text <> 'x'" : null);
                s.send(topic, "x", "new");
                s.noteRest("got", consumer, topic);
            });
        }
        all.add(kind.name + "-unsubscribe", s -> {
            var connection = kind.connect(s);
            var session = connection.createSession();
            s.attempt("missing", () -> session.unsubscribe(s.name));
            kind.subscribe(s, connection).close();
            s.send(s.topic, "old");
            s.attempt("idle", () -> session.unsubscribe(s.name));
            s.attempt("again", () -> session.unsubscribe(s.name));
            s.noteRest("anew", kind.subscribe(s, connection), s.topic);
        });
        all.add(kind.name + "-unsubscribe-active", s -> {
            var connection = kind.connect(s);
            kind.subscribe(s, connection);
            s.attempt("active", () -> (kind.global ? s.session : connection.createSession()).unsubscribe(s.name));
        });
    }
}
