// Runs the cases that `run` describes with Kafka's Java client and the client.properties from `tidemark cert`.

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Logins {
    static final String PACKAGE = "org.apache.kafka.common.security.";
    static final String TOKEN_URL = "file:" + Path.of("token").toAbsolutePath();

    public static void main(String[] arguments) throws Exception {
        System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", TOKEN_URL);
        for (String line : Files.readAllLines(Path.of("cases"))) {
            String[] words = line.split(" ");
            new Thread(() -> {
                try {
                    run(settings(words[0], words[1]), words[2], Integer.parseInt(words[3]));
                } catch (Throwable error) {
                    error.printStackTrace();
                    System.err.println(line + ": " + error);
                    System.exit(1);
                }
            }).start();
        }
    }

    static Properties settings(String login, String address) throws Exception {
        Properties settings = new Properties();
        String file = login.equals("CERTIFICATE") ? "alice/client.properties" : "client.properties.example";
        settings.load(Files.newInputStream(Path.of("certs", file)));
        settings.put("bootstrap.servers", address);
        if (login.equals("CERTIFICATE")) return settings;
        settings.put("sasl.mechanism", login);
        if (login.equals("OAUTHBEARER")) {
            settings.put("sasl.jaas.config", PACKAGE + "oauthbearer.OAuthBearerLoginModule required;");
            settings.put("sasl.login.callback.handler.class", PACKAGE + "oauthbearer.OAuthBearerLoginCallbackHandler");
            settings.put("sasl.oauthbearer.token.endpoint.url", TOKEN_URL);
        } else {
            String module = PACKAGE + (login.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule");
            String password = Files.readString(Path.of("password"));
            settings.put("sasl.jaas.config", module + " required username=\"alice\" password=\"" + password + "\";");
        }
        return settings;
    }

    static void run(Properties settings, String name, int rounds) throws Exception {
        var plain = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        settings.put("transactional.id", name);
        var transactional = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        settings.put("group.id", name);
        settings.put("auto.offset.reset", "earliest");
        settings.put("isolation.level", "read_committed");
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        try (plain; transactional; consumer) {
            consumer.subscribe(List.of(name));
            transactional.initTransactions();
            for (int round = 1; round <= rounds; round++) {
                plain.send(new ProducerRecord<>(name, "plain " + round)).get();
                for (String outcome : List.of("aborted", "committed")) {
                    transactional.beginTransaction();
                    transactional.send(new ProducerRecord<>(name, outcome + " " + round)).get();
                    if (outcome.equals("aborted")) transactional.abortTransaction();
                    else transactional.commitTransaction();
                }
                List<String> values = new ArrayList<>();
                while (values.size() < 2) consumer.poll(Duration.ofSeconds(1)).forEach(one -> values.add(one.value()));
                if (!values.equals(List.of("plain " + round, "committed " + round))) throw new AssertionError(values);
                Thread.sleep(1000);
            }
            boolean reauthenticated = plain.metrics().values().stream()
                .filter(metric -> metric.metricName().name().equals("successful-reauthentication-total"))
                .anyMatch(metric -> (double) metric.metricValue() > 0);
            if (reauthenticated != (name.endsWith("reauth") && settings.containsKey("sasl.mechanism"))) {
                throw new AssertionError("re-authenticated: " + reauthenticated);
            }
        }
    }
}
