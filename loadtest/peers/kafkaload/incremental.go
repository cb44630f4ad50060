package main

import (
	"bufio"
	"context"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/check/kafkacheck"
	"github.com/varve-io/varve/loadtest/peers/internal/apache"
	"github.com/varve-io/varve/loadtest/peers/internal/cache"
)

// These programs are members of a group with group.protocol=consumer. Their arguments are the brokers, the topic,
// the group and a seed. They print such lines:
//
//	record PARTITION OFFSET "VALUE"
//	assigned|revoked|lost PARTITION UNIX_MILLISECONDS ""
var (
	//go:embed testdata/Member.java
	javaMember []byte
	//go:embed testdata/member.py
	pythonMember string
)

// memberPrograms installs the programs, and returns their command lines by client.
func memberPrograms(ctx context.Context) (map[string][]string, error) {
	jars, err := apache.Jars(ctx)
	if err != nil {
		return nil, err
	}
	classes, err := cache.Install(ctx, "member", map[string][]byte{"Member.java": javaMember},
		"javac", "--release", "17", "-proc:none", "-cp", jars, "Member.java")
	if err != nil {
		return nil, err
	}
	packages, err := cache.Install(ctx, "librdkafka", nil,
		"python3", "-m", "pip", "install", "--only-binary=:all:", "--target=.", "confluent-kafka==2.16.2")
	return map[string][]string{
		"Java":       {"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xmx256m", "-cp", classes + ":" + jars, "Member"},
		"librdkafka": {"env", "PYTHONPATH=" + packages, "python3", "-c", pythonMember},
	}, err
}

// runMember records the output of a program until ctx ends.
func (l *load) runMember(ctx context.Context, client string, line []string) error {
	args := append(line[1:], strings.Join(l.brokers, ","), l.topic, l.topic+"-incremental", fmt.Sprint(uint32(l.seed)))
	program := exec.CommandContext(ctx, line[0], args...)
	program.Stderr = os.Stderr
	out, err := program.StdoutPipe()
	if err == nil {
		err = program.Start()
	}
	if err != nil {
		return err
	}
	owned := map[uint32]*kafkacheck.Ownership{}
	for lines := bufio.NewScanner(out); lines.Scan() && ctx.Err() == nil; {
		l.report(l.noteLine(client, owned, lines.Text()))
	}
	if err := program.Wait(); ctx.Err() == nil {
		return fmt.Errorf("the member that uses %s has ended: %v", client, err)
	}
	return nil
}

func (r *recorder) noteLine(client string, owned map[uint32]*kafkacheck.Ownership, line string) error {
	var event, value string
	var partition uint32
	var number int64
	if _, err := fmt.Sscanf(line, "%s %d %d %q", &event, &partition, &number, &value); err != nil {
		return fmt.Errorf("%s printed %q: %w", client, line, err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch o, at := owned[partition], time.UnixMilli(number).Sub(r.begin); {
	case event == "assigned":
		owned[partition] = &kafkacheck.Ownership{Client: client, Read: check.Read{Log: check.Log{Shard: partition}}, Assigned: at}
		r.history.Ownerships = append(r.history.Ownerships, owned[partition])
	case event == "record" && o == nil:
		return fmt.Errorf("%s read offset %d of partition %d, which it did not own", client, number, partition)
	case event == "record":
		o.Records = append(o.Records, check.Record{Offset: uint64(number), Value: value})
		r.progress[partition].read = max(r.progress[partition].read, number+1)
		r.readers[client] = o.Assigned
	case event == "revoked" && o != nil:
		o.Revoked = at
		fallthrough
	default:
		delete(owned, partition)
	}
	return nil
}

// awaitMembers waits until each program has read from a partition that it got after a time. The recorder is
// locked during the condition.
func (l *load) awaitMembers(programs map[string][]string, after time.Duration) error {
	for client := range programs {
		if err := l.await("a rebalance with "+client, func(progress) bool { return l.readers[client] > after }); err != nil {
			return err
		}
	}
	return nil
}
