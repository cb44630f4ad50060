//go:build kafka && system

package kafka

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"
)

// A request asks a driver to do one thing with its client. Op is one of these:
//
//	produce       send Records to Topic with Codec; returns their Offsets
//	join          start Member in Group, reading Topic from its start and committing all records
//	state         return the partitions that are Assigned to Member, and all Records it has read
//	leave         close Member
//	seek          return in Offsets the first offset of Partition whose time is at least Time
//	create        create Topic with Count partitions and the retention.ms Retention
//	describe      return the Count and Retention of Topic
//	configure     set the Retention of Topic
//	grow          raise the number of partitions of Topic to Count
//	trim          delete the records of Partition before Offset
//	delete        delete Topic
//	topics        return the Names of all topics
//	groups        return the Names of all groups
//	positions     return the Offsets of Group in the first Count partitions of Topic; negative if none
//	delete-group  delete Group
//
// The drivers of the Java client, librdkafka and franz-go also have these:
//
//	read          return the next Count Records that Member reads from partition 0 of Topic, without a group and without a reset policy
//	transaction   write the numbers below Count to partitions 0 and 1 of Topic, each in a transaction, and abort the even ones
//	acls          list the ACLs
//
// Their join uses the group.protocol in Protocol, if that is set.
type request struct {
	Op        string   `json:"op"`
	Topic     string   `json:"topic"`
	Group     string   `json:"group"`
	Member    string   `json:"member"`
	Codec     string   `json:"codec"`
	Retention string   `json:"retention"`
	Count     int32    `json:"count"`
	Partition int32    `json:"partition"`
	Offset    int64    `json:"offset"`
	Time      int64    `json:"time"`
	Records   []record `json:"records"`
	Protocol  string   `json:"protocol"`
	Login     *login   `json:"login"` // Nil for plaintext without SASL.
}

// A login is what a client needs for TLS and SASL.
type login struct {
	CA        string `json:"ca"` // The path of a PEM file.
	Mechanism string `json:"mechanism"`
	User      string `json:"user"` // Only SCRAM checks it.
	Token     string `json:"token"`

	roots *x509.CertPool // The certificates of CA.
}

func (l *login) tls() *tls.Config { return &tls.Config{RootCAs: l.roots} }

type response struct {
	Error     string   `json:"error"` // Only from a driver in another process.
	Offsets   []int64  `json:"offsets"`
	Assigned  []int32  `json:"assigned"`
	Records   []record `json:"records"`
	Names     []string `json:"names"`
	Count     int32    `json:"count"`
	Retention string   `json:"retention"`
}

// A driver carries out requests with one Kafka client.
type driver func(context.Context, request) (response, error)

// do carries out a request that must succeed.
func (d driver) do(t *testing.T, r request) response {
	t.Helper()
	got, err := d(bounded(t), r)
	if err != nil {
		t.Fatalf("%s (topic %q, group %q, member %q, codec %q): %v", r.Op, r.Topic, r.Group, r.Member, r.Codec, err)
	}
	return got
}

// as returns a driver whose clients log in.
func (d driver) as(l login) driver {
	return func(ctx context.Context, r request) (response, error) {
		r.Login = &l
		return d(ctx, r)
	}
}

// A client is a Kafka client with the function that starts its driver.
type client struct {
	name  string
	start func(t *testing.T, bootstrap string) driver
}

// allClients has the clients with a driver. The first three have all operations.
var allClients = []client{
	{"Java", external(javaDriver)}, {"librdkafka", external(pythonDriver)}, {"franz-go", franzDriver},
	{"sarama", saramaDriver}, {"kafkajs", external(nodeDriver)},
}

var mainClients = allClients[:3]

// withEach runs a subtest for each client, one after the other. The subtest gets the client's name.
func withEach(t *testing.T, clients []client, c *cluster, test func(t *testing.T, name string, d driver)) {
	for _, cl := range clients {
		t.Run(cl.name, func(t *testing.T) { test(t, cl.name, cl.start(t, c.bootstrap)) })
	}
}

// external starts a driver in another process, with the bootstrap address as its last argument.
func external(program func(*testing.T) *exec.Cmd) func(*testing.T, string) driver {
	return func(t *testing.T, bootstrap string) driver {
		command := program(t)
		command.Args = append(command.Args, bootstrap)
		log, err := os.Create(logFile(t, "driver"))
		check(t, err)
		defer func() { _ = log.Close() }()
		command.Stderr = log
		in, err := command.StdinPipe()
		check(t, err)
		out, err := command.StdoutPipe()
		check(t, err)
		check(t, command.Start())
		kill := func() { _ = command.Process.Kill() }
		t.Cleanup(func() {
			kill()
			_ = command.Wait()
		})
		requests, responses := json.NewEncoder(in), json.NewDecoder(out)
		return func(ctx context.Context, r request) (got response, err error) {
			defer context.AfterFunc(ctx, kill)()
			if err := requests.Encode(r); err != nil {
				return got, err
			}
			if err := responses.Decode(&got); errors.Is(err, io.EOF) {
				return got, fmt.Errorf("the driver ended without a response (context: %v)", ctx.Err())
			} else if err != nil {
				return got, err
			}
			if got.Error != "" {
				return got, errors.New(got.Error)
			}
			return got, nil
		}
	}
}

// A member is the state of a group member that runs in the test process.
type member struct {
	leave func() error // Closes the client, and waits for its goroutine.

	mu       sync.Mutex
	assigned []int32
	records  []record
	err      error
}

func (m *member) assign(partitions []int32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.assigned = append(m.assigned, partitions...)
}

func (m *member) revoke(partitions []int32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.assigned = slices.DeleteFunc(m.assigned, func(p int32) bool { return slices.Contains(partitions, p) })
}

func (m *member) add(r record) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.records = append(m.records, r)
}

func (m *member) fail(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.err = errors.Join(m.err, err)
}

func (m *member) state() (response, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return response{Assigned: slices.Clone(m.assigned), Records: slices.Clone(m.records)}, m.err
}

// inProcess returns a driver that keeps the members which join starts, and passes other requests to other.
func inProcess(t *testing.T, join func(request) (*member, error), other driver) driver {
	members := map[string]*member{}
	t.Cleanup(func() {
		for _, m := range members {
			_ = m.leave()
		}
	})
	return func(ctx context.Context, r request) (response, error) {
		switch r.Op {
		case "join":
			m, err := join(r)
			if err == nil {
				members[r.Member] = m
			}
			return response{}, err
		case "state":
			return members[r.Member].state()
		case "leave":
			defer delete(members, r.Member)
			return response{}, members[r.Member].leave()
		}
		return other(ctx, r)
	}
}
