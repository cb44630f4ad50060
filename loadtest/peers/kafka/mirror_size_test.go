//go:build kafka && system

package kafka

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// clicksRetention is the retention.bytes of a topic whose records fit only while they are compressed.
const clicksRetention = 2 << 20

// limitedTopics has the values of each topic that MirrorMaker's default producer cannot copy whole.
type limitedTopics map[string][][]byte

// fillLimitedTopics writes a compressed topic with a retention by size, and a record of 2 MB.
func fillLimitedTopics(t *testing.T, bootstrap string) limitedTopics {
	topics := limitedTopics{"documents": {make([]byte, 2_000_000)}}
	_, err := rand.Read(topics["documents"][0])
	check(t, err)
	for i := range 30_000 {
		click := fmt.Appendf(nil, `{"event": %d, "url": "https://shop.example/products/%d?utm_source=newsletter&utm_medium=email", `+
			`"agent": "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0 Safari/537.36"}`, i, i*7919%5000)
		topics["clicks"] = append(topics["clicks"], click)
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ProducerBatchMaxBytes(3_000_000))
	check(t, err)
	defer cl.Close()
	for topic, configs := range map[string]map[string]*string{
		"clicks":    {"retention.bytes": new(strconv.Itoa(clicksRetention)), "segment.bytes": new("1048576")},
		"documents": {"max.message.bytes": new("3000000")},
	} {
		_, err := kadm.NewClient(cl).CreateTopic(bounded(t), 1, 1, configs, topic)
		check(t, err)
		var records []*kgo.Record
		for _, value := range topics[topic] {
			records = append(records, &kgo.Record{Topic: topic, Value: value})
		}
		check(t, cl.ProduceSync(bounded(t), records...).FirstErr())
	}
	return topics
}

// wantCopied checks that a cluster has all values, and that its retention has no reason to delete any.
func (topics limitedTopics) wantCopied(t *testing.T, bootstrap string) {
	for topic, want := range topics {
		got := fetch(t, bootstrap, topic, func(all []*kgo.Record) bool {
			return len(all) > 0 && all[len(all)-1].Offset >= int64(len(want)-1)
		})
		if !slices.EqualFunc(got, want, func(r *kgo.Record, value []byte) bool { return bytes.Equal(r.Value, value) }) {
			t.Fatalf("the copy of %s has %d records, want the %d of the source", topic, len(got), len(want))
		}
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(bootstrap))
	check(t, err)
	defer cl.Close()
	var size int64
	eventually(t, func() error {
		brokers, err := kadm.NewClient(cl).DescribeAllLogDirs(bounded(t), kadm.TopicsSet{"clicks": {0: {}}})
		if err != nil {
			return err
		}
		for _, dirs := range brokers {
			size = max(size, dirs.Size())
		}
		return equal("the size of the copy is known", size > 0, true)
	})
	if size >= clicksRetention {
		t.Errorf("the copy of clicks has %d bytes, want less than its retention.bytes of %d", size, clicksRetention)
	}
}
