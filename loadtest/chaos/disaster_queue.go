package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// When the snapshot is taken, a queue has a record in each state. The stream had an earlier
// incarnation with a queue and dead letters of its own.
const (
	queueNamespace = namespace + "-queues"
	queueStream    = queueNamespace + "/jobs"
)

// leaveQueueBehind creates both incarnations of the stream, and their queues.
func leaveQueueBehind(ctx context.Context, servers string) error {
	client, err := cluster.Dial(servers)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }() // Nothing is queued.
	if _, err := client.CreateNamespace(ctx, queueNamespace, nil, ""); err != nil {
		return err
	}
	if err := fillQueue(ctx, client, "old "); err != nil {
		return err
	}
	if _, err := client.DeleteStream(ctx, queueStream, 0); err != nil {
		return err
	}
	return fillQueue(ctx, client, "")
}

func fillQueue(ctx context.Context, client *sdk.Client, prefix string) error {
	if _, err := client.CreateStream(ctx, queueStream, sdk.CreateOptions{Shards: 1}); err != nil {
		return err
	}
	var records []sdk.Record
	for _, state := range []string{"leased", "done", "failed", "redriven", "dead"} {
		records = append(records, sdk.Record{Value: []byte(prefix + state)})
	}
	if _, err := client.Append(ctx, queueStream, records); err != nil {
		return err
	}
	queue := client.Queue(queueStream, "workers")
	if _, err := queue.Configure(ctx, sdk.QueueSettings{Lease: time.Hour}); err != nil {
		return err
	}
	jobs, err := queue.Receive(ctx, len(records), cluster.Patience)
	if err != nil || len(jobs) != len(records) {
		return errors.Join(fmt.Errorf("the queue delivered %d of %d records", len(jobs), len(records)), err)
	}
	if err := errors.Join(jobs[1].Ack(ctx), jobs[2].Nack(ctx, 0, ""), jobs[3].Reject(ctx, ""), jobs[4].Reject(ctx, "")); err != nil {
		return err
	}
	_, err = queue.Redrive(ctx, 0)
	return err
}

// queueRestored checks that the queue delivers its unfinished records and has its dead letter. It
// releases the records, so it can run again after another restore.
func queueRestored(ctx context.Context, client *sdk.Client) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	queue := client.Queue(queueStream, "workers")
	var got []string
	var held []*sdk.Job
	for more := true; more; {
		jobs, err := queue.Receive(ctx, 10, 0)
		if err != nil {
			return err
		}
		held, more = append(held, jobs...), len(jobs) > 0
	}
	for _, j := range held {
		got = append(got, fmt.Sprintf("%s in attempt %d", j.Value, j.Attempt))
		if err := j.Release(ctx); err != nil {
			return err
		}
	}
	for letter, err := range queue.DeadLetters(ctx) {
		if err != nil {
			return err
		}
		got = append(got, fmt.Sprintf("%s as a letter", letter.Value))
	}
	slices.Sort(got)
	if want := []string{"dead as a letter", "failed in attempt 2", "leased in attempt 1", "redriven in attempt 1"}; !slices.Equal(got, want) {
		return fmt.Errorf("the queue has %q, want %q", got, want)
	}
	return nil
}
