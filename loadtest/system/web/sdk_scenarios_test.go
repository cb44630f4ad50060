//go:build web && system

package web

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
)

func TestSDKs(t *testing.T) {
	t.Parallel()
	s := installSDKs(t, "standardwebhooks==1.4.2")
	t.Run("manual", s.manual)
	t.Run("leader URLs", s.leaderURLs)
	t.Run("secured", func(t *testing.T) {
		c := startCluster(t, clusterOptions{size: 3, secure: true, flags: []string{"--auto-create"}})
		t.Run("healthy", func(t *testing.T) {
			s.play(t, c, c.urls(), c.caFile, true, map[string]func(*scene){
				"keys and cursors": keysAndCursors, "conditions": conditions, "administration": administration, "tokens": tokens,
				"group": group, "crashed member": crashedMember, "queue": queue, "job timeout": jobTimeout, "table": table,
				"lost answers": lostAnswers, "deadline": deadline, "transactions": transactions, "overlapping transactions": overlappingTransactions,
				"evicted producer": evictedProducer, "compression": compression,
				"direct read": func(s *scene) { directReads(s, 1) }, "split read": func(s *scene) { directReads(s, 3) },
			})
		})
		s.play(t, c, c.urls(), c.caFile, false, map[string]func(*scene){"killed leader and growth": killedLeaderAndGrowth})
	})
	t.Run("jobs", s.jobs)
	t.Run("EventSource", s.eventSource)
	t.Run("proxies", s.proxies)
	t.Run("example", s.example)
}

// A scene is one scenario with one SDK and a stream of its own.
type scene struct {
	*testing.T
	cluster                        *cluster
	admin                          *sdk.Client
	command                        func(testing.TB) *exec.Cmd
	servers, ca, tokenFile, stream string
}

func (c *cluster) urls() string {
	var urls []string
	for _, b := range c.brokers {
		urls = append(urls, b.URL)
	}
	return strings.Join(urls, ",")
}

func (c *cluster) client(t testing.TB) *sdk.Client {
	client, err := sdk.Dial(c.urls(), sdk.Options{TLS: c.tls, Token: c.token})
	check(t, err)
	t.Cleanup(func() { check(t, client.Close()) })
	return client
}

func (s installedSDKs) drivers() map[string]func(testing.TB) *exec.Cmd {
	return map[string]func(testing.TB) *exec.Cmd{
		"Go":         func(t testing.TB) *exec.Cmd { return exec.CommandContext(t.Context(), os.Args[0]) },
		"Python":     func(t testing.TB) *exec.Cmd { return s.python(t, "sdk_driver.py") },
		"TypeScript": func(t testing.TB) *exec.Cmd { return s.javascript(t, "driver.js") },
	}
}

// play runs each scenario with each SDK.
func (s installedSDKs) play(t *testing.T, c *cluster, servers, ca string, parallel bool, scenarios map[string]func(*scene)) {
	admin := c.client(t)
	for name, scenario := range scenarios {
		for language, command := range s.drivers() {
			t.Run(name+"/"+language, func(t *testing.T) {
				if parallel {
					t.Parallel()
				}
				sc := &scene{t, c, admin, command, servers, ca, filepath.Join(t.TempDir(), "token"), "sdks/" + rand.Text()}
				sc.write(sc.tokenFile, c.token)
				scenario(sc)
			})
		}
	}
}

func (s *scene) driver() *driver {
	d := startDriver(s.T, s.command(s.T), goDriverVariable+"=1", "VARVE_SERVER="+s.servers, "VARVE_TOKEN_FILE="+s.tokenFile,
		"VARVE_CA="+s.ca, "NODE_EXTRA_CA_CERTS="+s.ca)
	d.stream = s.stream
	return d
}

// created returns a driver that has created the stream.
func (s *scene) created(shards int) *driver {
	d := s.driver()
	d.do(step{Op: "create", Number: shards})
	return d
}

func (s *scene) write(path, text string) { check(s, os.WriteFile(path, []byte(text), 0o600)) }

func (s *scene) ok(_ any, err error) {
	s.Helper()
	check(s, err)
}

func (s *scene) await(what string, holds func() bool) {
	s.Helper()
	for deadline := time.Now().Add(startLimit); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			s.Fatalf("gave up waiting until %s", what)
		}
	}
}

// checkProduced checks that a read has each record of "produce" once, in order, and in its key's shard for one of the
// numbers of shards.
func (s *scene) checkProduced(lines []string, count int, shards ...int) {
	s.Helper()
	seen, values := map[int]bool{}, map[uint32][]int{}
	for _, line := range lines {
		var shard uint32
		var offset, value int
		var key string
		s.ok(fmt.Sscan(line, &shard, &offset, &key, &value))
		earlier := values[shard]
		if seen[value] || offset != len(earlier) || offset > 0 && value < earlier[offset-1] {
			s.Fatalf("record %q is repeated or out of order", line)
		}
		if !slices.ContainsFunc(shards, func(n int) bool { return batch.ShardOf([]byte(key), n) == shard }) {
			s.Fatalf("record %q is not in the shard of its key", line)
		}
		seen[value], values[shard] = true, append(earlier, value)
	}
	if len(seen) != count {
		s.Fatalf("read %d records, want %d", len(seen), count)
	}
}

func withoutCursor(lines []string) []string { return lines[:len(lines)-1] }

func keysAndCursors(s *scene) {
	d := s.created(5)
	d.do(step{Op: "produce", Number: 6000})
	first := d.do(step{Op: "read", Number: 1234})
	rest := d.do(step{Op: "read", Cursor: first[1234]})
	s.checkProduced(append(withoutCursor(first), withoutCursor(rest)...), 6000, 5)
}

func compression(s *scene) {
	const count, size = 600, 500
	d := s.created(2)
	d.do(step{Op: "produce", Number: count, Compression: "zstd"})
	s.checkProduced(withoutCursor(d.do(step{Op: "read"})), count, 2)
	d.do(step{Op: "append", Value: strings.Repeat("x", count*size), Compression: "zstd"})
	stats, err := s.admin.StreamStats(s.Context(), s.stream)
	check(s, err)
	if got := stats.GetContents().GetBytes(); got == 0 || got >= count*size {
		s.Errorf("the stream stores %d bytes, want less than half of the %d that were appended", got, 2*count*size)
	}
}

// A client goes on after the shard has forgotten its idle producer.
func evictedProducer(s *scene) {
	if strings.HasSuffix(s.Name(), "/Go") {
		s.Skip("the producers of the Go SDK evict no others")
	}
	s.ok(s.admin.CreateStream(s.Context(), s.stream, sdk.CreateOptions{Settings: &sdk.StreamSettings{ProducersMax: new(uint64(1))}}))
	drivers := []*driver{s.driver(), s.driver(), s.driver()}
	for i := range 4 {
		drivers[i%3].do(step{Op: "append", Value: "v"}, fmt.Sprint("0 ", i))
		time.Sleep(time.Second) // The brokers know each other's clocks only up to the delay of a message.
	}
}

func transactions(s *scene) {
	d, declined := s.created(1), errors.New("declined")
	var want []string
	for i, decision := range []error{declined, nil, declined, nil, declined, declined} {
		if err := s.admin.Transact(s.Context(), func(tx *sdk.Tx) error {
			check(s, tx.Append(s.Context(), s.stream, sdk.Record{Key: []byte("k"), Value: []byte("v")}))
			if got := withoutCursor(d.do(step{Op: "read"})); !slices.Equal(got, want) {
				s.Errorf("read %q during transaction %d, want %q", got, i, want)
			}
			return decision
		}, sdk.TransactOptions{Timeout: 5 * time.Minute}); !errors.Is(err, decision) {
			s.Fatalf("transaction %d: got %v, want %v", i, err, decision)
		}
		if decision == nil {
			want = append(want, fmt.Sprint("0 ", i, " k v"))
		}
	}
}

// A read must end although a committed record always lies behind an open one.
func overlappingTransactions(s *scene) {
	d, record := s.created(3), sdk.Record{Key: []byte("k"), Value: []byte("v")}
	begin := func() (commit func()) {
		results, release := make(chan error, 2), make(chan error)
		go func() {
			results <- s.admin.Transact(s.Context(), func(tx *sdk.Tx) error {
				results <- tx.Append(s.Context(), s.stream, record)
				return <-release
			}, sdk.TransactOptions{Timeout: 5 * time.Minute})
		}()
		check(s, <-results)
		s.ok(s.admin.Append(s.Context(), s.stream, []sdk.Record{record}))
		return func() {
			close(release)
			check(s, <-results)
		}
	}
	commit := begin()
	d.begin(step{Op: "read"})
	var lines []string
	for deadline := time.Now().Add(startLimit); !slices.Contains(lines, "= ok"); {
		if time.Now().After(deadline) {
			s.Fatalf("the read goes on after %d lines", len(lines))
		}
		select {
		case line := <-d.lines:
			lines = append(lines, line)
		case <-time.After(100 * time.Millisecond):
			next := begin()
			commit()
			commit = next
		}
	}
	if commit(); len(lines) < 3 || !strings.HasSuffix(lines[0], " 0 k v") || !strings.HasSuffix(lines[1], " 1 k v") {
		s.Errorf("read %q, want at least the offsets 0 and 1", lines)
	}
}

func conditions(s *scene) {
	d := s.created(1)
	d.do(step{Op: "append", Value: "a", Expected: new(uint64(0))}, "0 0")
	d.begin(step{Op: "append", Value: "b", Expected: new(uint64(0))}).end("condition_failed")
	d.do(step{Op: "fence", Fence: new("new")})
	d.begin(step{Op: "append", Value: "c", Fence: new("old")}).end("fenced")
	d.begin(step{Op: "append", Value: strings.Repeat("x", 1<<20+1)}).end("invalid_argument")
	d.do(step{Op: "append", Value: "d", Fence: new("new")}, "0 1")
	d.do(step{Op: "close"})
	d.begin(step{Op: "append", Value: "e"}).end("stream_closed")
	d.begin(step{Op: "read", Follow: true}).expect("0 0 - a", "0 1 - d")
	d.end("ok")
}

func administration(s *scene) {
	d := s.created(1)
	d.begin(step{Op: "create", Number: 1}).end("already_exists")
	d.do(step{Op: "append", Value: "old"})
	cursor := d.do(step{Op: "read"})[1]
	d.do(step{Op: "grow", Number: 2})
	d.do(step{Op: "list"}, s.stream+":2")
	follower := s.driver().begin(step{Op: "read", Follow: true})
	follower.expect("0 0 - old")
	d.do(step{Op: "delete"})
	d.do(step{Op: "create", Number: 1})
	d.do(step{Op: "produce", Number: 3})
	if got := slices.Concat(follower.end("stream_deleted"), d.begin(step{Op: "read", Cursor: cursor}).end("stream_deleted")); len(got) > 0 {
		s.Errorf("readers of the deleted stream got %q", got)
	}
}

func tokens(s *scene) {
	s.ok(s.admin.CreateStream(s.Context(), s.stream))
	issue := func(ttl time.Duration) time.Time {
		jwt, err := s.admin.CreateJWT(s.Context(), []string{"append:" + s.stream}, ttl)
		check(s, err)
		s.write(s.tokenFile, jwt.GetJwt())
		return jwt.GetExpireTime().AsTime()
	}
	s.write(s.tokenFile, "wrong")
	d := s.driver()
	d.begin(step{Op: "append"}).end("unauthenticated")
	expiry := issue(3 * time.Second)
	d.begin(step{Op: "read"}).end("permission_denied", "unauthenticated")
	time.Sleep(time.Until(expiry))
	issue(time.Hour)
	d.do(step{Op: "append"}, "0 0")
	d.begin(step{Op: "read"}).end("permission_denied")
}

// consume starts a member of a group that has the stream's name.
func (s *scene) consume(sessionTimeout int) *driver {
	return s.driver().begin(step{Op: "consume", Key: filepath.Base(s.stream), Number: sessionTimeout})
}

// produce appends until its result is called, which returns the number of records.
func (s *scene) produce(d *driver) (stop func() int) {
	file := filepath.Join(s.TempDir(), "stop")
	d.begin(step{Op: "produce", Value: file})
	return func() (count int) {
		s.write(file, "")
		s.ok(fmt.Sscan(d.end("ok")[0], &count))
		return count
	}
}

// awaitAll takes a member's records until, with the earlier ones, it has all. It returns how many came twice.
func (s *scene) awaitAll(member *driver, earlier []string, count int) (repeated int) {
	seen := map[string]bool{}
	for _, value := range earlier {
		seen[value] = true
	}
	total := len(earlier)
	for ; len(seen) < count; total++ {
		seen[member.next()] = true
	}
	return total + len(member.terminate().end("ok")) - count
}

func group(s *scene) {
	stop := s.produce(s.created(4))
	first := s.consume(60)
	got := []string{first.next()}
	second := s.consume(60)
	got = append(got, second.next())
	got = append(got, first.terminate().end("ok")...)
	if repeated := s.awaitAll(second, got, stop()); repeated > 0 {
		s.Errorf("%d records were delivered twice, want none without a crash", repeated)
	}
}

func crashedMember(s *scene) {
	stop := s.produce(s.created(2))
	first := s.consume(4)
	got := []string{first.next()}
	second := s.consume(60)
	got = append(got, second.next())
	check(s, first.process.Kill())
	for value := range first.lines {
		got = append(got, value)
	}
	s.awaitAll(second, got, stop())
}

func queue(s *scene) {
	const lease = 6 * time.Second
	d, q, slow := s.created(1), s.admin.Queue(s.stream, "workers"), filepath.Join(s.TempDir(), "done")
	s.ok(q.Configure(s.Context(), sdk.QueueSettings{Lease: lease}))
	d.do(step{Op: "append", Value: "next year", Number: 300 * 86400})
	for _, value := range []string{slow, "fail", "reject"} {
		d.do(step{Op: "append", Value: value})
	}
	worker := s.driver().begin(step{Op: "work"})
	worker.expect("started "+slow+" 1", "started fail 1", "started fail 2", "started reject 1")
	d.do(step{Op: "append", Value: "after a lease", Number: int(lease/time.Second) + 1})
	worker.expect("started after a lease 1")
	worker.terminate()
	d.do(step{Op: "dead"}, "reject:rejected")
	s.write(slow, "")
	rest := worker.end("ok")
	state, err := q.Describe(s.Context())
	check(s, err)
	if backlog := state.GetShards()[0].GetBacklog(); backlog != 1 || len(rest) > 0 {
		s.Errorf("the worker ended with %q and a backlog of %d, want only the job of next year left", rest, backlog)
	}
}

func jobTimeout(s *scene) {
	d := s.created(1)
	s.ok(s.admin.Queue(s.stream, "workers").Configure(s.Context(), sdk.QueueSettings{JobTimeout: time.Second, MaxAttempts: 2}))
	d.do(step{Op: "append", Value: "/never"})
	d.begin(step{Op: "work"}).expect("started /never 1", "cancelled", "started /never 2", "cancelled")
	d.terminate().end("ok")
}

func table(s *scene) {
	d := s.driver()
	d.do(step{Op: "table", Number: 3})
	d.do(step{Op: "get", Key: "lock"}, "absent")
	version := d.do(step{Op: "put", Key: "lock", Value: "a"})[0]
	watcher := s.driver().begin(step{Op: "watch", Number: 4})
	watcher.expect("lock=a", "=")
	d.begin(step{Op: "put", Key: "lock", Value: "b"}).end("condition_failed")
	d.do(step{Op: "put", Key: "lock", Value: "c", Cursor: version})
	d.begin(step{Op: "put", Key: "lock", Value: "d", Cursor: version}).end("condition_failed")
	d.do(step{Op: "get", Key: "lock"}, "c")
	d.do(step{Op: "add", Key: "n", Value: "9223372036854775807"}, "9223372036854775807")
	watcher.expect("lock=c", "n=9223372036854775807")
	watcher.end("ok")
}

func lostAnswers(s *scene) {
	front := s.useLossyProxy()
	d := s.created(3)
	front.every.Store(3)
	d.do(step{Op: "produce", Number: 1500})
	s.checkProduced(withoutCursor(d.do(step{Op: "read", Number: 1500, Follow: true})), 1500, 3)
	s.checkProduced(withoutCursor(d.do(step{Op: "read"})), 1500, 3)
	d.stream = s.stream + "-conditional"
	d.do(step{Op: "create", Number: 1})
	for i := range uint64(6) {
		d.do(step{Op: "append", Expected: &i}, fmt.Sprint(0, i))
	}
	d.stream = s.stream + "-table"
	d.do(step{Op: "table", Number: 1})
	for i := range 6 {
		d.do(step{Op: "add", Key: "n", Value: "1"}, fmt.Sprint(i+1))
	}
}

func deadline(s *scene) {
	front := s.useLossyProxy()
	d := s.created(1)
	d.do(step{Op: "append", Value: "a"})
	front.every.Store(1)
	d.begin(step{Op: "append", Value: "b", Timeout: 5}).end("deadline_exceeded maybe")
	front.every.Store(0)
	d.do(step{Op: "append", Value: "c"}, "0 2") // It is not taken for the retry of b.
}

func killedLeaderAndGrowth(s *scene) {
	stop := s.produce(s.created(2))
	follower, member := s.driver().begin(step{Op: "read", Follow: true}), s.consume(60)
	lines, consumed := []string{follower.next()}, []string{member.next()}
	shard, err := s.admin.DescribeShard(s.Context(), sdk.Shard{Stream: s.stream})
	check(s, err)
	leader := s.cluster.brokers[max(0, slices.IndexFunc(s.cluster.brokers, func(b *broker) bool { return b.Name == shard.GetLeader().GetBroker() }))]
	leader.process.Kill()
	s.await("the stream has grown", func() bool {
		_, err := s.admin.GrowStream(s.Context(), s.stream, 5, 0)
		return err == nil
	})
	for lines[len(lines)-1] < "2" { // A line begins with its shard.
		lines = append(lines, follower.next())
	}
	count := stop()
	s.awaitAll(member, consumed, count)
	s.ok(s.admin.CloseStream(s.Context(), s.stream))
	s.checkProduced(append(lines, withoutCursor(follower.end("ok"))...), count, 2, 5)
	check(s, leader.process.Up(s.Context()))
}
