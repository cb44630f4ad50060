package ordinary

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	eventBatchBytes = 16 << 10 // The default of Kafka's Java producer.
	distinctEvents  = 50_000   // They are prepared, so that the producer spends no time on encoding.

	eventPrefix  = `{"id":"`
	eventIDBytes = 16
	eventFormat  = eventPrefix + `%016x","type":"page_view","user":%d,"path":"/products/%d","agent":"Mozilla/5.0 (X11; Linux x86_64)","ms":%d}`
)

// Events is one producer of small JSON records, in batches of 16 KiB with lz4. A record's id is its key.
type Events struct {
	producer *producer
	values   [][]byte
}

// NewEvents returns the producer for a topic.
func NewEvents(t *Topic) (*Events, error) {
	p, err := t.newProducer(kgo.ProducerBatchCompression(kgo.Lz4Compression()), kgo.ProducerBatchMaxBytes(eventBatchBytes))
	if err != nil {
		return nil, err
	}
	e := &Events{producer: p, values: make([][]byte, distinctEvents)}
	for i := range e.values {
		e.values[i] = fmt.Appendf(nil, eventFormat, rand.Uint64(), rand.N(1_000_000), rand.N(10_000), rand.N(900))
	}
	return e, nil
}

// Close begins to close the client. [Topic.Close] waits for that.
func (e *Events) Close() { e.producer.topic.release(e.producer.client) }

// Send sends records at full speed, and returns when all are acknowledged.
func (e *Events) Send(ctx context.Context, records int) error {
	for i := range records {
		value := e.values[i%len(e.values)]
		e.producer.send(ctx, value[len(eventPrefix):][:eventIDBytes], value)
	}
	return e.producer.flush(ctx)
}
