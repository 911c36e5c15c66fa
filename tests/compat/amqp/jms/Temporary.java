import jakarta.jms.*;
import java.util.List;

/** These scenarios cover temporary queues and topics. */
final class Temporary {
    private static Destination create(Session session, String kind) throws JMSException {
        return kind.equals("queue") ? session.createTemporaryQueue() : session.createTemporaryTopic();
    }

    /** Sends a request, and returns the destination for its reply as the responder sees it. */
    static Destination request(Scene s, Destination replyTo, Session responder) throws JMSException {
        var request = s.session.createTextMessage("request");
        request.setJMSReplyTo(replyTo);
        s.session.createProducer(s.queue).send(request);
        return s.next(responder.createConsumer(s.queue)).getJMSReplyTo();
    }

    static void addTo(Scenarios all) {
        for (String kind : List.of("queue", "topic")) {
            all.add("temporary-" + kind, s -> {
                var replies = create(s.session, kind);
                var responder = s.connect().createSession();
                var replyTo = request(s, replies, responder);
                s.send(responder, replyTo, "early");
                var consumer = s.consumer(replies);
                s.send(responder, replyTo, "reply");
                responder.createProducer(null).send(replyTo, responder.createTextMessage("anonymous"));
                s.noteRest("got", consumer, replies);
            });
            all.add("temporary-" + kind + "-deleted", s -> {
                var replies = create(s.session, kind);
                var responder = s.connect().createSession();
                var replyTo = request(s, replies, responder);
                var producer = responder.createProducer(replyTo);
                if (replies instanceof TemporaryQueue queue) queue.delete();
                if (replies instanceof TemporaryTopic topic) topic.delete();
                Thread.sleep(1000);
                s.attempt("old producer", () -> producer.send(responder.createMessage()));
                s.attempt("new producer", () -> s.send(responder, replyTo, "late"));
            });
        }
        all.add("temporary-owner-gone", s -> {
            var owner = s.connect();
            var replyTo = request(s, owner.createSession().createTemporaryQueue(), s.session);
            owner.close();
            Thread.sleep(1000);
            s.attempt("send", () -> s.send(replyTo, "late"));
        });
        all.add("temporary-topic-subscribers", s -> {
            var topic = s.session.createTemporaryTopic();
            var subscribers = List.of(s.consumer(topic), s.consumer(topic));
            s.send(topic, "a", "b");
            for (var subscriber : subscribers) s.note("got", s.take(subscriber, 1));
        });
        all.add("temporary-queue-selector", s -> {
            var queue = s.session.createTemporaryQueue();
            s.send(queue, "a", "b");
            s.note("selected", s.take(s.session.createConsumer(queue, "text = 'b'"), 1));
            s.noteRest("left", s.consumer(queue), queue);
        });
    }
}
