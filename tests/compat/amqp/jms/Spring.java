import jakarta.jms.*;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.springframework.jms.connection.CachingConnectionFactory;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.jms.listener.DefaultMessageListenerContainer;
import org.springframework.jms.listener.SessionAwareMessageListener;

/** These scenarios use Spring's template and listener container. */
final class Spring {
    private static JmsTemplate template(ConnectionFactory factory) {
        var template = new JmsTemplate(factory);
        template.setReceiveTimeout(Scene.PATIENCE);
        return template;
    }

    private static void listening(Scene s, boolean transacted, SessionAwareMessageListener<Message> listener, Scene.Action action)
        throws JMSException {
        var container = new DefaultMessageListenerContainer();
        container.setConnectionFactory(s.factory());
        container.setDestination(s.queue);
        container.setConcurrentConsumers(2);
        container.setSessionTransacted(transacted);
        container.setMessageListener(listener);
        container.setErrorHandler(error -> { });
        container.afterPropertiesSet();
        container.start();
        try {
            action.run();
        } finally {
            container.shutdown();
        }
    }

    static void addTo(Scenarios all) {
        all.add("spring-template", s -> {
            var template = template(s.factory());
            // Each call prefetches the remaining messages, which must not use up their attempts.
            for (int i = 0; i < 12; i++) template.convertAndSend(s.queue, "m" + i);
            s.note("browsed", template.browse(s.queue, (session, browser) -> Scene.browse(browser)));
            for (int i = 0; i < 12; i++) s.note("got", template.receive(s.queue));
            template.setReceiveTimeout(JmsTemplate.RECEIVE_TIMEOUT_NO_WAIT);
            s.note("empty", template.receive(s.queue));
        });
        all.add("spring-selected", s -> {
            s.send(s.queue, "a", "b", "c");
            s.note("selected", template(s.factory()).receiveSelected(s.queue, "text = 'b'"));
            s.noteLeft();
        });
        all.add("spring-cached-transacted", s -> {
            var factory = new CachingConnectionFactory(s.factory());
            var template = template(factory);
            template.setSessionTransacted(true);
            template.convertAndSend(s.queue, Map.of("n", 1));
            s.note("got", template.receiveAndConvert(s.queue));
            factory.destroy();
            s.noteLeft();
        });
        all.add("spring-send-and-receive", s -> listening(s, false,
            (request, session) -> s.send(session, request.getJMSReplyTo(), "re " + Scene.show(request)),
            () -> s.note("reply", template(s.factory()).sendAndReceive(s.queue, session -> session.createTextMessage("a")))));
        for (boolean transacted : List.of(false, true)) {
            all.add(transacted ? "spring-listener-transacted" : "spring-listener", s -> {
                var failed = ConcurrentHashMap.<String>newKeySet();
                s.send(s.queue, "a", "b", "fails");
                listening(s, transacted, (message, session) -> {
                    // The exact count is left out, because with two consumers it is sometimes 3 on Artemis.
                    String text = message.getBody(String.class) + (message.getJMSRedelivered() ? " again" : "");
                    s.send(session, s.otherQueue, text);
                    if (text.equals("fails") && failed.add(text)) throw new JMSException("The first attempt fails.");
                }, () -> s.note("passed on", s.take(s.consumer(s.otherQueue), 3).stream().sorted().toList()));
                s.noteLeft();
            });
        }
    }
}
