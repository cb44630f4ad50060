package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	producers = 2
	members   = 3
	// patience bounds each wait for a cluster without faults. It exceeds the default rebalance
	// timeout of one minute.
	patience = 3 * time.Minute
)

// load is what all clients share. The group has the name of the topic.
type load struct {
	brokers    []string
	topic      string
	partitions int
	seed       uint64
	*recorder
}

func main() {
	var l load
	brokers := flag.String("brokers", "", "the Kafka `addresses` of all brokers, separated by commas")
	flag.StringVar(&l.topic, "topic", "", "the `name` of an empty topic")
	flag.IntVar(&l.partitions, "partitions", 0, "the topic's `number` of partitions")
	flag.Uint64Var(&l.seed, "seed", 0, "decides when members leave")
	incremental := flag.Bool("incremental", false, "add a group of the Java client and librdkafka with group.protocol=consumer")
	flag.Parse()
	if *brokers == "" || l.topic == "" || l.partitions < 1 || flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	l.brokers, l.recorder = strings.Split(*brokers, ","), newRecorder(l.partitions)
	err := l.run(*incremental)
	if err == nil {
		err = l.print()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "kafkaload:", err)
		os.Exit(1)
	}
}

func (l *load) run(incremental bool) (err error) {
	var programs map[string][]string
	if incremental {
		if programs, err = memberPrograms(context.Background()); err != nil {
			return err
		}
	}
	writing, stopWriting := context.WithCancel(context.Background())
	reading, stopReading := context.WithCancel(context.Background())
	var writers, readers sync.WaitGroup
	defer func() {
		stopWriting()
		stopReading()
		writers.Wait()
		readers.Wait()
	}()
	for id := range producers {
		writers.Go(func() { l.report(l.produce(writing, id)) })
	}
	for id := range members {
		random := rand.New(rand.NewPCG(l.seed, uint64(id)))
		readers.Go(func() { l.report(l.consume(reading, id, random)) })
	}
	for client, line := range programs {
		readers.Go(func() { l.report(l.runMember(reading, client, line)) })
	}
	for i := range l.brokers {
		readers.Go(func() { l.report(l.monitor(reading, i)) })
	}

	if err := l.await("a first commit", func(p progress) bool { return p.committed }); err != nil {
		return err
	}
	if err := l.awaitMembers(programs, 0); err != nil {
		return err
	}
	l.beginFaults()
	fmt.Println("ready")
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		return err
	}
	ended := l.endFaults()
	l.report(l.awaitMembers(programs, ended))
	err = l.await("a record after the faults", func(p progress) bool { return p.lastSent >= ended })
	if err == nil {
		stopWriting()
		writers.Wait()
		err = l.await("the commit of the last record", func(p progress) bool { return p.position >= p.end && (!incremental || p.read >= p.end) })
	}
	l.report(err) // The history is still worth checking.
	return nil
}

// await waits until all partitions meet a condition.
func (l *load) await(what string, done func(progress) bool) error {
	for deadline := time.Now().Add(patience); !l.all(done); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			return fmt.Errorf("timed out after %v waiting for %s in every partition", patience, what)
		}
	}
	return nil
}

func (l *load) print() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return json.NewEncoder(os.Stdout).Encode(&l.history)
}

// client makes a client whose log lines begin with its name and with the time, both as in the
// brokers' logs and as in the history.
func (l *load) client(name string, options ...kgo.Opt) (*kgo.Client, error) {
	logger := kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, func() string {
		return fmt.Sprintf("%s %.3fs %s ", time.Now().Format("15:04:05.000"), l.now().Seconds(), name)
	})
	return kgo.NewClient(append(options, kgo.SeedBrokers(l.brokers...), kgo.WithLogger(logger))...)
}

// sleep reports whether d passed before ctx ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
