import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;

/** Passes one connection on to the server, and cuts it when it is closed. */
final class Relay implements AutoCloseable {
    private final ServerSocket listener = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"));
    private final Socket server;

    Relay(String address) throws IOException {
        URI target = URI.create("amqp://" + address);
        server = new Socket(target.getHost(), target.getPort());
        new Thread(() -> {
            try (Socket client = listener.accept()) {
                new Thread(() -> copy(client, server)).start();
                copy(server, client);
            } catch (IOException e) {
                // The relay was closed before a client came.
            }
        }).start();
    }

    private static void copy(Socket from, Socket to) {
        try {
            from.getInputStream().transferTo(to.getOutputStream());
        } catch (IOException e) {
            // The connection has been cut.
        }
    }

    String url() {
        return "amqp://127.0.0.1:" + listener.getLocalPort();
    }

    @Override
    public void close() throws IOException {
        server.setSoLinger(true, 0); // The server sees a reset.
        server.close();
        listener.close();
    }
}
