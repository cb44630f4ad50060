import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Random;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Keeps joining and leaving a group. incremental.go describes the arguments and the output. */
public class Member implements ConsumerRebalanceListener {
  public static void main(String[] args) {
    var random = new Random(Long.parseLong(args[3]));
    Map<String, Object> config = Map.of(
        "bootstrap.servers", args[0], "group.id", args[2], "group.protocol", "consumer", "auto.offset.reset", "earliest");
    while (!System.out.checkError()) {
      try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
        consumer.subscribe(List.of(args[1]), new Member());
        for (long end = System.currentTimeMillis() + random.nextInt(8000, 20000); System.currentTimeMillis() < end; ) {
          consumer.poll(Duration.ofMillis(100)).forEach(r -> print("record", r.partition(), r.offset(), r.value()));
        }
      }
    }
  }

  static void print(String event, int partition, long number, String value) {
    System.out.println(event + " " + partition + " " + number + " \"" + value + "\"");
  }

  static void print(String event, Collection<TopicPartition> partitions) {
    partitions.forEach(p -> print(event, p.partition(), System.currentTimeMillis(), ""));
  }

  @Override
  public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
    print("assigned", partitions);
  }

  @Override
  public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
    print("revoked", partitions);
  }

  @Override
  public void onPartitionsLost(Collection<TopicPartition> partitions) {
    print("lost", partitions);
  }
}
