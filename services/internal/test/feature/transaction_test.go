package feature_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/feature/transaction"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

var errRefused = errors.New("refused by the application")

type world struct {
	*nodetest.Cluster
	client *sdk.Client
}

func in(c *nodetest.Cluster) world { return world{c, c.SDK(sdk.Options{})} }

func run(t *testing.T, o nodetest.Options, test func(*testing.T, world)) {
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) { test(t, in(c)) })
}

// begin appends a value with the key "k" to each stream, and leaves the transaction open until end is called.
func (w world) begin(o sdk.TransactOptions, value string, streams ...string) (end func(error) error) {
	w.T.Helper()
	decision, result := make(chan error, 1), make(chan error, 2)
	go func() {
		result <- w.client.Transact(w.T.Context(), func(tx *sdk.Tx) (err error) {
			for _, stream := range streams {
				err = tx.Append(w.Context(), stream, sdk.Record{Key: []byte("k"), Value: []byte(value)})
			}
			result <- err
			return <-decision
		}, o)
	}()
	var once sync.Once
	end = func(err error) error {
		once.Do(func() {
			decision <- err
			err = <-result
		})
		return err
	}
	w.T.Cleanup(func() { _ = end(errRefused) })
	w.Must(<-result)
	return end
}

var patient = sdk.TransactOptions{Timeout: 15 * time.Minute}

func (w world) commit(value string, streams ...string) {
	w.Must(w.begin(patient, value, streams...)(nil))
}

func (w world) abort(value string, streams ...string) {
	w.wantError(w.begin(patient, value, streams...)(errRefused), errRefused)
}

func (w world) wantError(err, want error) {
	w.T.Helper()
	if !errors.Is(err, want) {
		w.T.Fatalf("got the error %v, want %v", err, want)
	}
}

func (w world) values(stream string) (all []string) {
	w.T.Helper()
	for r, err := range w.client.Read(w.Context(), stream, sdk.FromStart()) {
		if err != nil {
			w.T.Errorf("reading %s: %v", stream, err)
		}
		all = append(all, string(r.Value))
	}
	return all
}

// want reads a stream with the SDK, and from every broker over HTTP and in pages without gaps.
func (w world) want(stream string, want ...string) {
	w.T.Helper()
	if got := w.values(stream); !slices.Equal(got, want) {
		w.T.Fatalf("%s has %q, want %q", stream, got, want)
	}
	for _, n := range w.Running() {
		var body, paged string
		for offset, done := "-1", false; !done; {
			r, part, err := n.Client.Do(w.Context(), http.MethodGet, "/v1/stream/"+stream+"?offset="+offset, nil, nil)
			w.Must(err)
			body, offset, done = body+string(part), r.Header.Get("Stream-Next-Offset"), r.Header.Get("Stream-Up-To-Date") != "" || r.StatusCode != http.StatusOK
		}
		for r, more := (&v1.ReadRequest{Stream: stream, Start: &v1.ReadRequest_FromStart{FromStart: true}}), true; more; {
			page, err := n.Client.Streams.Read(w.Context(), r)
			w.Must(err)
			for i, record := range page.GetRecords() {
				if paged += string(record.GetValue()); record.GetOffset() != page.GetOffset()+uint64(i) {
					w.T.Fatalf("a page has a gap: %v", page)
				}
			}
			r.Start, more = &v1.ReadRequest_Offset{Offset: page.GetNextOffset()}, len(page.GetRecords()) > 0
		}
		if all := strings.Join(want, ""); body != all || paged != all {
			w.T.Fatalf("%s has %q over HTTP and %q in pages, want %q", stream, body, paged, all)
		}
	}
}

// log returns the coordinator's shard.
func (w world) log() meta.ShardID {
	row, err := w.Any().Catalog.Stream(w.Context(), meta.InternalStream(transaction.LogName))
	w.Must(err)
	return row.Shard(transaction.PartitionOf("n"))
}

// Rows: X9, X10, X11, X12, X16
func TestReadersSeeOnlyCommittedRecords(t *testing.T) {
	for _, shared := range []string{"0", "1MiB"} {
		run(t, nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=1m", "--shared-below=" + shared}}, func(t *testing.T, w world) {
			a, b := w.Create("n/a", 1)[0], w.Create("n/b", 1)[0]
			w.abort("x", "n/a", "n/b")
			w.commit("1", "n/a", "n/b")
			first, second := w.begin(patient, "y", "n/a"), w.begin(patient, "2", "n/a", "n/b")
			w.want("n/a", "1")
			w.Must(second(nil))
			w.Archive(a, "3")
			read := make(chan []string, 1)
			go func() { read <- w.values("n/a") }()
			w.Advance(30 * time.Second)
			if len(read) > 0 {
				t.Fatalf("a read has ended with %q, want it to wait for the records behind the open transaction", <-read)
			}
			w.wantError(first(errRefused), errRefused)
			if got := <-read; !slices.Equal(got, []string{"1", "2", "3"}) {
				t.Errorf("the read has %q, want 1, 2 and 3", got)
			}
			last := w.begin(patient, "z", "n/a")
			w.AwaitHibernation(b)
			if w.Advance(3 * time.Minute); w.Hibernates(a) || w.Hibernates(w.log()) {
				t.Error("the shard or the coordinator hibernates with a transaction open")
			}
			w.want("n/a", "1", "2", "3")
			w.wantError(last(errRefused), errRefused)
			w.AwaitHibernation(a, w.log())
			w.want("n/a", "1", "2", "3")
			w.want("n/b", "1", "2")
			if r, err := w.Any().Client.Streams.LocateSegments(w.Context(), &v1.LocateSegmentsRequest{Stream: "n/a"}); err != nil || len(r.GetSpans()) > 0 {
				t.Errorf("LocateSegments = %v, %v, want no block with an aborted record", r, err)
			}
			w.commit("4", "n/b")
			w.want("n/b", "1", "2", "4")
		})
	}
}

// Rows: X2, X4
func TestATimeoutAnOperatorOrANewProducerAborts(t *testing.T) {
	run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, w world) {
		id, named := w.Create("n/a", 1)[0], sdk.TransactOptions{ID: "id", Timeout: 20 * time.Second}
		end := w.begin(named, "x", "n/a")
		w.Append(id, "1")
		coordinator := w.Leader(w.log())
		coordinator.Kill()
		w.want("n/a", "1")
		w.wantError(end(nil), sdk.ErrTransactionAborted)
		coordinator.Start()

		end = w.begin(named, "y", "n/a")
		w.Commit(id, "g", 2)
		w.Advance(5 * time.Second)
		for _, n := range w.Nodes {
			list, err := n.SDK().Transactions(w.Context(), "")
			w.Must(err)
			d, err := n.SDK().DescribeTransaction(w.Context(), "n/id")
			w.Must(err)
			if held := d.GetShards()[0].GetHeldBack(); len(list) != 1 || held.GetFirstOffset() != 2 || !slices.Equal(held.GetGroups(), []string{"g"}) {
				t.Errorf("list = %v, description = %v, want one transaction that holds back g from offset 2", list, d)
			}
		}
		if open, held := w.Leader(w.log()).Scrape()["varve_transactions_open"], w.Leader(id).Scrape()["varve_transaction_held_records"]; open != 1 || held != 1 {
			t.Errorf("the metrics show %v transactions and %v records, want 1 and 1", open, held)
		}
		if aborted, err := w.client.AbortTransaction(w.Context(), "n/id"); !aborted || err != nil {
			t.Errorf("abort = %v, %v, want true", aborted, err)
		}
		w.wantError(end(nil), sdk.ErrTransactionAborted)

		end = w.begin(named, "z", "n/a")
		w.Must(in(w.Cluster).begin(named, "2", "n/a")(nil))
		w.wantError(end(nil), sdk.ErrProducerFenced)
		w.wantError(w.client.Transact(w.Context(), func(tx *sdk.Tx) error { return tx.Append(w.Context(), "n/a", sdk.Record{}) }, named), sdk.ErrProducerFenced)
		w.want("n/a", "1", "2")
	})
}

// Rows: X7
func TestACommitOutlastsChangesOfItsShards(t *testing.T) {
	run(t, nodetest.Options{Brokers: 3}, func(_ *testing.T, w world) {
		moved, deleted := w.Create("n/moved", 1)[0], w.Create("n/deleted", 1)[0]
		w.Create("n/closed", 1)
		end := w.begin(patient, "1", "n/moved", "n/deleted", "n/closed")
		w.Delete(deleted)
		w.Create("n/deleted", 1)
		_, err := w.client.Fence(w.Context(), sdk.Shard{Stream: "n/moved"}, "other", true)
		w.Must(err)
		_, err = w.Any().Client.Closing.CloseStream(w.Context(), &v1.CloseStreamRequest{Stream: "n/closed"})
		w.Must(err)
		w.Leader(moved).Kill()
		w.Must(end(nil))
		w.Advance(10 * time.Second)
		w.want("n/moved", "1")
		w.want("n/closed", "1")
		w.want("n/deleted")
	})
}

func TestAFailedAppendAbortsEvenIfItIsIgnored(t *testing.T) {
	run(t, nodetest.Options{}, func(_ *testing.T, w world) {
		w.Create("n/a", 1)
		w.Create("other/a", 1)
		for stream, size := range map[string]int{"other/a": 1, "n/a": 2 << 20} {
			w.wantError(w.client.Transact(w.Context(), func(tx *sdk.Tx) error {
				w.Must(tx.Append(w.Context(), "n/a", sdk.Record{Value: []byte("x")}))
				_ = tx.Append(w.Context(), stream, sdk.Record{Value: make([]byte, size)})
				return nil
			}), sdk.ErrInvalid)
		}
		w.commit("1", "n/a")
		w.want("n/a", "1")
	})
}

// Rows: X8
func TestTakingOverAnIDNeedsItsRights(t *testing.T) {
	run(t, nodetest.Options{Brokers: 3, Tokens: true}, func(t *testing.T, w world) {
		w.Create("n/a", 1)
		w.Create("n/b", 1)
		as := func(scope string) world {
			r, err := w.Any().Client.Tokens.CreateToken(w.Context(), &v1.CreateTokenRequest{Scopes: []string{scope}})
			w.Must(err)
			return world{w.Cluster, w.SDK(sdk.Options{Token: r.GetSecret()})}
		}
		end, other := as("append:n/a").begin(sdk.TransactOptions{ID: "id"}, "1", "n/a"), as("append:n/b")
		for id, stream := range map[string]string{"id": "n/b", "own": "n/a"} {
			write := func(tx *sdk.Tx) error { return tx.Append(w.Context(), stream, sdk.Record{}) }
			w.wantError(other.client.Transact(w.Context(), write, sdk.TransactOptions{ID: id}), sdk.ErrDenied)
		}
		if list, err := other.client.Transactions(w.Context(), ""); len(list) > 0 || err != nil {
			t.Errorf("another stream's token lists %v, %v, want nothing", list, err)
		}
		w.Must(end(nil))
		w.want("n/a", "1")

		named := sdk.TransactOptions{ID: "id"}
		end = w.begin(named, "2", "n/b") // The id stays guarded until this transaction has all of its streams.
		w.wantError(other.client.InitTransactions(w.Context(), "n", named), sdk.ErrDenied)
		_, err := w.client.DeleteTransactionalID(w.Context(), "n/id")
		w.Must(err)
		w.wantError(end(nil), sdk.ErrTransactionAborted)
		w.Must(other.client.InitTransactions(w.Context(), "n", named))
		w.Must(w.begin(named, "3", "n/b")(nil))
		w.want("n/b", "3")
	})
}

func TestStartsAndPagesAllowForAbortedRecords(t *testing.T) {
	run(t, nodetest.Options{}, func(t *testing.T, w world) {
		w.Create("n/a", 1)
		for range 3 {
			w.commit("1", "n/a")
			w.abort("x", "n/a", "n/a")
		}
		w.Advance(time.Second)
		now := time.Now()
		w.begin(patient, "y", "n/a")
		for want, from := range map[uint64]sdk.ReadOption{0: sdk.FromLast(4), 3: sdk.FromLast(2), 6: sdk.FromLast(1), 9: sdk.FromTime(now)} {
			if at, err := w.client.Seek(w.Context(), sdk.Shard{Stream: "n/a"}, from); at.Offset != want || err != nil {
				t.Errorf("Seek = %v, %v, want offset %d", at, err, want)
			}
		}
		page, err := w.Any().Client.Streams.Read(w.Context(), &v1.ReadRequest{Stream: "n/a", Start: &v1.ReadRequest_Offset{Offset: 1}, AllowGaps: true})
		if w.Must(err); page.GetOffset() != 1 || !page.GetGaps() || len(page.GetRecords()) != 2 || page.GetUnstableAtTail() != 1 {
			t.Errorf("page = %v, want two records after a gap from offset 1, and one unstable offset", page)
		}
	})
}

// Rows: X9
func TestALongPollWaitsForTheOutcome(t *testing.T) {
	run(t, nodetest.Options{}, func(t *testing.T, w world) {
		id := w.Create("n/a", 1)[0]
		poll := func(want string, upToDate bool) {
			t.Helper()
			r, body, err := w.Any().Client.Do(w.Context(), http.MethodGet, "/v1/stream/n/a?offset=-1&live=long-poll", nil, nil)
			if w.Must(err); r.StatusCode != http.StatusOK || string(body) != want || (r.Header.Get("Stream-Up-To-Date") != "") != upToDate {
				t.Fatalf("the poll returns %d, %v and %q, want %q (up to date: %v)", r.StatusCode, r.Header, body, want, upToDate)
			}
		}
		end := w.begin(patient, "x", "n/a")
		w.Append(id, "1")
		poll("", false)
		time.AfterFunc(time.Second, func() { _ = end(errRefused) })
		poll("1", true)
	})
}

func TestTransactionsOfAGroupDoNotOverlapInAShard(t *testing.T) {
	run(t, nodetest.Options{}, func(t *testing.T, w world) {
		id := w.Create("n/a", 1)[0]
		w.Append(id, "1", "2")
		g := w.client.Group("n/a", "g", sdk.GroupOptions{ManualCommit: true})
		var held []sdk.GroupRecord
		for r, err := range g.Records(w.Context()) {
			w.Must(err)
			if held = append(held, r); len(held) == 2 {
				w.wantError(g.Transact(w.Context(), held[:1], func(*sdk.Tx) error {
					w.wantError(g.Transact(w.Context(), held[1:], func(*sdk.Tx) error { return nil }), sdk.ErrNotAssigned)
					return errRefused
				}), errRefused)
			} else if len(held) == 3 {
				break
			}
		}
		if len(held) != 3 || held[2].Offset != 0 {
			t.Errorf("the member got %v, want offset 0 again", held)
		}
	})
}

// Rows: X9
func TestAQueueDeliversOnlyCommittedRecords(t *testing.T) {
	run(t, nodetest.Options{}, func(t *testing.T, w world) {
		w.Create("n/a", 1)
		receive := func(want int) {
			r, err := w.Any().Client.Queues.Receive(w.Context(), &v1.ReceiveRequest{Stream: "n/a", Group: "q", MaxRecords: 9, Wait: durationpb.New(time.Second)})
			if got := r.GetDeliveries(); err != nil || len(got) != want || want > 0 && string(got[0].GetRecord().GetValue()) != "1" {
				t.Fatalf("deliveries = %v, %v, want %d", got, err, want)
			}
		}
		w.abort("x", "n/a")
		end := w.begin(patient, "1", "n/a")
		receive(0)
		w.Must(end(nil))
		receive(1)
		w.Advance(time.Second)
		q, err := w.Any().Client.Queues.DescribeQueue(w.Context(), &v1.DescribeQueueRequest{Stream: "n/a", Group: "q"})
		if w.Must(err); q.GetShards()[0].GetBacklog() != 1 || w.Any().Scrape()["varve_queue_removed_records_total"] != 0 {
			t.Errorf("queue = %v, want one job and no removed one", q)
		}
	})
}

// Rows: X10, X12
func TestATableAndItsCompactionIgnoreAbortedValues(t *testing.T) {
	run(t, nodetest.Options{Flags: []string{"--segment-age=1s"}}, func(t *testing.T, w world) {
		w.CreateWith(&v1.CreateStreamRequest{Stream: "n/t", Settings: &v1.StreamSettings{Compact: new(true), CompactionLag: durationpb.New(time.Second)}})
		get := func(want string) {
			t.Helper()
			if r, err := w.Any().Client.Tables.GetKey(w.Context(), &v1.GetKeyRequest{Table: "n/t", Key: []byte("k")}); string(r.GetEntry().GetValue()) != want {
				t.Fatalf("k = %v, %v, want %q", r, err, want)
			}
		}
		w.commit("1", "n/t")
		w.commit("2", "n/t")
		w.abort("x", "n/t")
		w.Advance(time.Minute)
		end := w.begin(patient, "y", "n/t")
		w.Advance(time.Minute)
		get("2")
		w.want("n/t", "2")
		_, err := w.Any().Client.Tables.PutKey(w.Context(), &v1.PutKeyRequest{Table: "n/t", Key: []byte("k"), Value: []byte("z")})
		nodetest.Refused(t, err, v1.Reason_REASON_UNAVAILABLE)
		w.commit("3", "n/t")
		w.abort("z", "n/t")
		w.Advance(time.Minute)
		time.AfterFunc(time.Second, func() { _ = end(errRefused) })
		get("3")
		w.Advance(time.Minute)
		w.want("n/t", "3")
	})
}

// copyAll copies a stream in transactions until ctx ends. Every third one fails.
func (w world) copyAll(ctx context.Context, from, to string, o sdk.TransactOptions) {
	g, n := w.client.Group(from, "copy-"+to[2:], sdk.GroupOptions{ManualCommit: true}), 0
	for r, err := range g.Records(ctx) {
		if err != nil {
			continue
		}
		_ = g.Transact(ctx, []sdk.GroupRecord{r}, func(tx *sdk.Tx) error {
			if n++; tx.Append(ctx, to, sdk.Record{Key: r.Value, Value: r.Value}) != nil || n%3 == 0 {
				return errRefused
			}
			return nil
		}, o)
	}
}

// Rows: X5, X6
func TestAGroupCopiesEachRecordOnce(t *testing.T) {
	run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, w world) {
		source := w.Create("n/in", 2)
		w.Create("n/out", 2)
		ctx, stop := context.WithCancel(t.Context())
		var members sync.WaitGroup
		defer members.Wait()
		defer stop()
		for i := range 20 {
			w.Append(source[i%2], fmt.Sprint(i))
			if i%8 == 0 {
				members.Go(func() { w.copyAll(ctx, "n/in", "n/out", sdk.TransactOptions{}) })
			}
		}
		w.Eventually("a record is copied", func() bool { return len(w.values("n/out")) > 0 })
		w.Leader(w.log()).Kill()
		w.awaitCopy("n/in", "n/out")
	})
}

// awaitCopy waits until a stream has as many values as its source, and compares them.
func (w world) awaitCopy(from, to string) {
	w.T.Helper()
	first := w.values(from)
	w.Eventually("everything is copied", func() bool { return len(w.values(to)) >= len(first) })
	w.Advance(time.Minute)
	got, want := w.values(to), w.values(from) // A restored coordinator may have finished a commit meanwhile.
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(got, want) {
		w.T.Fatalf("%s has %q, want %q", to, got, want)
	}
}
