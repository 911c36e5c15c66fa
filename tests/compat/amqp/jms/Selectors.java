import jakarta.jms.*;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/** These scenarios cover selectors: their effect on queues and topics, and their language. */
final class Selectors {
    /** The messages a to d have these properties. Only a has headers of its own, and only b is not persistent. */
    private static final List<Map<String, Object>> PROPERTIES = List.of(
        Map.of("n", 10, "x", 1.5, "s", "red", "flag", true, "small", (byte) 7, "day", "2024-01-01T00:00:00Z", "$a_1", 1),
        Map.of("n", 16L, "x", 1000f, "s", "Red_50%", "flag", false, "small", (short) -7, "big", 9_007_199_254_740_993L),
        Map.of("n", "31", "x", 0.1f, "s", "it's", "flag", "true", "day", "2024-01-01T01:00:00+01:00"),
        Map.of());

    private static final String TABLE = """
        equal               n = 10
        unequal             n <> 10
        not-equal           NOT (n = 10)
        greater             n > 10
        not-greater         NOT (n > 10)
        at-most             n <= 16
        text-as-number      n > 30
        number-as-text      n = '10'
        digits              n = '31'
        int-as-double       n = 10.0
        byte-and-short      small = 7 OR small = -7
        float               x = 0.1
        exact-long          big = 9007199254740992
        two-properties      n > x
        long-literal        n = 10L
        exponent            x = 1e3
        hexadecimal         n = 0x10
        octal               n = 020
        bare-point          x > .5 AND x < 2.
        float-suffix        x = 1.5f
        signs               -x + +2 = 0.5
        precedence          small + 2 * 3 = 13
        parentheses         (small - 2) * 3 = 15
        division-whole      small / 2 = 3
        division-fraction   small / 2 = 3.5
        division-by-zero    small / 0 > 1
        remainder           small % 4 = 3
        overflow            small * 1000000000 > 0
        text-sum            s + 'x' = 'redx'
        null                n IS NULL
        not-null            n IS NOT NULL
        equals-null         n = NULL
        null-sum            missing + 1 > 0
        null-both           missing = absent
        unknown-or          missing = 1 OR n = 10
        unknown-and         NOT (missing > 1 AND small = 7)
        and-before-or       n = 10 OR n = 16 AND s = 'none'
        boolean             flag
        not-boolean         NOT flag
        boolean-equal       flag = TRUE
        true                TRUE
        false               FALSE
        text                s = 'red'
        text-unequal        s <> 'red'
        text-quote          s = 'it''s'
        text-order          s > 'j'
        text-time           day = '2024-01-01T00:00:00Z'
        like                s LIKE 'r%'
        like-one            s LIKE '_ed'
        like-point          s LIKE 'r.d'
        like-escape         s LIKE '%!_50!%' ESCAPE '!'
        like-number         n LIKE '%1%'
        not-like            s NOT LIKE 'r%'
        in                  s IN ('red', 'it''s')
        not-in              s NOT IN ('red')
        in-numbers          n IN (10, 16)
        between             n BETWEEN 10 AND 16
        not-between         small NOT BETWEEN 0 AND 7
        keyword-case        s like 'r%' aNd flag = true
        name-case           N = 10
        name-characters     $a_1 = 1
        name-quoted         "s" = 'red'
        jms-type            JMSType = 'order'
        jms-correlation     JMSCorrelationID = 'c-1'
        jms-priority        JMSPriority > 4
        jms-default         JMSPriority = 4
        jms-mode            JMSDeliveryMode = 'PERSISTENT'
        jms-id              JMSMessageID LIKE 'ID:%'
        jms-timestamp       JMSTimestamp > 1000000000000
        jms-expiration      JMSExpiration > 0
        jms-group           JMSXGroupID = 'g'
        invalid-end         n =
        invalid-quote       s = 'red
        invalid-parenthesis (n = 10
        invalid-equals      n == 10
        invalid-bang        n != 10
        invalid-number      1 + 2
        invalid-escape      s LIKE 'r' ESCAPE 'ab'
        invalid-list        s IN ()
        invalid-function    lower(s) = 'red'
        """;

    private static Object matches(Scene s, String selector) throws JMSException {
        try {
            s.session.createConsumer(s.topic, selector).close();
        } catch (JMSException e) {
            s.consumer(s.topic); // The refusal must leave the session open.
            return e.getClass().getSimpleName();
        }
        var consumer = s.session.createConsumer(s.topic, "text = 'end' OR (" + selector + ")");
        var producer = s.session.createProducer(s.topic);
        for (int i = 0; i < PROPERTIES.size(); i++) {
            var message = s.session.createTextMessage(Character.toString('a' + i));
            message.setStringProperty("text", message.getText());
            for (var property : PROPERTIES.get(i).entrySet()) message.setObjectProperty(property.getKey(), property.getValue());
            if (i == 0) {
                message.setJMSType("order");
                message.setJMSCorrelationID("c-1");
                message.setStringProperty("JMSXGroupID", "g");
            }
            producer.send(message, i == 1 ? DeliveryMode.NON_PERSISTENT : DeliveryMode.PERSISTENT, i == 0 ? 7 : 4, i == 0 ? 600_000 : 0);
        }
        s.send(s.topic, "end");
        List<String> got = new ArrayList<>();
        for (String text; !(text = Scene.show(s.next(consumer))).equals("end");) got.add(text);
        return got;
    }

    static void addTo(Scenarios all) {
        all.add("select-queue", s -> {
            s.send(s.queue, "a1", "b1", "c1");
            var consumers = List.of(s.session.createConsumer(s.queue, "text LIKE 'b%'"), s.session.createConsumer(s.queue, "text LIKE 'c%'"));
            s.send(s.queue, "a2", "b2", "c2");
            for (var consumer : consumers) s.note("selected", s.take(consumer, 2));
            s.noteLeft();
        });
        all.add("select-queue-deep", s -> {
            var others = s.sendNumbers(s.queue, 3000);
            s.send(s.queue, "wanted");
            s.note("selected", s.take(s.session.createConsumer(s.queue, "text = 'wanted'"), 1));
            s.note("others kept", s.take(s.consumer(s.queue), 3000).equals(others));
        });
        all.add("select-topic", s -> {
            var selective = s.session.createConsumer(s.topic, "text = 'b'");
            var plain = s.consumer(s.topic);
            s.send(s.topic, "a", "b");
            s.note("selected", s.take(selective, 1));
            s.note("all", s.take(plain, 2));
        });
        TABLE.lines().map(line -> line.split(" +", 2))
            .forEach(row -> all.add("selector-" + row[0], s -> s.note("{" + row[1] + "}", matches(s, row[1]))));
    }
}
