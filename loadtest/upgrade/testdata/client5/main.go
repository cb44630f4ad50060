// Command client5 is an application of format level 5. It is built with a release's SDK, uses a filter, the list of
// jobs, folders and a delete by prefix, and fails if an answer is not the expected one.
//
//	usage: client5 SERVERS NAMESPACE
package main

import (
	"context"
	"iter"
	"log"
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

func count[T any](items iter.Seq2[T, error]) (n int) {
	for _, err := range items {
		check(err)
		n++
	}
	return n
}

func useFilter(ctx context.Context, c *sdk.Client, stream string) {
	must(c.CreateStream(ctx, stream))
	queue := c.Queue(stream, "workers")
	must(queue.Configure(ctx, sdk.QueueSettings{Filter: "role=user"}))
	var records []sdk.Record
	for _, role := range []string{"agent", "user"} {
		records = append(records, sdk.Record{Value: []byte(role), Headers: []sdk.Header{{Key: "role", Value: []byte(role)}}})
	}
	must(c.Append(ctx, stream, records, sdk.AppendOptions{Idempotent: true}))

	jobs := must(queue.Receive(ctx, 2, time.Minute))
	want("received jobs", len(jobs), 1)
	want("value of the job", string(jobs[0].Value), "user")
	want("the job has an id", jobs[0].ID != "", true)
	want("listed jobs", count(queue.Jobs(ctx, sdk.JobsOptions{})), 1)
	check(jobs[0].Ack(ctx))
}

func useFolders(ctx context.Context, c *sdk.Client, users string) {
	for _, name := range []string{"ada/inbox", "ada/sent", "adam/inbox"} {
		must(c.CreateStream(ctx, users+name))
	}
	want("folders", count(c.ListFolder(ctx, users)), 2)
	deleted := must(c.DeleteStreams(ctx, users+"ada/", sdk.DeleteStreamsOptions{}))
	want("deleted streams", len(deleted.GetStreams()), 2)
	want("folders after the delete", count(c.ListFolder(ctx, users)), 1)
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	c, namespace := must(sdk.Dial(os.Args[1])), os.Args[2]
	must(c.CreateNamespace(ctx, namespace, nil, ""))
	useFilter(ctx, c, namespace+"/jobs")
	useFolders(ctx, c, namespace+"/users/")
	check(c.Close())
}
