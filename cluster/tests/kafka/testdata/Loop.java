import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.serialization.*;

/** Runs the Java client for TestClientsTransformExactlyOnce. The type loop describes the environment and the output. */
public class Loop {
    static final String BROKERS = System.getenv("KAFKA_BROKERS"), TOPIC = System.getenv("KAFKA_TOPIC");

    static final Producer<String, String> producer = new KafkaProducer<>(
        Map.of("bootstrap.servers", BROKERS, "transactional.id", TOPIC), new StringSerializer(), new StringSerializer());
    static final Consumer<String, String> consumer = new KafkaConsumer<>(
        Map.of("bootstrap.servers", BROKERS, "group.id", TOPIC, "isolation.level", "read_committed",
            "enable.auto.commit", false, "auto.offset.reset", "earliest", "max.poll.records", 5,
            "session.timeout.ms", 6000, "heartbeat.interval.ms", 1000, "fetch.max.wait.ms", 100),
        new StringDeserializer(), new StringDeserializer());

    public static void main(String[] args) {
        producer.initTransactions();
        consumer.subscribe(List.of(TOPIC));
        for (int transactions = 0; ; ) {
            var inputs = consumer.poll(Duration.ofSeconds(1));
            if (inputs.isEmpty()) continue;
            boolean commit = ++transactions % 3 != 0;
            try {
                transact(inputs, commit);
            } catch (ProducerFencedException | OutOfOrderSequenceException | AuthorizationException | TimeoutException fatal) {
                throw fatal; // a commit that has timed out must not be aborted
            } catch (KafkaException e) {
                System.out.println("error " + e);
                producer.abortTransaction();
                commit = false;
            }
            if (!commit) rewind();
        }
    }

    static void transact(ConsumerRecords<String, String> inputs, boolean commit) {
        long began = System.nanoTime();
        var outcome = commit ? "commit" : "abort";
        var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
        producer.beginTransaction();
        for (var r : inputs) {
            producer.send(new ProducerRecord<>(TOPIC + "-out", r.partition(), null, r.value() + ":" + outcome));
            offsets.put(new TopicPartition(TOPIC, r.partition()), new OffsetAndMetadata(r.offset() + 1));
        }
        producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
        if (commit) {
            producer.commitTransaction();
        } else {
            producer.flush(); // or the abort would discard the records before a broker has them
            producer.abortTransaction();
        }
        System.out.println(outcome + " " + inputs.count() + " " + (System.nanoTime() - began) / 1000);
    }

    static void rewind() {
        var committed = consumer.committed(consumer.assignment());
        for (var partition : consumer.assignment()) {
            var offset = committed.get(partition);
            consumer.seek(partition, offset == null ? 0 : offset.offset());
        }
    }
}
