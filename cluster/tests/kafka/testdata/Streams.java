import java.time.Duration;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.*;

/** Runs one instance for TestStreamsCountsAndJoinsExactlyOnce. The arguments are the brokers and a directory for its state. */
public class Streams {
    public static void main(String[] args) {
        Properties p = new Properties();
        p.put("application.id", "streams");
        p.put("bootstrap.servers", args[0]);
        p.put("state.dir", args[1]);
        p.put("processing.guarantee", "exactly_once_v2");
        p.put("default.key.serde", Serdes.StringSerde.class);
        p.put("default.value.serde", Serdes.StringSerde.class);
        p.put("statestore.cache.max.bytes", 0); // emits every count
        // Below the timeout of transactions, so that a successor can meet its predecessor's open one.
        p.put("session.timeout.ms", 6000);
        p.put("heartbeat.interval.ms", 1000);

        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> left = builder.stream("left"), right = builder.stream("right");
        left.groupBy((key, word) -> word).count().toStream().mapValues(n -> n.toString()).to("counts");
        // The changelogs of this join are not compacted. Its window outlasts the test.
        left.join(right, (l, r) -> l + r, JoinWindows.ofTimeDifferenceWithNoGrace(Duration.ofHours(1))).to("joined");

        KafkaStreams streams = new KafkaStreams(builder.build(), p);
        streams.setUncaughtExceptionHandler(e -> StreamThreadExceptionResponse.REPLACE_THREAD);
        streams.start();
    }
}
