//go:build web && system

package web

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
)

// jobs runs the scenarios for the life of a job.
func (s installedSDKs) jobs(t *testing.T) {
	c := startCluster(t, clusterOptions{size: 3, flags: []string{"--auto-create"}})
	t.Run("healthy", func(t *testing.T) {
		s.play(t, c, c.urls(), "", true, map[string]func(*scene){
			"probing": probing, "postpone and back-off": postponeAndBackoff, "rate limit": rateLimit, "order": orderByKey, "cancel": cancelAndLookup,
		})
	})
	t.Run("leases", func(t *testing.T) { s.leases(t, c) })
}

// configured returns a driver that has created the stream and its queue.
func (s *scene) configured(settings queueSettings) *driver {
	d := s.created(1)
	d.do(step{Op: "configure", Settings: settings})
	return d
}

// enqueue appends a job with a delay in seconds, and returns the JSON of its position. All jobs have the same key.
func (d *driver) enqueue(value string, delay int) string {
	return d.do(step{Op: "enqueue", Key: "k", Value: value, Number: delay})[0]
}

// awaitStatus waits for a state and a number of failures.
func (s *scene) awaitStatus(d *driver, position, want string) {
	s.Helper()
	s.await("the job is "+want, func() bool { return d.do(step{Op: "status", Cursor: position})[0] == want })
}

// awaitInfo waits until "info", which prints the figures that are not 0, has a line.
func (s *scene) awaitInfo(d *driver, want string) {
	s.Helper()
	s.await("the queue has "+want, func() bool { return slices.Contains(d.do(step{Op: "info"}), want) })
}

func probing(s *scene) {
	const jobs = 8
	d, database := s.configured(queueSettings{RetryDelay: 0.2}), filepath.Join(s.TempDir(), "up")
	var positions []string
	for range jobs {
		positions = append(positions, d.enqueue("need "+database, 0))
	}
	worker := s.driver().begin(step{Op: "work"})
	s.awaitInfo(d, "probing 1")
	for range 2 * jobs {
		worker.next()
	}
	s.write(database, "")
	for _, position := range positions {
		s.awaitStatus(d, position, "done 0")
	}
	d.do(step{Op: "info"}, []string{}...)
}

func postponeAndBackoff(s *scene) {
	d, file := s.configured(queueSettings{RetryDelay: 3600}), filepath.Join(s.TempDir(), "ready")
	failed, worker := d.enqueue("fail", 0), s.driver().begin(step{Op: "work"})
	worker.expect("started fail 1")
	d.enqueue("retry", 0) // It chooses its own delay.
	worker.expect("started retry 1", "started retry 2")
	postponed := d.enqueue("postpone "+file, 0)
	worker.expect(slices.Repeat([]string{"started postpone " + file + " 1"}, 7)...)
	s.write(file, "")
	s.awaitStatus(d, postponed, "done 0")
	s.awaitStatus(d, failed, "retrying 1")
	d.do(step{Op: "info"}, "delayed 1", "retrying 1")
	d.do(step{Op: "cancel", Cursor: failed}, "true")
}

func rateLimit(s *scene) {
	d := s.configured(queueSettings{RateLimit: 0.001})
	first := d.enqueue("a", 0)
	d.enqueue("b", 0)
	worker := s.driver().begin(step{Op: "work"})
	s.awaitStatus(d, first, "done 0")
	d.do(step{Op: "info"}, "ready 1", "aged 1")
	d.do(step{Op: "configure", Settings: queueSettings{RateLimit: 1000}})
	worker.expect("started a 1", "started b 1")
}

func orderByKey(s *scene) {
	d, slow := s.configured(queueSettings{Ordered: true}), filepath.Join(s.TempDir(), "done")
	rejected := d.enqueue("reject", 0)
	d.enqueue(slow, 0)
	worker := s.driver().begin(step{Op: "work"})
	worker.expect("started reject 1", "started "+slow+" 1")
	s.awaitStatus(d, d.enqueue("delayed", 1), "waiting 0")
	d.enqueue("last", 0)
	s.awaitInfo(d, "dead 1")
	s.awaitStatus(d, rejected, "dead 1")
	s.ok(s.admin.Queue(s.stream, "workers").RedriveAll(s.Context()))
	s.write(slow, "")
	for _, value := range []string{"reject", "delayed", "last"} {
		worker.expect("started " + value + " 1")
	}
}

func cancelAndLookup(s *scene) {
	d, slow := s.configured(queueSettings{}), filepath.Join(s.TempDir(), "done")
	waiting, delayed, running := d.enqueue("waiting", 0), d.enqueue("delayed", 3600), d.enqueue(slow, 0)
	d.do(step{Op: "info"}, "ready 2", "delayed 1", "aged 1") // No worker has run yet.
	for position, state := range map[string]string{waiting: "waiting 0", delayed: "delayed 0"} {
		d.do(step{Op: "status", Cursor: position}, state)
		d.do(step{Op: "cancel", Cursor: position}, "true")
		d.do(step{Op: "status", Cursor: position}, "cancelled 0")
	}
	s.driver().begin(step{Op: "work"}).expect("started " + slow + " 1")
	d.do(step{Op: "cancel", Cursor: running}, "false")
	d.do(step{Op: "status", Cursor: running}, "running 0")
	d.do(step{Op: "info"}, "running 1")
	d.do(step{Op: "delete"})
	s.configured(queueSettings{}).enqueue("at the same offset", 0)
	d.begin(step{Op: "cancel", Cursor: waiting}).end("stream_deleted")
}

// A worker of each SDK holds a job while each broker in turn is restarted, and then hangs and is killed.
func (s installedSDKs) leases(t *testing.T, c *cluster) {
	admin, paid := c.client(t), filepath.Join(t.TempDir(), "paid")
	workers := map[*scene]*driver{}
	for language, command := range s.drivers() {
		sc := &scene{t, c, admin, command, c.urls(), "", os.DevNull, "sdks/leases-" + strings.ToLower(language)}
		d := sc.configured(queueSettings{Ordered: true})
		d.enqueue(paid, 0)
		d.enqueue("shipped", 0)
		d.begin(step{Op: "work"}).expect("started " + paid + " 1")
		workers[sc] = d
	}
	awaitShards := func(without string) {
		for sc := range workers {
			sc.await("the shard has recovered", func() bool {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				shard, err := admin.DescribeShard(ctx, sdk.Shard{Stream: sc.stream})
				return err == nil && shard.GetLeader().GetBroker() != without && (without != "" || len(shard.GetMissing()) == 0)
			})
		}
	}
	for i, b := range slices.Repeat(c.brokers, 2) {
		awaitShards("")
		if i < len(c.brokers) {
			check(t, b.process.Stop())
		} else {
			b.process.Pause()
			awaitShards(b.Name)
			b.process.Kill()
		}
		check(t, b.process.Up(t.Context()))
	}
	awaitShards("")
	c.brokers[0].process.Pause()
	defer c.brokers[0].process.Resume()
	for sc, worker := range workers {
		t.Log("finishing", sc.stream)
		sc.write(paid, "")
		worker.expect("started shipped 1")
	}
}
