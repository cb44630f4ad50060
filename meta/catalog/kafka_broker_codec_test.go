package catalog

import (
	"bytes"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta/kvstore"
)

var sampleKafkaBroker = KafkaBroker{Number: 2, Broker: "broker-2", Boot: 77, Host: "10.0.0.2", Port: 9092}

func TestGoldenKafkaBroker(t *testing.T) {
	stored := golden.File(t, 2, "kafka_broker.json", encodeKafkaBroker(sampleKafkaBroker))
	if got, err := decodeKafkaBroker(kvstore.KeyValue{Key: "kafka-brokers/0000000000000002", Value: stored}); err != nil || got != sampleKafkaBroker {
		t.Errorf("row = %+v, %v; want %+v", got, err, sampleKafkaBroker)
	}
}

func FuzzDecodeKafkaBroker(f *testing.F) {
	f.Add(encodeKafkaBroker(sampleKafkaBroker))
	f.Fuzz(func(t *testing.T, b []byte) {
		if row, err := decodeKafkaBroker(kvstore.KeyValue{Key: sampleKafkaBroker.key(), Value: b}); err == nil && !bytes.Equal(encodeKafkaBroker(row), b) {
			t.Errorf("row %q is encoded as %q", b, encodeKafkaBroker(row))
		}
	})
}
