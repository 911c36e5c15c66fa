import jakarta.jms.*;
import java.util.List;

/** These scenarios cover local transactions, with each way to end one. */
final class Transactions {
    private static void finish(Session session, String end) throws JMSException {
        if (end.equals("commit")) session.commit();
        if (end.equals("rollback")) session.rollback();
        session.close();
    }

    static void addTo(Scenarios all) {
        for (String end : List.of("commit", "rollback", "close")) endedBy(all, end);
        all.add("tx-series", s -> {
            var session = s.session(Session.SESSION_TRANSACTED);
            session.commit();
            session.rollback();
            for (int i = 0; i < 10; i++) {
                s.send(session, s.queue, "m" + i);
                if (i % 3 == 0) session.rollback();
                else session.commit();
            }
            s.noteLeft();
        });
        for (String kind : List.of("queue", "topic", "durable")) {
            all.add("tx-retry-" + kind, s -> {
                var session = s.connectWithId().createSession(Session.SESSION_TRANSACTED);
                Destination from = kind.equals("queue") ? s.queue : s.topic;
                var consumer = kind.equals("durable") ? session.createDurableConsumer(s.topic, "sub") : session.createConsumer(from);
                s.send(from, "a", "b");
                s.note("first", s.take(consumer, 2));
                session.rollback();
                s.noteRest("after rollback", consumer, from);
                session.commit();
                s.noteRest("after commit", consumer, from);
            });
        }
        all.add("tx-large", s -> {
            s.sendNumbers(s.queue, 1200);
            var session = s.session(Session.SESSION_TRANSACTED);
            var texts = s.take(session.createConsumer(s.queue), 1200);
            s.send(session, s.otherQueue, texts.toArray(String[]::new));
            finish(session, "commit");
            s.note("moved in order", s.take(s.consumer(s.otherQueue), 1200).equals(texts));
            s.noteLeft();
        });
    }

    private static void endedBy(Scenarios all, String end) {
        all.add("tx-send-" + end, s -> {
            var session = s.session(Session.SESSION_TRANSACTED);
            s.send(session, s.queue, "a", "b");
            s.noteLeft();
            finish(session, end);
            s.noteLeft();
        });
        all.add("tx-receive-" + end, s -> {
            s.send(s.queue, "a", "b");
            var session = s.session(Session.SESSION_TRANSACTED);
            s.note("got", s.take(session.createConsumer(s.queue), 2));
            finish(session, end);
            s.noteLeft();
        });
        all.add("tx-move-" + end, s -> {
            s.send(s.queue, "a", "prefetched");
            var session = s.session(Session.SESSION_TRANSACTED);
            session.createProducer(s.otherQueue).send(s.next(session.createConsumer(s.queue)));
            finish(session, end);
            s.noteRest("moved", s.consumer(s.otherQueue), s.otherQueue);
            s.noteLeft();
        });
        all.add("tx-destinations-" + end, s -> {
            var subscriber = s.consumer(s.topic);
            var session = s.session(Session.SESSION_TRANSACTED);
            for (var to : List.of(s.queue, s.otherQueue, s.topic)) s.send(session, to, "a");
            finish(session, end);
            s.noteRest("topic", subscriber, s.topic);
            for (var queue : List.of(s.queue, s.otherQueue)) s.noteRest("queue", s.consumer(queue), queue);
        });
        all.add("tx-reply-" + end, s -> {
            var replies = s.session.createTemporaryQueue();
            var consumer = s.consumer(replies);
            var session = s.session(Session.SESSION_TRANSACTED);
            s.send(session, Temporary.request(s, replies, session), "reply");
            s.noteRest("before", consumer, replies);
            finish(session, end);
            s.noteRest("after", consumer, replies);
            s.noteLeft();
        });
    }
}
