package feature_test

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestPushSignsItsCallsAndReplacesWorkers(t *testing.T) {
	withPush(t, 3, func(t *testing.T, w *pushWorld) {
		w.put(2, jobRecord("chat/é", "{}", 0))
		first := w.push(nil)
		c := w.called("{}", 1)
		for name, want := range map[string]string{
			"varve-stream": jobsStream, "varve-group": "workers", "varve-shard": "2", "varve-offset": "0", "varve-attempt": "1",
			"varve-key": "chat/%C3%A9", "content-type": "application/json",
		} {
			if got := c.Header.Get(name); got != want {
				t.Errorf("%s = %q, want %q", name, got, want)
			}
		}
		if _, password, _ := c.BasicAuth(); !c.signedBy(first) || password != "hidden1" || w.push(nil) != "" {
			t.Errorf("the call has %v; want a password, and a signature by a secret that is shown once", c.Header)
		}
		for _, n := range w.Nodes {
			if _, err := n.SDK().Queue(jobsStream, "workers").Receive(w.ctx, 1, time.Minute); !strings.Contains(fmt.Sprint(err), "pushes its jobs") {
				t.Errorf("Receive = %v, want a refusal", err)
			}
		}
		if a := w.describe().GetActivity(); !slices.Contains(a.GetWorkerNames(), "push") || a.GetDoneRate() == 0 || w.describePush().GetLastSuccessTime() == nil {
			t.Errorf("the activity is {%v}, want the push with its success", a)
		}
		second, err := w.pushes().RotatePushSecret(w.ctx, &varvev1.RotatePushSecretRequest{Stream: jobsStream, Group: "workers", Overlap: durationpb.New(10 * time.Second)})
		w.ok(err)
		w.set(&varvev1.QueueSettings{Ordered: new(true)})
		w.put(1, jobRecord("", "during", 0), jobRecord("", "after", 11*time.Second))
		for body, old := range map[string]bool{"during": true, "after": false} {
			if c := w.called(body, 1); !c.signedBy(second.GetSecret()) || c.signedBy(first) != old {
				t.Errorf("the call %s the overlap has the wrong signatures", body)
			}
		}
		_, err = w.pushes().DeletePush(w.ctx, &varvev1.DeletePushRequest{Stream: jobsStream, Group: "workers"})
		w.ok(err)
		w.add(1, "pulled")
		w.Advance(time.Second)
		w.expect("pulled#1")
	})
}

func TestPushRefusesBadRequestsAndAuditsNoSecret(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit")
	nodetest.Run(t, nodetest.Options{Tokens: true, Flags: []string{allowReceiver, "--audit-log=" + file}}, func(t *testing.T, c *nodetest.Cluster) {
		w := &pushWorld{queueWorld: &queueWorld{Cluster: c, ctx: c.Context()}}
		c.Create(jobsStream, 1)
		valid := pushRequest().GetPush()
		for _, r := range []*varvev1.ConfigurePushRequest{
			{}, {Push: valid, Secret: "whsec_hidden"}, {Push: &varvev1.PushSettings{Url: "http://127.0.4.1/?hidden"}},
			{Push: &varvev1.PushSettings{Url: "ftp://127.0.3.1"}}, {Push: &varvev1.PushSettings{Url: valid.GetUrl(), Concurrency: 1001}},
			{Push: &varvev1.PushSettings{Url: valid.GetUrl(), Timeout: durationpb.New(-time.Second)}},
		} {
			r.Stream, r.Group = jobsStream, "workers"
			if _, err := w.pushes().ConfigurePush(w.ctx, r); !strings.HasPrefix(fmt.Sprint(err), "invalid_argument") || len(w.internalStreams()) > 0 {
				t.Errorf("ConfigurePush{%v} = %v, want a refusal that creates nothing", r, err)
			}
		}
		w.push(nil)
		w.describePush()
		w.ok(c.Any().Stop())
		data, err := os.ReadFile(file)
		w.ok(err)
		if log := string(data); !strings.Contains(log, receiverAddress) || strings.Contains(log, "/hook") || strings.Contains(log, "hidden") || strings.Contains(log, "whsec") || strings.Contains(log, "DescribePush") {
			t.Errorf("the audit log is %s, want only changes, with the host and no path or secret", log)
		}
	})
}

func TestPushJudgesAnswers(t *testing.T) {
	withPush(t, 1, func(t *testing.T, w *pushWorld) {
		w.answer(func(out http.ResponseWriter, c pushCall) {
			switch c.body {
			case "slow":
				time.Sleep(20 * time.Second)
			case "hang":
				<-c.Context().Done()
			case "redirect":
				http.Redirect(out, c.Request, "/other", http.StatusTemporaryRedirect)
			case "echo":
				http.Error(out, "no\x1b\n"+c.RequestURI, http.StatusNotFound)
			case "upgrade":
				conn, _, _ := http.NewResponseController(out).Hijack()
				_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n")
			case "endless":
				for ; c.Context().Err() == nil; time.Sleep(100 * time.Millisecond) {
					_, _ = io.WriteString(out, "more")
					_ = http.NewResponseController(out).Flush()
				}
			case "busy":
				if len(w.callsOf("busy")) < 4 {
					out.Header().Set("Retry-After", "7")
					out.WriteHeader(http.StatusTooManyRequests)
				}
			}
		})
		w.push(&varvev1.QueueSettings{MaxAttempts: 2, Lease: durationpb.New(3 * time.Second)})
		calls := map[string]int{"slow": 1, "hang": 2, "redirect": 2, "echo": 2, "upgrade": 2, "endless": 2, "busy": 4, "": 1}
		w.add(0, slices.Sorted(maps.Keys(calls))...)
		w.called("hang", 2)
		w.Advance(30 * time.Second)
		w.awaitEmpty()
		for body, n := range calls {
			w.wantCalls(body, n)
		}
		if busy := w.callsOf("busy"); busy[1].at.Sub(busy[0].at) < 7*time.Second {
			t.Error("a job was pushed before its Retry-After")
		}
		reasons := map[string]string{}
		for _, l := range w.letters() {
			reasons[string(l.Value)] = l.Reason
		}
		want := map[string]string{
			"hang": "no answer within 30s", "redirect": "HTTP 307", "echo": "HTTP 404: no ***?***", "upgrade": "HTTP 101",
			"endless": "HTTP 200, but the answer did not end within 30s",
		}
		if last := w.describePush().GetLastError(); !maps.Equal(reasons, want) || !strings.HasSuffix(last, "within 30s") {
			t.Errorf("the dead letters are %q and the last error is %q, want %q", reasons, last, want)
		}
		w.answer(nil)
		_, err := w.Any().Client.Queues.RedriveDeadLetters(w.ctx, &varvev1.RedriveDeadLettersRequest{Stream: jobsStream, Group: "workers", All: true})
		w.ok(err)
		if id := w.called("echo", 3).id(); id != w.called("echo", 1).id() || id != w.called("echo", 2).id() || id == w.called("hang", 1).id() {
			t.Error("the id does not identify the job in a retry and after a redrive")
		}
	}, "--hibernate-after=10s")
}

func TestPushOutlastsAnOutageAndDelaysNoOtherQueue(t *testing.T) {
	for _, jobs := range []int{1, 300} {
		withPush(t, 1, func(t *testing.T, w *pushWorld) {
			w.stopReceiver()
			w.push(nil)
			other, hanging := new(pushWorld), &pushWorld{handler: func(_ http.ResponseWriter, c pushCall) { <-c.Context().Done() }}
			for host, receiver := range map[string]*pushWorld{"127.0.3.2": other, "127.0.3.3": hanging} {
				w.Serve(host+":80", receiver)
				_, err := w.pushes().ConfigurePush(w.ctx, &varvev1.ConfigurePushRequest{
					Stream: jobsStream, Group: host, Push: &varvev1.PushSettings{Url: "http://" + host, Timeout: durationpb.New(15 * time.Minute)},
				})
				w.ok(err)
			}
			w.add(0, slices.Repeat([]string{"job"}, jobs)...)
			w.Eventually("the other queue finishes", func() bool { return len(other.callsOf("job")) == jobs })
			time.Sleep(10 * time.Minute)
			w.awaitProblem("all calls fail", true)
			w.Serve(receiverAddress, w)
			w.Within(5*time.Minute, "all jobs are pushed", func() bool { return len(w.callsOf("job")) == jobs })
			w.awaitProblem("all calls fail", false)
			if n := len(hanging.callsOf("job")); n != min(jobs, 16) {
				t.Errorf("the hanging target has %d calls of %d jobs, with a concurrency of 16", n, jobs)
			}
		})
	}
}

func TestPushNeedsNoClient(t *testing.T) {
	withPush(t, 1, func(t *testing.T, w *pushWorld) {
		id := w.shard(0)
		w.push(nil)
		w.AwaitHibernation(id)
		w.put(0, jobRecord("", "delayed", time.Minute))
		w.called("delayed", 1)

		w.set(&varvev1.QueueSettings{Paused: new(true)})
		w.add(0, "resumed")
		w.AwaitHibernation(id)
		w.wantCalls("resumed", 0)
		w.set(&varvev1.QueueSettings{Paused: new(false)})
		w.called("resumed", 1)

		w.Append(w.Grow(jobsStream, 2)[1], "grown")
		w.called("grown", 1)

		w.answer(func(http.ResponseWriter, pushCall) { time.Sleep(20 * time.Second) })
		w.add(0, "moved")
		w.called("moved", 1)
		w.moveLeader()
		w.awaitEmpty()
		w.wantCalls("moved", 1)

		w.answer(func(_ http.ResponseWriter, c pushCall) { <-c.Context().Done() })
		w.add(0, "running")
		w.called("running", 1)
		w.Leader(id).Kill()
		w.called("running", 2)
		w.Kill()
		w.answer(nil)
		w.Start()
		if c := w.called("running", 3); c.attempt() != "1" {
			t.Errorf("the attempt after a failover and a restart is %s, want 1", c.attempt())
		}
		w.AwaitHibernation(id)
	}, "--hibernate-after=10s")
}

func TestPushOfOneBrokerSurvivesRestarts(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{allowReceiver}}, func(t *testing.T, c *nodetest.Cluster) {
		w, id, n := &pushWorld{queueWorld: &queueWorld{Cluster: c, ctx: t.Context()}}, c.Create(jobsStream, 1)[0], c.Any()
		w.Serve(receiverAddress, w)
		w.push(&varvev1.QueueSettings{MaxAttempts: 1})
		w.answer(func(_ http.ResponseWriter, c pushCall) {
			if time.Sleep(2 * time.Second); c.body == "long" {
				<-c.Context().Done()
			}
		})
		c.Archive(id, "short", "long")
		w.called("long", 1)
		w.ok(n.Stop())
		n.Flags = nil
		n.Start()
		w.awaitProblem("all calls fail", true)
		if d := w.describePush(); !strings.Contains(d.GetLastError(), "--push-allow") {
			t.Errorf("the push is {%v}, want the refusal of its URL", d)
		}
		w.wantCalls("long", 1)
		c.Archive(id, "waiting")
		n.Kill()
		n.Flags = []string{allowReceiver}
		n.Start()
		w.called("long", 2)
		w.called("waiting", 1)
		w.wantCalls("short", 1)
	})
}

// Syncs take so long that an append is not committed yet when its shard is found to be idle.
func TestPushRacesWithHibernation(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{allowReceiver, "--hibernate-after=1s"}}, func(t *testing.T, c *nodetest.Cluster) {
		w, id := &pushWorld{queueWorld: &queueWorld{Cluster: c, ctx: t.Context(), client: c.SDK(sdk.Options{})}}, c.Create(jobsStream, 1)[0]
		w.Serve(receiverAddress, w)
		w.push(nil)
		for i := range 8 {
			w.AwaitHibernation(id)
			w.Commit(id, "other", uint64(i))
			w.Archive(c.Create(fmt.Sprint("n/packed", i), 1)[0], "x") // After a recent pack, a shard closes before it archives.
			w.Delay(0, time.Duration(i)*500*time.Millisecond)
			w.put(0, jobRecord("", "racing", 20*time.Second))
			w.Delay(0, 0)
			w.called("racing", i+1)
		}
	})
}

func TestPushIsPausedAfterARestoreOrAnUndelete(t *testing.T) {
	for name, bringBack := range map[string]func(*testing.T, *pushWorld){
		"restore": func(_ *testing.T, w *pushWorld) {
			w.Snapshot()
			w.add(0, "lost")
			w.called("lost", 1)
			w.Kill()
			w.Cluster, _ = w.Restored(w.Bucket, restore.Options{})
			w.Serve(receiverAddress, w)
		},
		"undelete": func(t *testing.T, w *pushWorld) {
			snapshot := brokertest.TakeSnapshot(t, w.Any().Broker, w.Any().Catalog)
			w.add(0, "lost")
			w.called("lost", 1)
			w.Cluster.Delete(w.shard(0))
			_, err := brokertest.Undelete(t, w.Any().Broker, snapshot, jobsStream, jobsStream, false)
			w.ok(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPush(t, 2, func(t *testing.T, w *pushWorld) {
				secret := w.push(nil)
				w.put(1, jobRecord("", "kept", time.Minute))
				bringBack(t, w)
				w.Queue = w.SDK(sdk.Options{}).Queue(jobsStream, "workers")
				w.awaitProblem("has paused the push", true)
				w.push(nil)
				w.add(0, "lost")
				w.Advance(time.Minute)
				w.wantCalls("kept", 0)
				w.wantCalls("lost", 1)
				if !w.describePush().GetPausedByRestore() || !w.describe().GetSettings().GetPaused() {
					t.Error("the descriptions do not show the pause")
				}
				w.set(&varvev1.QueueSettings{Paused: new(false)})
				if !w.called("kept", 1).signedBy(secret) || w.called("lost", 2).id() == w.called("lost", 1).id() {
					t.Error("the secret has changed, or a new record has the id of a lost one")
				}
				w.awaitProblem("has paused the push", false)
			})
		})
	}
}

func TestPushChangesConverge(t *testing.T) {
	withPush(t, 4, func(t *testing.T, w *pushWorld) {
		w.configure(sdk.QueueSettings{})
		w.Delay(time.Millisecond, 20*time.Millisecond)
		wantSecret := func(secret string) {
			for shard := range 4 {
				if w.add(uint32(shard), secret); !w.called(secret, shard+1).signedBy(secret) {
					t.Errorf("shard %d has another secret", shard)
				}
			}
		}
		var racing sync.WaitGroup
		secrets := make([]string, 3)
		for i := range secrets {
			racing.Go(func() { secrets[i] = w.push(nil) })
		}
		racing.Wait()
		wantSecret(strings.Join(secrets, "")) // Only one request has set it.

		rotate := &varvev1.RotatePushSecretRequest{Stream: jobsStream, Group: "workers", Secret: "whsec_" + strings.Repeat("A", 32)}
		client := w.pushes()
		racing.Go(func() {
			if _, err := client.RotatePushSecret(w.ctx, rotate); err == nil {
				t.Error("the rotation ended before the fault")
			}
		})
		for w.describePush().GetOverlapEndTime() == nil {
			time.Sleep(time.Millisecond)
		}
		w.Kill()
		racing.Wait()
		w.Start()
		w.Eventually("the rotation succeeds", func() bool {
			_, err := w.pushes().RotatePushSecret(w.ctx, rotate)
			return err == nil
		})
		wantSecret(rotate.GetSecret())
	})
}

func TestPushKeepsOrderAndLimits(t *testing.T) {
	withPush(t, 1, func(t *testing.T, w *pushWorld) {
		w.answer(func(out http.ResponseWriter, c pushCall) {
			if c.body == "first" && c.attempt() == "1" {
				out.WriteHeader(http.StatusInternalServerError)
			}
		})
		w.push(&varvev1.QueueSettings{Ordered: new(true), RateLimit: new(10.0)})
		w.put(0, jobRecord("k", "first", 0), jobRecord("k", "second", 0))
		w.called("second", 1)
		w.wantCalls("first", 2)
		w.limit(&sdk.Quota{BytesOutPerSecond: new(uint64(100 << 10))})
		for body, jobs := range map[string]int{"small": 100, strings.Repeat("x", 100<<10): 12} {
			w.add(0, slices.Repeat([]string{body}, jobs)...)
			if time.Sleep(5 * time.Second); len(w.callsOf(body)) == jobs {
				t.Errorf("%d jobs of %d bytes were pushed faster than the rate limit or the quota allows", jobs, len(body))
			}
			w.called(body, jobs)
		}
	})
}

func TestPushRenewsTheTTLUntilItsJobsAreDone(t *testing.T) {
	withPush(t, 1, func(_ *testing.T, w *pushWorld) {
		w.Cluster.Delete(w.shard(0))
		id := w.CreateWith(&varvev1.CreateStreamRequest{Stream: jobsStream, Ttl: durationpb.New(8 * time.Second)})[0]
		w.answer(func(out http.ResponseWriter, _ pushCall) {
			out.Header().Set("Retry-After", "40")
			out.WriteHeader(http.StatusTooManyRequests)
		})
		w.push(nil)
		w.Append(id, "late")
		w.called("late", 1)
		w.answer(nil)
		w.called("late", 2)
		w.ok(errorOf(w.Configure(w.ctx, sdk.QueueSettings{ExpireJobs: true}))) // The push would keep the stream.
		w.Within(2*time.Minute, "the stream expires", func() bool { return len(w.internalStreams()) == 0 })
	})
}

// No leader lasts for the interval between two renewals, which is a twentieth of the TTL.
func TestPushRenewsTheTTLAcrossChangesOfLeader(t *testing.T) {
	withPush(t, 1, func(t *testing.T, w *pushWorld) {
		w.Cluster.Delete(w.shard(0))
		w.CreateWith(&varvev1.CreateStreamRequest{Stream: jobsStream, Ttl: durationpb.New(200 * time.Second)})
		w.answer(func(out http.ResponseWriter, _ pushCall) {
			out.Header().Set("Retry-After", "300")
			out.WriteHeader(http.StatusTooManyRequests)
		})
		w.push(nil)
		w.Append(w.shard(0), "late")
		w.called("late", 1)
		for i := range 75 {
			w.Lead(w.Nodes[i%len(w.Nodes)], w.shard(0))
			w.Advance(4 * time.Second)
			if len(w.internalStreams()) == 0 {
				t.Fatal("the stream has expired with an unfinished job")
			}
		}
		w.called("late", 2)
	})
}
