package feature_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// reading starts a read, whose values arrive when it has ended.
func (w world) reading(stream string, options ...sdk.ReadOption) <-chan []string {
	result := make(chan []string, 1)
	go func() {
		var values []string
		for r, err := range w.client.Read(w.T.Context(), stream, options...) {
			if err != nil {
				values = append(values, err.Error())
				break
			}
			values = append(values, string(r.Value))
		}
		result <- values
	}()
	return result
}

func (w world) wantRead(result <-chan []string, want ...string) {
	w.T.Helper()
	w.Eventually("the read ends", func() bool { return len(result) > 0 })
	if got := <-result; !slices.Equal(got, want) {
		w.T.Errorf("the read has %q, want %q", got, want)
	}
}

// Rows: X9
func TestOpenTransactionsDoNotSeeEachOther(t *testing.T) {
	run(t, nodetest.Options{Brokers: 3}, func(_ *testing.T, w world) {
		w.Create("n/a", 1)
		w.Create("n/b", 1)
		first, second := w.begin(patient, "1", "n/a"), w.begin(patient, "2", "n/b")
		w.want("n/a")
		w.want("n/b")
		w.Must(first(nil))
		w.want("n/a", "1")
		w.want("n/b")
		w.Must(second(nil))
		w.want("n/b", "2")
	})
}

// A conditional append at the tail is safe only if its caller has seen all records below it. Rows: X10
func TestAReadUpToTheTailWaitsForOpenRecords(t *testing.T) {
	run(t, nodetest.Options{}, func(_ *testing.T, w world) {
		w.Create("n/a", 1)
		for _, decision := range []error{nil, errRefused} {
			end := w.begin(patient, "1", "n/a")
			tail, err := w.client.CheckTail(w.Context(), sdk.Shard{Stream: "n/a"})
			w.Must(err)
			read := w.reading("n/a", sdk.FromStart(), sdk.UntilOffset(tail.Next))
			w.Advance(time.Minute)
			w.wantError(end(decision), decision)
			w.wantRead(read, "1")
		}
	})
}

// Such a read begins in the archive, where the tail is not known. Rows: X10
func TestAReadUpToTheTailWaitsAfterAFailover(t *testing.T) {
	for from, closed := range []bool{false, true} {
		run(t, nodetest.Options{Brokers: 3}, func(_ *testing.T, w world) {
			id := w.Create("n/a", 1)[0]
			w.Archive(id, "1")
			end := w.begin(patient, "2", "n/a")
			if closed { // The archive then knows the tail, but does not say that a transaction is open.
				_, err := w.client.CloseStream(w.Context(), "n/a")
				w.Must(err)
				w.Must(w.Leader(id).Broker.Archive(w.Context(), id))
			}
			w.Leader(id).Kill()
			var reads []<-chan []string
			for _, n := range w.Running() {
				reads = append(reads, world{w.Cluster, n.SDK()}.reading("n/a", sdk.FromOffset(uint64(from)), sdk.UntilOffset(2)))
			}
			w.Advance(time.Minute)
			w.Must(end(nil))
			for _, read := range reads {
				w.wantRead(read, []string{"1", "2"}[from:]...)
			}
		})
	}
}

func TestAReadThatOpensLateCountsOnlyCommittedRecords(t *testing.T) {
	run(t, nodetest.Options{}, func(_ *testing.T, w world) {
		w.Append(w.Create("n/a", 1)[0], "1", "2", "3")
		w.abort("x", "n/a")
		w.client = w.SDK(sdk.Options{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			slow, cancel := context.WithTimeout(ctx, 600*time.Millisecond)
			defer cancel()
			<-slow.Done()
			return w.Dial(ctx, network, address)
		}})
		w.wantRead(w.reading("n/a", sdk.FromLast(2)), "2", "3")
	})
}

// behindProxy returns a world whose client reaches a broker through a proxy that forwards in HTTP/1.1.
func (w world) behindProxy() world {
	const address = "127.0.3.1:80"
	listener, err := w.Listen(address)
	w.Must(err)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: w.Any().Address})
	proxy.Transport = &http.Transport{DialContext: w.Dial, DisableKeepAlives: true}
	server := &http.Server{Handler: proxy, Protocols: new(http.Protocols)}
	server.Protocols.SetUnencryptedHTTP2(true)
	go func() { _ = server.Serve(listener) }()
	w.T.Cleanup(func() { _ = server.Close() })
	return world{w.Cluster, w.SDK(sdk.Options{DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return w.Dial(ctx, network, address)
	}})}
}

// Rows: X10
func TestAReadOutlastsItsWaitForRecordsBehindATransaction(t *testing.T) {
	run(t, nodetest.Options{}, func(_ *testing.T, w world) {
		id, proxied := w.Create("n/a", 1)[0], w.behindProxy()
		options := []sdk.ReadOption{sdk.FromStart(), sdk.Wait(time.Second)}
		end := w.begin(patient, "x", "n/a")
		w.wantRead(proxied.reading("n/a", options...))
		w.Append(id, "behind")
		direct, polled := w.reading("n/a", options...), proxied.reading("n/a", options...)
		w.Advance(time.Minute)
		w.wantError(end(errRefused), errRefused)
		w.wantRead(direct, "behind")
		w.wantRead(polled, "behind")
	})
}

// Rows: X9
func TestAReaderAtTheTailGetsAnOpenTransactionWhole(t *testing.T) {
	run(t, nodetest.Options{}, func(t *testing.T, w world) {
		w.Append(w.Create("n/a", 1)[0], "earlier")
		var read <-chan []string
		var now string
		w.Must(w.client.Transact(t.Context(), func(tx *sdk.Tx) error {
			w.Must(tx.Append(w.Context(), "n/a", sdk.Record{Value: []byte("1")}))
			read = w.reading("n/a", sdk.FromTail(), sdk.Follow(), sdk.Limit(2))
			w.Settle()
			fetched, err := w.Any().Client.Whole.Fetch(w.Context(), &v1.FetchRequest{Stream: "n/a", Start: &v1.FetchRequest_BeforeTail{}})
			if w.Must(err); !strings.HasSuffix(fetched.GetCursor(), ".1") {
				t.Errorf("a fetch from the end has the cursor %q, want offset 1", fetched.GetCursor())
			}
			r, _, err := w.Any().Client.Do(w.Context(), http.MethodGet, "/v1/stream/n/a?offset=now", nil, nil)
			w.Must(err)
			now = r.Header.Get("Stream-Next-Offset")
			progress, err := w.Any().Client.Consumers.GetProgress(w.Context(), &v1.GetProgressRequest{Group: "n/g", Stream: "n/a"})
			if w.Must(err); progress.GetShards()[0].GetUnstableAtTail() != 1 {
				t.Errorf("progress = %v, want one unstable offset", progress)
			}
			return tx.Append(w.Context(), "n/a", sdk.Record{Value: []byte("2")})
		}, patient))
		w.wantRead(read, "1", "2")
		if _, body, err := w.Any().Client.Do(w.Context(), http.MethodGet, "/v1/stream/n/a?offset="+now, nil, nil); string(body) != "12" {
			t.Errorf("HTTP continues with %q, %v, want 1 and 2", body, err)
		}
	})
}

// A call is canceled soon after another shard has records, so it must not need to cross the whole run. Rows: X9
func TestAFetchCrossesALongAbortedRunInSteps(t *testing.T) {
	flags := []string{"--shared-below=0", "--segment-size=1MiB", "--hibernate-after=1m"}
	run(t, nodetest.Options{Flags: flags}, func(t *testing.T, w world) {
		id := w.Create("n/a", 1)[0]
		w.wantError(w.client.Transact(t.Context(), func(tx *sdk.Tx) error {
			for range 12 {
				w.Must(tx.Append(w.Context(), "n/a", sdk.Record{Value: make([]byte, 1<<20)}))
				w.Must(w.Any().Broker.Archive(w.Context(), id))
			}
			return errRefused
		}, patient), errRefused)
		w.Append(id, "behind")
		w.AwaitHibernation(id)
		w.Any().Faults.Inject(fault.Fault{Op: fault.Get, Times: -1, Delay: 200 * time.Millisecond})
		request := &v1.FetchRequest{Stream: "n/a"}
		var pages []*v1.ReadResponse
		for calls, caughtUp := 0, false; !caughtUp && calls < 100; calls++ {
			r, err := w.Any().Client.Whole.Fetch(w.Context(), request)
			w.Must(err)
			if calls == 0 && len(r.GetPages()) > 0 {
				t.Error("the first call has crossed the whole run, want it to return in between")
			}
			pages, caughtUp = append(pages, r.GetPages()...), r.GetCaughtUp()
			request.Start = &v1.FetchRequest_Cursor{Cursor: r.GetCursor()}
		}
		if len(pages) != 1 || pages[0].GetRecords()[0].GetOffset() != 12 {
			t.Errorf("the pages are %v, want the record at offset 12", pages)
		}
	})
}

func TestAbortedRecordsAtTheEndAreNoLag(t *testing.T) {
	run(t, nodetest.Options{}, func(t *testing.T, w world) {
		id := w.Create("n/a", 1)[0]
		w.commit("1", "n/a")
		w.Commit(id, "g", 1)
		_, err := w.Any().Client.Queues.Receive(w.Context(), &v1.ReceiveRequest{Stream: "n/a", Group: "q", MaxRecords: 1})
		w.Must(err)
		w.abort("x", "n/a")
		positions, err := w.client.Positions(w.Context(), sdk.Shard{Stream: "n/a"}, "g")
		if w.Must(err); positions[0].Behind() != 0 {
			t.Errorf("the group is at %+v, want no lag", positions)
		}
		q, err := w.Any().Client.Queues.DescribeQueue(w.Context(), &v1.DescribeQueueRequest{Stream: "n/a", Group: "q"})
		if w.Must(err); q.GetShards()[0].GetBacklog() != 1 {
			t.Errorf("queue = %v, want only the leased job", q)
		}
	})
}

// The first page ends with the archive, and only aborted records follow it.
func TestAReadThatIsUpToDateSaysThatTheStreamIsClosed(t *testing.T) {
	run(t, nodetest.Options{}, func(t *testing.T, w world) {
		id := w.Create("n/a", 1)[0]
		w.Archive(id, "1")
		w.Advance(time.Minute)
		w.abort("x", "n/a")
		_, _, err := w.Any().Client.Do(w.Context(), http.MethodPost, "/v1/stream/n/a", http.Header{"Stream-Closed": {"true"}}, nil)
		w.Must(err)
		w.Any().Restart(0)
		r, body, err := w.Any().Client.Do(w.Context(), http.MethodGet, "/v1/stream/n/a?offset=-1", nil, nil)
		w.Must(err)
		if string(body) != "1" || r.Header.Get("Stream-Up-To-Date") != "true" || r.Header.Get("Stream-Closed") != "true" {
			t.Errorf("the read returns %q with %v, want the record 1 and the end of a closed stream", body, r.Header)
		}
	})
}
