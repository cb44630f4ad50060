//go:build cost

package cost_test

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
)

func featureOperations() []operation {
	return []operation{
		{"group-commit", "commit of a member", 300, groupCommit},
		{"queue-job", "job leased and acknowledged", 300, queueJob},
		{"table-put", "key", 300, tablePut},
		{"table-get", "key", 300, tableGet},
		{"transaction", "commit with a record in each of two streams", 100, transaction},
		{"feed-copy", "record appended and copied", 100, feedCopy},
	}
}

func groupCommit(w *world) {
	id := w.createStream()
	w.Append(id, slices.Repeat([]string{value}, w.units+warmUp)...)
	group := w.client.Group(stream, "readers", sdk.GroupOptions{ManualCommit: true})
	next, stop := iter.Pull2(group.Records(w.ctx))
	defer stop()
	w.repeat(func() {
		record, err, _ := next()
		w.Must(err)
		w.Must(group.Commit(w.ctx, record))
	})
	if got, want := w.Position(id, "readers"), uint64(w.units+warmUp); got != want {
		w.T.Errorf("position of the group = %d, want %d", got, want)
	}
}

func queueJob(w *world) {
	w.Append(w.createStream(), slices.Repeat([]string{value}, w.units+warmUp)...)
	queue := w.client.Queue(stream, "workers")
	w.repeat(func() {
		jobs, err := queue.Receive(w.ctx, 1, time.Minute)
		w.Must(err)
		if len(jobs) != 1 {
			w.T.Fatalf("leased jobs = %d, want 1", len(jobs))
		}
		w.Must(jobs[0].Ack(w.ctx))
	})
}

// createTable returns a table of one shard, and a key for each call of [world.repeat].
func (w *world) createTable() (*sdk.Table, []string) {
	w.createStream()
	const name = meta.DefaultNamespace + "/table"
	table, err := w.client.CreateTable(w.ctx, name)
	w.Must(err)
	_, err = table.Put(w.ctx, "first", []byte(value))
	w.Must(err)
	w.Lead(w.Nodes[0], w.Shard(name, 0))
	keys := make([]string, w.units+warmUp)
	for i := range keys {
		keys[i] = fmt.Sprintf("key-%04d", i)
	}
	return table, keys
}

func tablePut(w *world) {
	table, keys := w.createTable()
	w.repeat(func() {
		_, err := table.Put(w.ctx, keys[0], []byte(value))
		w.Must(err)
		keys = keys[1:]
	})
}

func tableGet(w *world) {
	table, keys := w.createTable()
	for _, key := range keys {
		_, err := table.Put(w.ctx, key, []byte(value))
		w.Must(err)
	}
	w.repeat(func() {
		_, err := table.Get(w.ctx, keys[0])
		w.Must(err)
		keys = keys[1:]
	})
}

func transaction(w *world) {
	const other = meta.DefaultNamespace + "/other"
	id := w.createStream()
	w.LedBy(w.Nodes[1], other)
	record := sdk.Record{Value: []byte(value)}
	appendToBoth := func(tx *sdk.Tx) error {
		if err := tx.Append(w.ctx, stream, record); err != nil {
			return err
		}
		return tx.Append(w.ctx, other, record)
	}
	w.repeat(func() { w.Must(w.client.Transact(w.ctx, appendToBoth, sdk.TransactOptions{ID: "writer"})) })
	if got, want := len(w.Read(id, 1)), w.units+warmUp; got != want {
		w.T.Errorf("committed records = %d, want %d", got, want)
	}
}

// feedCopy appends the next record when a reader of the feed has got the previous one.
func feedCopy(w *world) {
	const feed = meta.DefaultNamespace + "/feed"
	source := w.createStream()
	_, err := w.client.CreateFeed(w.ctx, feed, []string{topic})
	w.Must(err)
	w.Append(source, value) // The first copy forms the feed's shard.
	w.Settle()
	w.Lead(w.Nodes[1], w.Shard(feed, 0))
	w.Settle()
	send := throughKafka(w, w.Leader(source), 1)
	next, stop := iter.Pull2(w.client.Read(w.ctx, feed, sdk.FromStart(), sdk.Follow()))
	defer stop()
	w.repeat(func() {
		send()
		_, err, _ := next()
		w.Must(err)
	})
}
