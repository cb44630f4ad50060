//go:build web && system

package web

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
)

func (s installedSDKs) runPythonTask(b *testing.B, t task) timing {
	return runScriptTask(b, s.python(b, "timing.py"), t)
}

func (s installedSDKs) runTypeScriptTask(b *testing.B, t task) timing {
	return runScriptTask(b, s.javascript(b, "timing.js"), t)
}

// runScriptTask runs a script that prints the number of records and the seconds that they took.
func runScriptTask(b *testing.B, script *exec.Cmd, t task) (result timing) {
	for _, argument := range []any{t.feature, t.broker.URL, t.stream, t.group, t.count, string(taskValue), taskCallers, taskHandlers, taskLimit.Seconds()} {
		script.Args = append(script.Args, fmt.Sprint(argument))
	}
	script.Stderr = os.Stderr
	out, err := script.Output()
	check(b, err)
	var seconds float64
	_, err = fmt.Sscan(string(out), &result.records, &seconds)
	check(b, err)
	result.took = time.Duration(seconds * float64(time.Second))
	return result
}

func runGoTask(ctx context.Context, t task) (records int, err error) {
	client, err := sdk.Dial(t.broker.URL)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	switch t.feature {
	case "append":
		return t.count, produceValues(ctx, client, t.stream, t.count)
	case "read":
		return countAll(client.Read(ctx, t.stream))
	case "follow":
		return countUpTo(client.Read(ctx, t.stream, sdk.Follow()), t.count)
	case "backwards":
		page, err := client.ReadBackwards(ctx, sdk.Shard{Stream: t.stream}, math.MaxUint64, t.count)
		return len(page), err
	case "group":
		return countUpTo(client.Group(t.stream, t.group).Records(ctx), t.count)
	case "queue":
		var handled atomic.Int64
		err := client.Queue(t.stream, t.group).Work(ctx, func(context.Context, *sdk.Job) error {
			handled.Add(1)
			return nil
		}, sdk.WorkOptions{Concurrency: taskHandlers, Limit: t.count})
		return int(handled.Load()), err
	case "transaction":
		return t.count, transactValues(ctx, client, t)
	case "feed":
		return copyToFeed(ctx, client, t)
	case "push":
		return receivePushes(ctx, client, t)
	}
	return runGoTableTask(ctx, client, t)
}

func runGoTableTask(ctx context.Context, client *sdk.Client, t task) (int, error) {
	table, err := client.Table(ctx, t.stream)
	if err != nil {
		return 0, err
	}
	switch t.feature {
	case "put":
		return callConcurrently(t.count, taskLimit, func(key string) error {
			_, err := table.Put(ctx, key, taskValue)
			return err
		})
	case "get":
		return callConcurrently(t.count, taskLimit, func(key string) error {
			_, err := table.Get(ctx, key)
			return err
		})
	case "list":
		return countAll(table.List(ctx, ""))
	}
	return countUpTo(table.Watch(ctx, sdk.WatchOptions{Current: true}), t.count)
}

func produceValues(ctx context.Context, client *sdk.Client, stream string, count int) error {
	producer := client.Producer(stream)
	for range count {
		if err := producer.AppendAsync(ctx, sdk.Record{Value: taskValue}, nil); err != nil {
			return err
		}
	}
	return producer.Close(ctx)
}

func transactValues(ctx context.Context, client *sdk.Client, t task) error {
	return client.Transact(ctx, func(tx *sdk.Tx) error {
		return tx.Append(ctx, t.stream, slices.Repeat([]sdk.Record{{Value: taskValue}}, t.count)...)
	})
}

// copyToFeed creates a feed, appends to its source, and reads the copies.
func copyToFeed(ctx context.Context, client *sdk.Client, t task) (int, error) {
	feed := "default/feed-of-" + t.group
	if _, err := client.CreateFeed(ctx, feed, []string{t.group}); err != nil {
		return 0, err
	}
	if err := produceValues(ctx, client, t.stream, t.count); err != nil {
		return 0, err
	}
	return countUpTo(client.Read(ctx, feed, sdk.Follow()), t.count)
}

// receivePushes starts a push, and counts its calls.
func receivePushes(ctx context.Context, client *sdk.Client, t task) (int, error) {
	receiving, stop := context.WithTimeout(ctx, taskLimit)
	defer stop()
	var calls atomic.Int64
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if _, err := io.Copy(io.Discard, r.Body); err == nil && calls.Add(1) == int64(t.count) {
			stop()
		}
	}))
	defer receiver.Close()
	queue := client.Queue(t.stream, t.group)
	if _, err := queue.ConfigurePush(ctx, sdk.PushOptions{URL: receiver.URL}); err != nil {
		return 0, err
	}
	<-receiving.Done()
	return int(calls.Load()), queue.DeletePush(ctx)
}

func countAll[T any](items iter.Seq2[T, error]) (int, error) { return countUpTo(items, math.MaxInt) }

func countUpTo[T any](items iter.Seq2[T, error], limit int) (count int, _ error) {
	for _, err := range items {
		if err != nil {
			return count, err
		}
		count++
		if count == limit {
			break
		}
	}
	return count, nil
}
