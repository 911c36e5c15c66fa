import java.util.Map;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import javax.naming.Context;
import javax.naming.InitialContext;
import javax.naming.NameNotFoundException;
import javax.naming.NamingException;
import org.apache.qpid.jms.JmsConnectionFactory;
import org.apache.qpid.jms.JmsQueue;
import org.apache.qpid.jms.JmsTopic;
import org.objectweb.jtests.jms.admin.Admin;

/** Gives JORAM's tests their factories and destinations. The system property `amqp` has the HOST:PORT of a running server. */
public final class Provider implements Admin {
    private static final Map<String, Object> BOUND = new ConcurrentHashMap<>();

    /** Each test gets new destinations, so that it cannot see what another has left. The server creates them on first use. */
    private static String unique(String name) {
        return name + "-" + UUID.randomUUID();
    }

    @Override public String getName() { return "Tidemark"; }

    @Override public Context createContext() throws NamingException {
        return new InitialContext(true) {
            @Override public Object lookup(String name) throws NamingException {
                Object found = BOUND.get(name);
                if (found == null) throw new NameNotFoundException(name);
                return found;
            }
        };
    }

    @Override public void createConnectionFactory(String name) {
        BOUND.put(name, new JmsConnectionFactory("amqp://" + System.getProperty("amqp")));
    }

    @Override public void createQueueConnectionFactory(String name) { createConnectionFactory(name); }
    @Override public void createTopicConnectionFactory(String name) { createConnectionFactory(name); }
    @Override public void createQueue(String name) { BOUND.put(name, new JmsQueue(unique(name))); }
    @Override public void createTopic(String name) { BOUND.put(name, new JmsTopic(unique(name))); }

    @Override public void deleteConnectionFactory(String name) { BOUND.remove(name); }
    @Override public void deleteQueueConnectionFactory(String name) { BOUND.remove(name); }
    @Override public void deleteTopicConnectionFactory(String name) { BOUND.remove(name); }
    @Override public void deleteQueue(String name) { BOUND.remove(name); }
    @Override public void deleteTopic(String name) { BOUND.remove(name); }

    // The script `run` starts and stops the server.
    @Override public void startServer() { }
    @Override public void stopServer() { }
    @Override public void start() { }
    @Override public void stop() { }
}
