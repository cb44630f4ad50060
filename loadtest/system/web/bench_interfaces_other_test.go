//go:build web && system

package web

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func runCommandTask(ctx context.Context, t task) (int, error) {
	// lines runs the command line, and returns the number of lines that it has printed.
	lines := func(input []byte, args ...string) (int, error) {
		command := exec.CommandContext(ctx, varve, append(args, "--server", t.broker.URL)...)
		command.Stdin, command.Stderr = bytes.NewReader(input), os.Stderr
		out, err := command.Output()
		return bytes.Count(out, []byte("\n")), err
	}
	limit := "--limit=" + strconv.Itoa(t.count)
	switch t.feature {
	case "append":
		_, err := lines(bytes.Repeat(fmt.Appendln(nil, string(taskValue)), t.count), "append", t.stream)
		return t.count, err
	case "read":
		return lines(nil, "read", t.stream)
	case "follow":
		return lines(nil, "read", t.stream, "--follow", limit)
	case "backwards":
		return lines(nil, "read", t.stream, "--backwards", limit)
	case "group":
		return lines(nil, "consume", t.stream, "--group", t.group, limit)
	case "queue":
		return workByCommand(ctx, t)
	case "list":
		return lines(nil, "kv", "list", t.stream)
	case "watch":
		return lines(nil, "kv", "watch", t.stream, limit)
	}
	return callConcurrently(t.count, taskLimit, func(key string) error {
		_, err := lines(taskValue, "kv", t.feature, t.stream, key)
		return err
	})
}

// workByCommand runs a command for each job, which prints a line, until the task's limit.
func workByCommand(ctx context.Context, t task) (int, error) {
	var out bytes.Buffer
	command := exec.CommandContext(ctx, varve, "queue", "work", t.stream, "--group", t.group, "--exec", "echo",
		"--concurrency", strconv.Itoa(taskHandlers), "--limit", strconv.Itoa(t.count), "--server", t.broker.URL)
	command.Stdout, command.Stderr = &out, os.Stderr
	if err := command.Start(); err != nil {
		return 0, err
	}
	stop := time.AfterFunc(taskLimit, func() { _ = command.Process.Signal(os.Interrupt) }) // It may have ended.
	defer stop.Stop()
	err := command.Wait()
	return bytes.Count(out.Bytes(), []byte("\n")), err
}

func runHTTPTask(ctx context.Context, t task) (records int, _ error) {
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	url := t.broker.URL + "/v1/stream/" + t.stream
	// send passes each successful response to a function.
	send := func(method, query string, body []byte, use func(*http.Response) error) error {
		request, err := http.NewRequestWithContext(ctx, method, url+query, bytes.NewReader(body))
		if err != nil {
			return err
		}
		request.Header.Set("Content-Type", "application/json")
		response, err := transport.RoundTrip(request)
		if err != nil {
			return err
		}
		defer func() { _ = response.Body.Close() }()
		if response.StatusCode >= http.StatusMultipleChoices {
			return fmt.Errorf("%s %s: %s", method, url, response.Status)
		}
		return use(response)
	}
	countValues := func(text []byte) { records += bytes.Count(text, taskValue) }

	switch t.feature {
	case "append":
		for records < t.count {
			values := min(1000, t.count-records)
			body := "[" + strings.Repeat(string(taskValue)+",", values-1) + string(taskValue) + "]"
			if err := send(http.MethodPost, "", []byte(body), func(*http.Response) error { return nil }); err != nil {
				return records, err
			}
			records += values
		}
	case "read":
		for offset := "-1"; records < t.count; {
			err := send(http.MethodGet, "?offset="+offset, nil, func(r *http.Response) error {
				offset = r.Header.Get("Stream-Next-Offset")
				text, err := io.ReadAll(r.Body)
				countValues(text)
				return err
			})
			if err != nil {
				return records, err
			}
		}
	case "follow":
		err := send(http.MethodGet, "?offset=-1&live=sse", nil, func(r *http.Response) error {
			for events := bufio.NewReader(r.Body); records < t.count; {
				line, err := events.ReadBytes('\n')
				if err != nil {
					return err
				}
				countValues(line)
			}
			return nil
		})
		return records, err
	}
	return records, nil
}

func runKafkaTask(ctx context.Context, t task) (records int, _ error) {
	topic := strings.TrimPrefix(t.stream, "default/")
	options := map[string][]kgo.Opt{
		"transaction": {kgo.TransactionalID(t.group)},
		"read":        {kgo.ConsumeTopics(topic)},
		"group":       {kgo.ConsumeTopics(topic), kgo.ConsumerGroup(t.group)},
	}
	client, err := kgo.NewClient(append(options[t.feature], kgo.SeedBrokers(t.broker.process.Kafka))...)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	produce := func() error {
		batch := make([]*kgo.Record, t.count)
		for i := range batch {
			batch[i] = &kgo.Record{Topic: topic, Value: taskValue}
		}
		return client.ProduceSync(ctx, batch...).FirstErr()
	}

	switch t.feature {
	case "append":
		return t.count, produce()
	case "transaction":
		if err := client.BeginTransaction(); err != nil {
			return 0, err
		}
		if err := produce(); err != nil {
			return 0, err
		}
		return t.count, client.EndTransaction(ctx, kgo.TryCommit)
	}
	for records < t.count {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return records, err
		}
		records += fetches.NumRecords()
	}
	return records, nil
}
