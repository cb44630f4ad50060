package ordinary

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// stallLimit is how long a reader waits for its next record.
const stallLimit = time.Minute

// reader reads all partitions of a topic from their start, without a group.
type reader struct {
	topic  *Topic
	client *kgo.Client
	read   *ledger
}

func (t *Topic) newReader() (*reader, error) {
	client, err := t.endpoint.NewClient(kgo.ConsumeTopics(t.stream.Name))
	if err != nil {
		return nil, err
	}
	return &reader{topic: t, client: client, read: newLedger(t.seed, t.stream.Shards)}, nil
}

// readUntil passes records to each, until the reader has got total records since its start.
func (r *reader) readUntil(ctx context.Context, total int, each func(*kgo.Record) error) error {
	for r.read.records < total {
		polling, cancel := context.WithTimeout(ctx, stallLimit)
		fetches := r.client.PollFetches(polling)
		cancel()
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("read %d of %d records: %w", r.read.records, total, err)
		}
		for records := fetches.RecordIter(); !records.Done(); {
			record := records.Next()
			if err := r.read.addRead(record); err != nil {
				return err
			}
			if err := each(record); err != nil {
				return err
			}
		}
	}
	return nil
}

// check returns an error unless the reader has got exactly the acknowledged records.
func (r *reader) check() error {
	r.topic.mu.Lock()
	defer r.topic.mu.Unlock()
	return r.topic.acked.checkRead(r.read)
}

// Replay reads and checks all acknowledged records with a new client.
func (t *Topic) Replay(ctx context.Context) error {
	r, err := t.newReader()
	if err != nil {
		return err
	}
	defer t.release(r.client)
	total, _ := t.Acknowledged()
	if err := r.readUntil(ctx, total, func(*kgo.Record) error { return nil }); err != nil {
		return err
	}
	return r.check()
}
