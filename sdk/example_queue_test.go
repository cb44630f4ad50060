package sdk_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/varve-io/varve/sdk"
)

// Any number of workers share the records of a stream. A record that cannot be processed becomes a
// dead letter, which can be redriven once its cause is fixed.
func ExampleQueue() {
	ctx := context.Background()
	client, err := sdk.Dial(os.Getenv("VARVE_SERVER")) // Such as "localhost:4400".
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = client.Close() }()
	records := []sdk.Record{{Value: []byte("ada@example.com")}, {Value: []byte("no address")}}
	if _, err := client.Append(ctx, "emails", records); err != nil {
		log.Fatal(err)
	}

	queue := client.Queue("emails", "senders")
	err = queue.Work(ctx, func(_ context.Context, job *sdk.Job) error {
		if string(job.Value) == "no address" {
			return sdk.Reject(errors.New("invalid address")) // Any other error means another attempt.
		}
		fmt.Printf("sent to %s in attempt %d\n", job.Value, job.Attempt)
		return nil
	}, sdk.WorkOptions{Limit: 2}) // Without a limit, Work runs until ctx ends.
	if err != nil {
		log.Fatal(err)
	}

	for letter, err := range queue.DeadLetters(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("dead letter from offset %d: %s\n", letter.Offset, letter.Reason)
	}
	if _, err := queue.RedriveAll(ctx); err != nil {
		log.Fatal(err)
	}

	// Receive gives full control over each job.
	jobs, err := queue.Receive(ctx, 10, 20*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("redriven: %s\n", jobs[0].Value)
	if err := queue.Ack(ctx, jobs...); err != nil {
		log.Fatal(err)
	}
	// Output:
	// sent to ada@example.com in attempt 1
	// dead letter from offset 1: invalid address
	// redriven: no address
}

// A reminder is scheduled in an hour, and cancelled before it is due.
func ExampleQueue_Cancel() {
	ctx := context.Background()
	client, err := sdk.Dial(os.Getenv("VARVE_SERVER")) // Such as "localhost:4400".
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = client.Close() }()

	reminder := sdk.Record{Value: []byte("cart 7"), Headers: []sdk.Header{sdk.Delay(time.Hour)}}
	position, err := client.Producer("follow-ups").Append(ctx, reminder)
	if err != nil {
		log.Fatal(err)
	}
	reminders := client.Queue("follow-ups", "senders")
	if _, err := reminders.Configure(ctx, sdk.QueueSettings{}); err != nil {
		log.Fatal(err)
	}

	before, err := reminders.Status(ctx, position)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("before:", before.State)
	after, err := reminders.Cancel(ctx, position)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("after:", after.State)
	// Output:
	// before: delayed
	// after: cancelled
}
