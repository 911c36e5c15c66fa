import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Produces each input line, "PARTITION VALUE", and prints the values that its group reads. Arguments: TOPIC KEY=VALUE... */
public class Pipe {
    public static void main(String[] arguments) {
        String topic = arguments[0];
        var settings = new Properties();
        for (String setting : List.of(arguments).subList(1, arguments.length)) {
            String[] parts = setting.split("=", 2);
            settings.put(parts[0], parts[1]);
        }
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        new Thread(() -> {
            for (var input = new Scanner(System.in); input.hasNext(); ) {
                producer.send(new ProducerRecord<>(topic, input.nextInt(), null, input.next()));
            }
        }).start();
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        while (true) {
            consumer.poll(Duration.ofSeconds(1)).forEach(record -> System.out.println(record.value()));
        }
    }
}
