package kafka_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// topicWith creates topic "t" with one partition and some configs, each as "name=value".
func (w *world) topicWith(configs ...string) (*client, meta.ShardID) {
	w.t.Helper()
	c := w.dial(w.Any())
	adminCreate(c, adminTopic("t", 1, configs...))
	return c, adminMustStream(w, "t").Shard(0)
}

// alter changes configs of topic "t".
func (c *client) alter(changes ...string) {
	c.t.Helper()
	if code := adminAlter(c, "t", changes...); code != 0 {
		c.t.Fatalf("changing %v: code %d, want 0", changes, code)
	}
}

func (w *world) wantCodecs(id meta.ShardID, want ...batch.Compression) {
	w.t.Helper()
	var got []batch.Compression
	for _, info := range w.producedBatches(id) {
		got = append(got, info.Compression)
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("codecs of the stored batches = %v, want %v", got, want)
	}
}

func TestCompressionTypeAppliesToLaterBatches(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c, id := w.topicWith()
		value := strings.Repeat("click", 10_000)
		for i, name := range []string{"producer", "gzip", "snappy", "lz4", "zstd"} {
			c.alter("compression.type=" + name)
			c.produceOne(produceAs(7, 0, int32(i), value), producedAt(int64(i)))
		}
		c.produceOne(produceAs(7, 0, 1, value), producedAt(1)) // The first attempt was stored with gzip.
		w.wantCodecs(id, batch.None, batch.Gzip, batch.Snappy, batch.LZ4, batch.Zstd)
		if got := w.Read(id, 0); !slices.Equal(got, slices.Repeat([]string{value}, 5)) {
			t.Errorf("the topic has %d values, want 5 that are unchanged", len(got))
		}
	})
}

func TestCompressionTypeAppliesInTransactions(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		_, id := w.topicWith("compression.type=zstd")
		p := w.transactor("billing", false)
		committed := strings.Repeat("b", 1000)
		p.write(strings.Repeat("a", 1000))
		p.end(false, 0)
		p.Sequence = 0 // The end has begun a new epoch.
		p.write(committed)
		p.end(true, 0)
		w.Settle()
		w.wantStoredValues(id, committed)
		w.wantCodecs(id, batch.Zstd)
	})
}

func TestOnlyKafkasRulesMakeABatchLarger(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c, id := w.topicWith("compression.type=uncompressed", "max.message.bytes=5000")
		zipped := func(size int) []byte {
			return produceBatch(batch.NoProducer(), nil, strings.Repeat("x", size), produceGzip)
		}
		c.produceOne(zipped(10_000), producedAt(0))
		c.alter("compression.type=snappy")
		c.produceOne(zipped(10_000), producedAt(1))
		c.alter("varve.kafka.rules=true")
		c.produceOne(zipped(10_000), producedAt(2))
		c.alter("compression.type=uncompressed")
		c.produceOne(zipped(1000), producedAt(3))
		c.produceOne(zipped(10_000), produceFailed(kafka.CodeMessageTooLarge))
		w.wantCodecs(id, batch.Gzip, batch.Gzip, batch.Snappy, batch.None)
	})
}

func TestKafkasRulesIgnoreTheNamespacesLimits(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		adminSetDefaults(w, catalog.NamespaceConfig{DefaultTTL: time.Hour, Defaults: catalog.StreamConfig{MaxRecordBytes: 1 << 10}})
		c, _ := w.topicWith("varve.kafka.rules=true")
		c.produceOne(produceBatch(batch.NoProducer(), nil, strings.Repeat("x", 2<<20), produceGzip), producedAt(0))
		if ttl := adminMustStream(w, "t").Config.TTL; ttl != 0 {
			t.Errorf("TTL = %v, want none", ttl)
		}
	})
}

func TestKafkasRulesChangeOnlyByName(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c, _ := w.topicWith("varve.kafka.rules=true")
		if code := adminReplace(c, "t", "retention.ms=3600000"); code != 0 {
			t.Fatalf("AlterConfigs: code %d, want 0", code)
		}
		adminWantConfigs(c, "t", "retention.ms=3600000") // Tools copy and delete only these.
		described := adminDescribe(c, kmsg.ConfigResourceTypeTopic, "t", "varve.kafka.rules").Configs
		if len(described) != 1 || adminText(described[0].Value) != "true" {
			t.Errorf("varve.kafka.rules after AlterConfigs = %+v, want true", described)
		}
		c.alter("varve.kafka.rules=false")
		if adminMustStream(w, "t").Config.KafkaRules {
			t.Error("Kafka's rules are on, want them off")
		}
	})
}
