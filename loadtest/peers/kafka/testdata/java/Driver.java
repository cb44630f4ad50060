import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Drives the Java client. driver_test.go describes the requests and responses. */
public class Driver {
  record Message(int partition, long offset, long time, String key, String value, List<List<String>> headers) {}

  record Request(String op, String topic, String group, String member, String codec, String retention,
      int count, int partition, long offset, long time, List<Message> records) {}

  static final String SERVERS = "bootstrap.servers";
  static final Map<String, Member> members = new HashMap<>();
  static String bootstrap;

  public static void main(String[] args) throws Exception {
    bootstrap = args[0];
    var json = new ObjectMapper();
    var in = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    for (String line; (line = in.readLine()) != null; ) {
      Map<String, ?> response;
      try {
        response = handle(json.readValue(line, Request.class));
      } catch (Exception e) {
        response = Map.of("error", e.toString());
      }
      System.out.write(json.writeValueAsBytes(response));
      System.out.println();
    }
    System.exit(0);
  }

  static Map<String, ?> handle(Request r) throws Exception {
    switch (r.op) {
      case "produce":
        return produce(r);
      case "join":
        members.put(r.member, new Member(r));
        members.get(r.member).start();
        return Map.of();
      case "state":
        var m = members.get(r.member);
        return Map.of("assigned", m.assigned, "records", m.records, "error", m.error);
      case "leave":
        var leaver = members.remove(r.member);
        leaver.leaving = true;
        leaver.join();
        return Map.of("error", leaver.error);
      case "seek":
        try (var consumer = consumer(Map.of(SERVERS, bootstrap))) {
          var partition = new TopicPartition(r.topic, r.partition);
          return Map.of("offsets", List.of(consumer.offsetsForTimes(Map.of(partition, r.time)).get(partition).offset()));
        }
      default:
        try (var admin = Admin.create(Map.<String, Object>of(SERVERS, bootstrap))) {
          return administer(admin, r);
        }
    }
  }

  static KafkaConsumer<String, String> consumer(Map<String, Object> config) {
    return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
  }

  static Map<String, ?> produce(Request r) throws Exception {
    Map<String, Object> config = Map.of(SERVERS, bootstrap, "compression.type", r.codec);
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
      var acks = new ArrayList<Future<RecordMetadata>>();
      for (var m : r.records) {
        var out = new ProducerRecord<>(r.topic, m.partition, m.time, m.key, m.value);
        m.headers.forEach(h -> out.headers().add(h.get(0), h.get(1).getBytes(UTF_8)));
        acks.add(producer.send(out));
      }
      var offsets = new ArrayList<Long>();
      for (var ack : acks) {
        offsets.add(ack.get().offset());
      }
      return Map.of("offsets", offsets);
    }
  }

  static Map<String, ?> administer(Admin admin, Request r) throws Exception {
    var resource = new ConfigResource(ConfigResource.Type.TOPIC, r.topic);
    switch (r.op) {
      case "describe" -> {
        var topic = admin.describeTopics(List.of(r.topic)).allTopicNames().get().get(r.topic);
        var config = admin.describeConfigs(List.of(resource)).all().get().get(resource);
        return Map.of("count", topic.partitions().size(), "retention", config.get("retention.ms").value());
      }
      case "topics" -> {
        return Map.of("names", admin.listTopics().names().get());
      }
      case "groups" -> {
        return Map.of("names", admin.listGroups().all().get().stream().map(GroupListing::groupId).toList());
      }
      case "positions" -> {
        var found = admin.listConsumerGroupOffsets(r.group).partitionsToOffsetAndMetadata().get();
        var offsets = new long[r.count];
        for (int p = 0; p < r.count; p++) {
          var position = found.get(new TopicPartition(r.topic, p));
          offsets[p] = position == null ? -1 : position.offset();
        }
        return Map.of("offsets", offsets);
      }
      case "create" -> {
        var topic = new NewTopic(r.topic, Optional.of(r.count), Optional.empty());
        admin.createTopics(List.of(topic.configs(Map.of("retention.ms", r.retention)))).all().get();
      }
      case "configure" -> {
        var set = new AlterConfigOp(new ConfigEntry("retention.ms", r.retention), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(resource, List.of(set))).all().get();
      }
      case "grow" -> admin.createPartitions(Map.of(r.topic, NewPartitions.increaseTo(r.count))).all().get();
      case "trim" -> admin.deleteRecords(Map.of(new TopicPartition(r.topic, r.partition), RecordsToDelete.beforeOffset(r.offset))).all().get();
      case "delete" -> admin.deleteTopics(List.of(r.topic)).all().get();
      case "delete-group" -> admin.deleteConsumerGroups(List.of(r.group)).all().get();
      default -> throw new IllegalArgumentException("unknown operation " + r.op);
    }
    return Map.of();
  }

  static class Member extends Thread {
    final Request request;
    final List<Message> records = new CopyOnWriteArrayList<>();
    volatile List<Integer> assigned = List.of();
    volatile String error = "";
    volatile boolean leaving;

    Member(Request request) {
      this.request = request;
    }

    @Override
    public void run() {
      try (var consumer = consumer(Map.of(SERVERS, bootstrap, "group.id", request.group, "auto.offset.reset", "earliest"))) {
        consumer.subscribe(List.of(request.topic));
        while (!leaving) {
          var polled = consumer.poll(Duration.ofMillis(100));
          assigned = consumer.assignment().stream().map(TopicPartition::partition).toList();
          for (var m : polled) {
            var headers = new ArrayList<List<String>>();
            m.headers().forEach(h -> headers.add(List.of(h.key(), new String(h.value(), UTF_8))));
            records.add(new Message(m.partition(), m.offset(), m.timestamp(), m.key(), m.value(), headers));
          }
          if (!polled.isEmpty()) {
            consumer.commitSync();
          }
        }
      } catch (RuntimeException e) {
        error = e.toString();
      }
    }
  }
}
