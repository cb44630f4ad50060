//go:build kafka && system

package kafka

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/server"
)

// TestConnect copies a file through a source and a sink connector in distributed mode. After the
// worker has stopped and the brokers have crashed, a new worker must find the connectors and their
// offsets in Varve, and copy only the new lines.
func TestConnect(t *testing.T) {
	onEachCluster(t, autoCreate, func(t *testing.T, c *cluster) {
		dir, api := t.TempDir(), "http://"+freeAddress(t)
		source, sink := filepath.Join(dir, "source.txt"), filepath.Join(dir, "sink.txt")
		config := properties(t, "bootstrap.servers="+c.bootstrap, "group.id=connect", "listeners="+api, "plugin.discovery=service_load",
			"config.storage.topic=connect-configs", "offset.storage.topic=connect-offsets", "status.storage.topic=connect-status",
			// Connect asks for three replicas by default, which one broker refuses, as Kafka does.
			"config.storage.replication.factor=-1", "offset.storage.replication.factor=-1", "status.storage.replication.factor=-1",
			"key.converter=org.apache.kafka.connect.json.JsonConverter", "value.converter=org.apache.kafka.connect.json.JsonConverter",
			"offset.flush.interval.ms=1000")
		start := func() *server.Process {
			ready := func(ctx context.Context) bool { return rest(ctx, http.MethodGet, api+"/health", nil, new(any)) == nil }
			return startJava(t, "connect", ready, "org.apache.kafka.connect.cli.ConnectDistributed", config)
		}
		var lines []string
		write := func() {
			from := len(lines)
			for i := range 20 {
				lines = append(lines, fmt.Sprintf("line %d\n", from+i))
			}
			f, err := os.OpenFile(source, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
			check(t, err)
			_, err = f.WriteString(strings.Join(lines[from:], ""))
			check(t, err)
			check(t, f.Close())
		}
		awaitCopy := func() {
			want := strings.Join(lines, "")
			eventually(t, func() error {
				got, _ := os.ReadFile(sink) // The sink connector creates the file.
				return equal("content of the sink's file", string(got), want)
			})
			awaitPositions(t, c, "lines", "connect-sink", []int64{int64(len(lines))})
			type offset struct{ Offset struct{ Position int } }
			eventually(t, func() error {
				var got struct{ Offsets []offset }
				if err := rest(bounded(t), http.MethodGet, api+"/connectors/source/offsets", nil, &got); err != nil {
					return err
				}
				if !slices.ContainsFunc(got.Offsets, func(o offset) bool { return o.Offset.Position == len(want) }) {
					return fmt.Errorf("offsets of the source are %v, want position %d", got.Offsets, len(want))
				}
				return nil
			})
		}

		write()
		worker := start()
		for name, connector := range map[string]map[string]string{
			"source": {"connector.class": "FileStreamSource", "file": source, "topic": "lines"},
			"sink":   {"connector.class": "FileStreamSink", "file": sink, "topics": "lines"},
		} {
			// The worker refuses changes during a rebalance.
			eventually(t, func() error {
				return rest(bounded(t), http.MethodPut, api+"/connectors/"+name+"/config", connector, new(any))
			})
		}
		awaitCopy()
		stopJava(t, worker)
		c.Kill()
		c.start(t)
		// The source's producer is not idempotent, so an election during its write could repeat lines.
		eventually(t, func() error {
			return exec.CommandContext(bounded(t), varve, "cluster", "status", "--check", "--server", c.address).Run()
		})
		write()
		start()
		awaitCopy()
	})
}

// rest calls the REST API of a Connect worker.
func rest(ctx context.Context, method, url string, in, out any) error {
	var body bytes.Buffer
	if in != nil {
		if err := json.NewEncoder(&body).Encode(in); err != nil {
			return err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, url, &body)
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s: %s: %s", method, url, response.Status, text)
	}
	return json.Unmarshal(text, out)
}
