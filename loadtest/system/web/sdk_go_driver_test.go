//go:build web && system

package web

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"maps"
	"net"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/varve-io/varve/sdk"
)

// goDriverVariable makes the test binary the driver of the Go SDK.
const goDriverVariable = "VARVE_WEB_DRIVER"

func driveGo() {
	servers, roots := os.Getenv("VARVE_SERVER"), x509.NewCertPool()
	ca, _ := os.ReadFile(os.Getenv("VARVE_CA")) // There is none without TLS.
	roots.AppendCertsFromPEM(ca)
	client, err := sdk.Dial(servers, sdk.Options{
		TLS: &tls.Config{RootCAs: roots}, MaxBackoff: time.Second,
		TokenSource: func(context.Context) (string, error) {
			token, err := os.ReadFile(os.Getenv("VARVE_TOKEN_FILE"))
			return string(token), err
		},
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			if !strings.Contains(servers, address) { // The client must not get around a proxy.
				return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	for input, s := json.NewDecoder(os.Stdin), (step{}); input.Decode(&s) == nil; s = (step{}) {
		running, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		ctx, cancel := context.WithTimeout(running, time.Duration(cmp.Or(s.Timeout, 600))*time.Second)
		fmt.Println("=", outcome(runGo(ctx, client, s)))
		cancel()
		stop()
	}
}

func outcome(err error) string {
	if err == nil || errors.Is(err, context.Canceled) {
		return "ok"
	}
	log.Print(err)
	for kind, name := range map[error]string{
		sdk.ErrExists: "already_exists", sdk.ErrStreamDeleted: "stream_deleted", sdk.ErrStreamClosed: "stream_closed",
		sdk.ErrConditionFailed: "condition_failed", sdk.ErrKeyExists: "condition_failed", sdk.ErrVersionMismatch: "condition_failed",
		sdk.ErrFenceToken: "fenced", sdk.ErrUnauthenticated: "unauthenticated", sdk.ErrDenied: "permission_denied",
		sdk.ErrInvalid: "invalid_argument", context.DeadlineExceeded: "deadline_exceeded",
	} {
		if errors.Is(err, kind) && sdk.AppliedOf(err) == sdk.AppliedNo {
			return name
		} else if errors.Is(err, kind) {
			return name + " maybe"
		}
	}
	return "error"
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func runGo(ctx context.Context, c *sdk.Client, s step) (err error) {
	switch s.Op {
	case "create":
		_, err = c.CreateStream(ctx, s.Name, sdk.CreateOptions{Shards: uint32(s.Number)})
	case "table":
		_, err = c.CreateTable(ctx, s.Name, sdk.CreateOptions{Shards: uint32(s.Number)})
	case "delete":
		_, err = c.DeleteStream(ctx, s.Name, 0)
	case "grow":
		_, err = c.GrowStream(ctx, s.Name, uint32(s.Number), 0)
	case "close":
		_, err = c.CloseStream(ctx, s.Name)
	case "fence":
		_, err = c.Fence(ctx, sdk.Shard{Stream: s.Name}, *s.Fence, false)
	case "list":
		namespace, prefix, _ := strings.Cut(s.Name, "/")
		return printEach(c.Streams(ctx, namespace, prefix), 0, func(s *sdk.Stream) string { return fmt.Sprint(s.GetName(), ":", s.GetShards()) })
	case "configure", "info", "status", "cancel":
		return jobsGo(ctx, c.Queue(s.Name, "workers"), s)
	case "append", "enqueue":
		return appendGo(ctx, c, s)
	case "produce":
		return produceGo(ctx, c, s)
	case "read":
		return readGo(ctx, c, s)
	case "consume":
		group := c.Group(s.Name, s.Key, sdk.GroupOptions{SessionTimeout: time.Duration(s.Number) * time.Second})
		return printEach(group.Records(ctx), 0, func(r sdk.GroupRecord) string { return string(r.Value) })
	case "work":
		return c.Queue(s.Name, "workers").Work(ctx, func(job context.Context, j *sdk.Job) error { return workGo(ctx, job, j) }, sdk.WorkOptions{Concurrency: 4})
	case "dead":
		return printEach(c.Queue(s.Name, "workers").DeadLetters(ctx), 0, func(l sdk.DeadLetter) string { return string(l.Value) + ":" + l.Reason })
	default:
		return tableGo(ctx, c, s)
	}
	return err
}

func printEach[T any](items func(func(T, error) bool), limit int, format func(T) string) error {
	for item, err := range items {
		if err != nil {
			return err
		}
		fmt.Println(strings.TrimSpace(format(item)))
		if limit--; limit == 0 {
			break
		}
	}
	return nil
}

func printResult[T any](result T, err error) error {
	if err == nil {
		fmt.Println(result)
	}
	return err
}

func (s step) codec() sdk.Compression {
	return map[string]sdk.Compression{"zstd": sdk.Zstd}[s.Compression]
}

func appendGo(ctx context.Context, c *sdk.Client, s step) error {
	r := sdk.Record{Value: []byte(s.Value)}
	if s.Key != "" {
		r.Key = []byte(s.Key)
	}
	if s.Number > 0 {
		r.Headers = []sdk.Header{sdk.Delay(time.Duration(s.Number) * time.Second)}
	}
	at, err := c.Append(ctx, s.Name, []sdk.Record{r}, sdk.AppendOptions{ExpectedOffset: s.Expected, FenceToken: s.Fence, Idempotent: true, Compression: s.codec()})
	if s.Op == "enqueue" && err == nil {
		return json.NewEncoder(os.Stdout).Encode(at.Position)
	}
	return printResult(fmt.Sprint(at.Shard, at.Offset), err)
}

// produceGo appends a number of records, or else until the file in the step's value exists.
func produceGo(ctx context.Context, c *sdk.Client, s step) error {
	producer, i := c.Producer(s.Name, sdk.ProducerOptions{BatchBytes: 32 << 10, Compression: s.codec()}), 0
	for ; i < s.Number || s.Number == 0 && !exists(s.Value); i++ {
		if err := producer.AppendAsync(ctx, sdk.Record{Key: fmt.Append(nil, "ключ-", i%17), Value: fmt.Appendf(nil, "%-500d", i)}, nil); err != nil {
			return err
		}
		if s.Number == 0 {
			time.Sleep(2 * time.Millisecond)
		}
	}
	return printResult(i, producer.Close(ctx))
}

func readGo(ctx context.Context, c *sdk.Client, s step) error {
	saved := map[uint32]sdk.Position{}
	if err := json.Unmarshal([]byte(cmp.Or(s.Cursor, "{}")), &saved); err != nil {
		return err
	}
	options := []sdk.ReadOption{sdk.FromPositions(slices.Collect(maps.Values(saved))...)}
	if s.Follow {
		options = append(options, sdk.Follow())
	}
	err := printEach(c.Read(ctx, s.Name, options...), s.Number, func(r sdk.Record) string {
		saved[r.Shard] = r.NextPosition()
		return fmt.Sprintln(r.Shard, r.Offset, cmp.Or(string(r.Key), "-"), string(r.Value))
	})
	cursor, _ := json.Marshal(saved) // Positions are plain values.
	return printResult(string(cursor), err)
}

// workGo fails as its job says, or waits until the file that it names exists.
func workGo(worker, ctx context.Context, job *sdk.Job) error {
	text := string(job.Value)
	fmt.Println("started", text, job.Attempt)
	switch verb, file, _ := strings.Cut(text, " "); {
	case verb == "postpone" && !exists(file):
		return sdk.Postpone(100 * time.Millisecond)
	case text == "retry" && job.Attempt == 1:
		return sdk.RetryAfter(errors.New("busy"), time.Millisecond)
	case text == "reject":
		return sdk.Reject(errors.New("rejected"))
	case text == "fail" && job.Attempt == 1, verb == "need" && !exists(file):
		return errors.New("failed")
	}
	for ; strings.HasPrefix(text, "/") && !exists(text); time.Sleep(50 * time.Millisecond) {
		if ctx.Err() != nil && worker.Err() == nil {
			fmt.Println("cancelled")
			return ctx.Err()
		}
	}
	return nil
}

func tableGo(ctx context.Context, c *sdk.Client, s step) error {
	table, err := c.Table(ctx, s.Name)
	switch {
	case err != nil:
		return err
	case s.Op == "add":
		amount, _ := strconv.ParseInt(s.Value, 10, 64) // The scenario checks the sum.
		return printResult(table.Add(ctx, s.Key, amount))
	case s.Op == "put" && s.Cursor == "":
		return printResult(table.Put(ctx, s.Key, []byte(s.Value), sdk.IfAbsent()))
	case s.Op == "put":
		return printResult(table.Put(ctx, s.Key, []byte(s.Value), sdk.IfVersion(sdk.Version(s.Cursor))))
	case s.Op == "watch":
		return printEach(table.Watch(ctx, sdk.WatchOptions{Current: true}), s.Number, func(e sdk.WatchEvent) string { return e.Key + "=" + string(e.Value) })
	}
	entry, err := table.Get(ctx, s.Key)
	if errors.Is(err, sdk.ErrKeyNotFound) {
		return printResult("absent", nil)
	}
	return printResult(string(entry.Value), err)
}
