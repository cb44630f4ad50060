package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/check/kafkacheck"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

const kafkaPartitions = 4

// kafkaScenarios stop, pause or cut off brokers, and lose no acknowledged record.
var kafkaScenarios = []string{"kill", "pause", "partition", "power", "blackout", "clock", "rolling"}

// kafkaLoad is a process of loadtest/peers/kafkaload, which has the Kafka clients.
type kafkaLoad struct {
	stream  string
	files   string // The path of the log and of the history, without their extensions.
	admin   *sdk.Client
	process *exec.Cmd
	input   io.Closer
	output  *bufio.Reader
}

// startKafkaLoad starts the clients on a new topic, and waits until they have committed in every
// partition. It returns nil in a scenario without Kafka clients.
func (c *Cluster) startKafkaLoad(ctx context.Context, scenario string, seed uint64) (*kafkaLoad, error) {
	if !slices.Contains(kafkaScenarios, scenario) {
		return nil, nil
	}
	// The go command does nothing if the program is up to date.
	program, topic := filepath.Join(c.dir, "kafkaload"), "kafka-"+scenario
	if out, err := exec.CommandContext(ctx, "go", "-C", "loadtest/peers", "build", "-trimpath", "-o", program, "./kafkaload").CombinedOutput(); err != nil {
		return nil, fmt.Errorf("building the Kafka clients: %w\n%s", err, out)
	}
	k := &kafkaLoad{stream: namespace + "/" + topic, files: filepath.Join(c.dir, topic), admin: c.small.client}
	if _, err := k.admin.CreateStream(ctx, k.stream, sdk.CreateOptions{Shards: kafkaPartitions}); err != nil {
		return nil, err
	}
	k.process = exec.CommandContext(ctx, program,
		"-brokers", c.KafkaServers, "-topic", topic, "-partitions", fmt.Sprint(kafkaPartitions), "-seed", fmt.Sprint(seed),
		fmt.Sprint("-incremental=", c.incremental))
	// An interrupt must also end the program's own children. The Java client would otherwise retry for ever.
	k.process.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	k.process.Cancel = func() error { return syscall.Kill(-k.process.Process.Pid, syscall.SIGKILL) }
	if err := k.start(); err != nil {
		return nil, fmt.Errorf("starting the Kafka clients: %w", err)
	}
	return k, nil
}

func (k *kafkaLoad) start() error {
	log, err := os.Create(k.files + ".log")
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // The process has its own descriptor.
	k.process.Stderr = log
	if k.input, err = k.process.StdinPipe(); err != nil {
		return err
	}
	output, err := k.process.StdoutPipe()
	if err != nil {
		return err
	}
	if err := k.process.Start(); err != nil {
		return err
	}
	k.output = bufio.NewReader(output)
	if _, err := k.output.ReadString('\n'); err != nil {
		return fmt.Errorf("they did not become ready, see %s: %w", log.Name(), errors.Join(err, k.process.Wait()))
	}
	return nil
}

// finish tells the clients that the faults have ended, waits for their history, and checks it
// against the records that the SDK reads. It does nothing if k is nil.
func (k *kafkaLoad) finish(ctx context.Context) (summary string, err error) {
	if k == nil {
		return "", nil
	}
	h, err := k.history()
	if err == nil {
		summary, err = h.Summary(), k.check(ctx, h)
	}
	if err != nil {
		return summary, fmt.Errorf("the Kafka clients: %w", err)
	}
	return summary, nil
}

// history ends the process, and keeps a copy of its history for the analysis of a failure.
func (k *kafkaLoad) history() (*kafkacheck.History, error) {
	closed := k.input.Close()
	text, err := io.ReadAll(k.output)
	if err := errors.Join(closed, err, k.process.Wait()); err != nil {
		return nil, err
	}
	var h kafkacheck.History
	return &h, errors.Join(json.Unmarshal(text, &h), os.WriteFile(k.files+".json", text, 0o600))
}

func (k *kafkaLoad) check(ctx context.Context, h *kafkacheck.History) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	reads, err := cluster.ReadAll(ctx, k.admin, k.stream)
	if err != nil {
		return err
	}
	stored := make([][]check.Record, kafkaPartitions)
	for _, r := range reads {
		stored[r.Log.Shard] = r.Records
	}
	return kafkacheck.Check(h, stored)
}
