// Command client4 is an application of format level 4. It is built with a release's SDK, uses a feed,
// single jobs and a push, and fails if an answer is not the expected one.
//
//	usage: client4 SERVERS NAMESPACE
package main

import (
	"context"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"time"

	"github.com/varve-io/varve/sdk"
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func want[T comparable](what string, got, want T) {
	if got != want {
		log.Fatalf("%s = %v, want %v", what, got, want)
	}
}

func add(ctx context.Context, c *sdk.Client, stream, value string, headers ...sdk.Header) sdk.Position {
	records := []sdk.Record{{Value: []byte(value), Headers: headers}}
	return must(c.Append(ctx, stream, records, sdk.AppendOptions{Idempotent: true})).Position
}

func useJobs(ctx context.Context, c *sdk.Client, stream string) {
	must(c.CreateStream(ctx, stream))
	queue := c.Queue(stream, "workers")
	must(queue.Configure(ctx, sdk.QueueSettings{RetryDelay: time.Minute, RateLimit: 1000}))
	late := add(ctx, c, stream, "late", sdk.Delay(time.Hour))
	want("state of a cancelled job", must(queue.Cancel(ctx, late)).State, sdk.JobCancelled)

	at := add(ctx, c, stream, "now")
	jobs := must(queue.Receive(ctx, 1, time.Minute))
	want("received jobs", len(jobs), 1)
	want("state of a received job", must(queue.Status(ctx, at)).State, sdk.JobRunning)
	check(jobs[0].Postpone(ctx, time.Hour))
	want("state of a postponed job", must(queue.Status(ctx, at)).State, sdk.JobDelayed)
}

func pushFeed(ctx context.Context, c *sdk.Client, namespace string) {
	bodies := make(chan string, 1)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case bodies <- string(must(io.ReadAll(r.Body))):
		default: // A job may arrive more than once.
		}
	}))
	defer receiver.Close()
	feed, source := namespace+"/all", namespace+"/chat/ada"
	must(c.CreateFeed(ctx, feed, []string{"chat/*"}))
	must(c.CreateStream(ctx, source))
	queue := c.Queue(feed, "hooks")
	must(queue.ConfigurePush(ctx, sdk.PushOptions{URL: receiver.URL}))
	add(ctx, c, source, "hello")
	select {
	case body := <-bodies:
		want("pushed body", body, "hello")
	case <-ctx.Done():
		log.Panic("the feed's record was not pushed")
	}
	check(queue.DeletePush(ctx))

	sources := ""
	for r, err := range c.Read(ctx, feed, sdk.FromStart()) {
		check(err)
		from, _ := r.Source()
		sources += from.Stream
	}
	want("sources of the feed's records", sources, source)
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	c, namespace := must(sdk.Dial(os.Args[1])), os.Args[2]
	must(c.CreateNamespace(ctx, namespace, nil, ""))
	useJobs(ctx, c, namespace+"/jobs")
	pushFeed(ctx, c, namespace)
	check(c.Close())
}
