package ordinary

import (
	"context"
	cryptorand "crypto/rand"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kgo"
)

const fillValueBytes = 1 << 10

// Fill writes keyed records of 1 KiB of random bytes at full speed, so that the batches are large.
// It returns when all are acknowledged.
func (t *Topic) Fill(ctx context.Context, records int) error {
	p, err := t.newProducer(kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer t.release(p.client)
	random := newRandom()
	for range records {
		value := make([]byte, fillValueBytes)
		_, _ = random.Read(value) // It never fails.
		p.send(ctx, value[:keyBytes], value)
	}
	return p.flush(ctx)
}

// newRandom returns a source of random bytes for one goroutine.
func newRandom() *rand.ChaCha8 {
	var seed [32]byte
	_, _ = cryptorand.Read(seed[:]) // It never fails.
	return rand.NewChaCha8(seed)
}
