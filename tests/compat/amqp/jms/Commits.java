import jakarta.jms.*;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;

/** These scenarios show that a commit is all or nothing, also where the server stores no message. */
final class Commits {
    private static final int REPLIES = 50;
    private static final int BYTES = 100_000;

    static void addTo(Scenarios all) {
        all.add("commit-temporary-queue", s -> reply(s, s.session.createTemporaryQueue()));
        all.add("commit-temporary-topic", s -> reply(s, s.session.createTemporaryTopic()));
    }

    private static void reply(Scene s, Destination replies) throws Exception {
        var responder = s.session(Session.SESSION_TRANSACTED);
        var producer = responder.createProducer(Temporary.request(s, replies, responder));
        var arrived = new LinkedBlockingQueue<Message>();
        s.consumer(replies).setMessageListener(arrived::add);
        for (int i = 0; i < REPLIES; i++) {
            var reply = responder.createBytesMessage();
            reply.setIntProperty("number", i);
            reply.writeBytes(new byte[BYTES]);
            producer.send(reply);
        }
        s.attempt("commit", responder::commit);
        List<Integer> numbers = new ArrayList<>();
        for (Message reply; (reply = arrived.poll(numbers.size() < REPLIES ? Scene.PATIENCE : Scene.QUIET, TimeUnit.MILLISECONDS)) != null;) {
            if (reply.getBody(byte[].class).length != BYTES) throw new AssertionError("A reply has changed its size.");
            numbers.add(reply.getIntProperty("number"));
        }
        s.note("arrived", numbers.size());
        s.note("in order", numbers.equals(IntStream.range(0, numbers.size()).boxed().toList()));
    }
}
