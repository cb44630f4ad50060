package kafka_test

import (
	"strings"
	"testing"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/kafka"
)

func TestOnlyTheCompressedSizeOfABatchCountsAndItFailsAlone(t *testing.T) {
	bubble(t, settings{}, func(_ *testing.T, w *world) {
		w.createTopic("t", 1)
		c, large := w.dial(w.Nodes[0]), strings.Repeat("x", 2<<20)
		c.send(produceTo("t", producePlain(large)))
		c.send(produceTo("t", producePlain("a")))
		c.wantProduced(produceFailed(kafka.CodeMessageTooLarge))
		c.wantProduced(producedAt(0))
		c.produceOne(produceBatch(batch.NoProducer(), nil, large, produceGzip), producedAt(1))
	})
}
