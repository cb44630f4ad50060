import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Future;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.GroupListing;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;
import org.apache.kafka.common.security.plain.PlainLoginModule;
import org.apache.kafka.common.security.scram.ScramLoginModule;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Drives the Java client. driver_test.go describes the requests and responses. */
public class Driver {
  record Message(int partition, long offset, long time, String key, String value, List<List<String>> headers) {}

  record Login(String ca, String mechanism, String user, String token) {}

  record Request(String op, String topic, String group, String member, String codec, String retention,
      int count, int partition, long offset, long time, List<Message> records, String protocol, Login login) {}

  static final Map<String, Member> members = new HashMap<>();
  static final Map<String, KafkaConsumer<String, String>> readers = new HashMap<>();
  static String bootstrap;

  public static void main(String[] args) throws Exception {
    bootstrap = args[0];
    var json = new ObjectMapper();
    var in = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    for (var line = in.readLine(); line != null; line = in.readLine()) {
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
      case "read":
        return read(r);
      case "transaction":
        try (var producer = producer(r, Map.of("transactional.id", "payments"))) {
          producer.initTransactions();
          for (int i = 0; i < r.count; i++) {
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(r.topic, 0, null, "" + i));
            producer.send(new ProducerRecord<>(r.topic, 1, null, "" + i));
            producer.flush();
            if (i % 2 == 1) {
              producer.commitTransaction();
            } else {
              producer.abortTransaction();
            }
          }
          return Map.of();
        }
      case "seek":
        try (var consumer = consumer(r, Map.of())) {
          var partition = new TopicPartition(r.topic, r.partition);
          return Map.of("offsets", List.of(consumer.offsetsForTimes(Map.of(partition, r.time)).get(partition).offset()));
        }
      default:
        try (var admin = Admin.create(config(r, Map.of()))) {
          return administer(admin, r);
        }
    }
  }

  static Map<String, Object> config(Request r, Map<String, String> settings) {
    var config = new HashMap<String, Object>(settings);
    config.put("bootstrap.servers", bootstrap);
    if (r.login != null) {
      Class<?> module = r.login.mechanism.equals("PLAIN") ? PlainLoginModule.class : ScramLoginModule.class;
      if (r.login.mechanism.equals("OAUTHBEARER")) {
        module = OAuthBearerLoginModule.class;
        config.put("sasl.login.callback.handler.class", Bearer.class);
      }
      config.putAll(Map.of("security.protocol", "SASL_SSL", "ssl.truststore.type", "PEM", "ssl.truststore.location", r.login.ca,
          "sasl.mechanism", r.login.mechanism,
          "sasl.jaas.config", "%s required username=\"%s\" password=\"%s\";".formatted(module.getName(), r.login.user, r.login.token)));
    }
    return config;
  }

  /** Presents the password of the JAAS configuration as a bearer token. */
  public static class Bearer implements AuthenticateCallbackHandler {
    record Token(String value, Set<String> scope, long lifetimeMs, String principalName, Long startTimeMs) implements OAuthBearerToken {}

    String token;

    @Override
    public void configure(Map<String, ?> configs, String mechanism, List<AppConfigurationEntry> entries) {
      token = (String) entries.get(0).getOptions().get("password");
    }

    @Override
    public void handle(Callback[] callbacks) throws UnsupportedCallbackException {
      for (var callback : callbacks) {
        if (!(callback instanceof OAuthBearerTokenCallback wanted)) {
          throw new UnsupportedCallbackException(callback);
        }
        long now = System.currentTimeMillis();
        wanted.token(new Token(token, Set.of(), now + Duration.ofHours(1).toMillis(), "any", now));
      }
    }

    @Override
    public void close() {}
  }

  static KafkaConsumer<String, String> consumer(Request r, Map<String, String> settings) {
    return new KafkaConsumer<>(config(r, settings), new StringDeserializer(), new StringDeserializer());
  }

  static KafkaProducer<String, String> producer(Request r, Map<String, String> settings) {
    return new KafkaProducer<>(config(r, settings), new StringSerializer(), new StringSerializer());
  }

  static Message decode(ConsumerRecord<String, String> m) {
    var headers = new ArrayList<List<String>>();
    m.headers().forEach(h -> headers.add(List.of(h.key(), new String(h.value(), UTF_8))));
    return new Message(m.partition(), m.offset(), m.timestamp(), m.key(), m.value(), headers);
  }

  static Map<String, ?> read(Request r) {
    var reader = readers.computeIfAbsent(r.member, name -> {
      var consumer = consumer(r, Map.of("auto.offset.reset", "none", "max.poll.records", "1"));
      var partition = new TopicPartition(r.topic, 0);
      consumer.assign(List.of(partition));
      consumer.seek(partition, 0);
      return consumer;
    });
    var records = new ArrayList<Message>();
    while (records.size() < r.count) {
      reader.poll(Duration.ofMillis(100)).forEach(m -> records.add(decode(m)));
    }
    return Map.of("records", records);
  }

  static Map<String, ?> produce(Request r) throws Exception {
    try (var producer = producer(r, Map.of("compression.type", r.codec))) {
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
      case "acls" -> admin.describeAcls(AclBindingFilter.ANY).values().get();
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
      var settings = new HashMap<>(Map.of("group.id", request.group, "auto.offset.reset", "earliest"));
      if (!request.protocol.isEmpty()) {
        settings.put("group.protocol", request.protocol);
      }
      try (var consumer = consumer(request, settings)) {
        consumer.subscribe(List.of(request.topic));
        while (!leaving) {
          var polled = consumer.poll(Duration.ofMillis(100));
          assigned = consumer.assignment().stream().map(TopicPartition::partition).toList();
          polled.forEach(m -> records.add(decode(m)));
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
