package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// produce sends records until ctx ends, and then waits for their answers. With its default
// settings the client retries without a limit, so every buffered record must be acknowledged.
func (l *load) produce(ctx context.Context, id int) error {
	name := fmt.Sprint("producer-", id)
	client, err := l.client(name, kgo.ProducerOnDataLossDetected(func(_ string, partition int32) {
		l.report(fmt.Errorf("%s detected a loss of data in partition %d", name, partition))
	}))
	if err != nil {
		return err
	}
	defer client.Close()
	for i := 0; sleep(ctx, 10*time.Millisecond); i++ {
		value := fmt.Sprintf("%s record %d", name, i)
		n := l.sending(id, value)
		// Produce would block on a full buffer, also after ctx has ended.
		client.TryProduce(context.Background(), &kgo.Record{Topic: l.topic, Key: []byte(value), Value: []byte(value)}, func(r *kgo.Record, err error) {
			if err == nil {
				l.acked(n, r)
			} else if !errors.Is(err, kgo.ErrMaxBuffered) {
				l.report(fmt.Errorf("%s failed: %w", value, err))
			}
		})
	}
	last, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := client.Flush(last); err != nil {
		return fmt.Errorf("%s has records without an answer: %w", name, err)
	}
	return nil
}
