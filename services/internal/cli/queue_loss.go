package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// This file counts the jobs that a delete or a trim would remove, for the question that precedes it.

// countJobsTimeout bounds the delay of a question. After it, the question mentions the jobs without a number.
const countJobsTimeout = 3 * time.Second

// queueLoss is the work that queues would lose.
type queueLoss struct {
	queues        []string
	jobs, letters uint64
}

func (l *queueLoss) add(queue string, jobs, letters uint64) {
	if jobs+letters == 0 {
		return
	}
	l.queues = append(l.queues, queue)
	l.jobs += jobs
	l.letters += letters
}

// clause returns the end of a question, which is empty if nothing is lost. The error is that of counting.
func (l *queueLoss) clause(err error) string {
	missing := errors.Is(err, sdk.ErrNotFound) || errors.Is(err, sdk.ErrStreamDeleted)
	if err != nil && !missing {
		return "; any unfinished jobs are lost, and could not be counted"
	}
	if len(l.queues) == 0 {
		return ""
	}
	var lost []string
	if l.jobs > 0 {
		lost = append(lost, unit.Count(l.jobs, "unfinished job"))
	}
	if l.letters > 0 {
		lost = append(lost, unit.Count(l.letters, "dead letter"))
	}
	queues := unit.Count(len(l.queues), "queue")
	if len(l.queues) == 1 {
		queues = "queue " + l.queues[0]
	}
	return fmt.Sprintf("; it also deletes %s of %s", strings.Join(lost, " and "), queues)
}

// addStream adds all jobs and dead letters of a stream.
func (l *queueLoss) addStream(ctx context.Context, r *remote, c *sdk.Client, stream string) error {
	queues, err := r.queuesOf(ctx, c, stream)
	for _, q := range queues {
		l.add(q.Group, q.Backlog, q.DeadLetters)
	}
	return err
}

// addPrefix adds all jobs and dead letters of the streams whose full names begin with a prefix.
func (l *queueLoss) addPrefix(ctx context.Context, r *remote, c *sdk.Client, prefix string) error {
	namespace, name, _ := strings.Cut(prefix, "/")
	for stream, err := range c.QueueStreams(ctx, namespace, name) {
		if err != nil {
			return err
		}
		if err := l.addStream(ctx, r, c, stream); err != nil {
			return fmt.Errorf("counting the jobs of %s: %v", stream, err) // The other streams may exist although this one is gone.
		}
	}
	return nil
}

// addShards adds the unfinished jobs in some shards of one stream. Dead letters and redriven jobs are not in them.
func (l *queueLoss) addShards(ctx context.Context, c *sdk.Client, shards []sdk.Shard) error {
	stream := shards[0].Stream
	names, err := c.Queues(ctx, stream)
	if err != nil {
		return err
	}
	for _, name := range names {
		d, err := c.Queue(stream, name).Describe(ctx)
		if err != nil {
			return err
		}
		var jobs uint64
		for _, s := range shards {
			if described := d.GetShards(); int(s.Number) < len(described) {
				jobs += described[s.Number].GetBacklog()
			}
		}
		l.add(name, jobs, 0)
	}
	return nil
}

// lostJobs returns the [queueLoss.clause] for what count adds.
func lostJobs(ctx context.Context, count func(context.Context, *queueLoss) error) string {
	ctx, cancel := context.WithTimeout(ctx, countJobsTimeout)
	defer cancel()
	var loss queueLoss
	err := count(ctx, &loss)
	return loss.clause(err)
}
