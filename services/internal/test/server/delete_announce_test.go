package server_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// lateMajority is a cluster with one stream, whose leader and one follower learn of changes in the catalog late.
type lateMajority struct {
	*nodetest.Cluster
	old          meta.ShardID
	prompt, late *nodetest.Node
}

const reusedStream = "default/ada"

func runLateMajority(t *testing.T, test func(*testing.T, *lateMajority)) {
	runLateMajorityBy(t, time.Second, test)
}

func runLateMajorityBy(t *testing.T, delay time.Duration, test func(*testing.T, *lateMajority)) {
	options := nodetest.Options{Brokers: 3, Tune: nodetest.LateWatches("b", "", delay)}
	nodetest.Run(t, options.With(nodetest.LateWatches("c", "", delay)), func(t *testing.T, c *nodetest.Cluster) {
		f := &lateMajority{Cluster: c, old: c.Node("a").Create(reusedStream), prompt: c.Node("a"), late: c.Node("c")}
		c.Append(f.old, "old")
		c.Lead(f.late, f.old)
		c.Advance(10 * time.Second)
		f.want(f.late, http.MethodPost, "older", http.StatusNoContent)
		test(t, f)
	})
}

// wantEverywhere checks the content of the stream through every broker.
func (f *lateMajority) wantEverywhere(want string) {
	f.T.Helper()
	for _, n := range f.Nodes {
		if got := f.want(n, http.MethodGet, "", http.StatusOK); got != want {
			f.T.Errorf("the new stream holds %q through %s, want %q", got, n.ID, want)
		}
	}
}

// want sends a request, checks its status, and returns the body of the response.
func (f *lateMajority) want(via *nodetest.Node, method, body string, status int) string {
	f.T.Helper()
	header := http.Header{"Content-Type": {"text/plain"}}
	response, answer, err := via.Client.Do(f.Context(), method, "/v1/stream/"+reusedStream, header, []byte(body))
	f.Must(err)
	f.Must(response.Body.Close())
	if response.StatusCode != status {
		f.T.Fatalf("%s through %s = %d %q, want status %d", method, via.ID, response.StatusCode, answer, status)
	}
	return string(answer)
}

func TestNoBrokerServesAStreamAfterItsDeleteWasAnswered(t *testing.T) {
	for name, remove := range map[string]func(*lateMajority){
		"delete": func(f *lateMajority) { f.want(f.prompt, http.MethodDelete, "", http.StatusNoContent) },
		"purge": func(f *lateMajority) {
			_, err := f.prompt.Client.Catalog.DeleteStream(f.Context(), &varvev1.DeleteStreamRequest{Stream: reusedStream, Whole: true})
			f.Must(err)
		},
		"repeated delete": func(f *lateMajority) {
			f.prompt.Delete(f.old)
			f.want(f.prompt, http.MethodDelete, "", http.StatusNotFound)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runLateMajority(t, func(_ *testing.T, f *lateMajority) {
				remove(f)
				f.want(f.late, http.MethodGet, "", http.StatusNotFound)
			})
		})
	}
}

func TestAnAppendAfterACreationReachesTheNewStream(t *testing.T) {
	for name, create := range map[string]func(*lateMajority){
		"creation": func(f *lateMajority) { f.want(f.prompt, http.MethodPut, "", http.StatusCreated) },
		"creation that has lost a race": func(f *lateMajority) {
			f.prompt.CreateWith(reusedStream, catalog.StreamConfig{ContentType: "text/plain"})
			f.want(f.prompt, http.MethodPut, "", http.StatusOK)
		},
		"creation by a read": func(f *lateMajority) {
			_, err := f.prompt.Catalog.Namespaces().Update(f.Context(), meta.DefaultNamespace, catalog.NamespaceConfig{CreateOnRead: true}, 0)
			f.Must(err)
			_, err = f.prompt.Client.Streams.Read(f.Context(), &varvev1.ReadRequest{Stream: reusedStream})
			f.Must(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runLateMajority(t, func(_ *testing.T, f *lateMajority) {
				f.prompt.Delete(f.old) // This is a delete that has not been answered yet.
				create(f)
				f.want(f.late, http.MethodPost, "new", http.StatusNoContent)
				f.wantEverywhere("new")
			})
		})
	}
}

func TestADeleteSucceedsWhileABrokerDoesNotAnswer(t *testing.T) {
	runLateMajority(t, func(_ *testing.T, f *lateMajority) {
		defer f.Cut(f.prompt, f.Node("b"))()
		f.want(f.prompt, http.MethodDelete, "", http.StatusNoContent)
		f.want(f.late, http.MethodGet, "", http.StatusNotFound)
	})
}

func TestACreationWaitsForBrokersThatHaveNotConfirmedTheDelete(t *testing.T) {
	runLateMajorityBy(t, 3*time.Second, func(_ *testing.T, f *lateMajority) {
		heal := f.prompt.Isolate()
		f.want(f.prompt, http.MethodDelete, "", http.StatusNoContent)
		heal()
		f.want(f.prompt, http.MethodPut, "", http.StatusCreated)
		f.want(f.late, http.MethodPost, "new", http.StatusNoContent)
		f.wantEverywhere("new")
	})
}

func TestACreationOutlastsAQuorumThatIsCutOff(t *testing.T) {
	runLateMajority(t, func(t *testing.T, f *lateMajority) {
		defer f.prompt.Isolate()()
		defer f.Node("b").CutCatalog()()
		defer f.late.CutCatalog()()
		f.prompt.Delete(f.old)
		_, err := f.prompt.Client.Catalog.CreateStream(f.Context(), &varvev1.CreateStreamRequest{Stream: reusedStream})
		f.Must(err)

		ctx, cancel := context.WithTimeout(f.Context(), 5*time.Second)
		defer cancel()
		request := &varvev1.AppendRequest{Stream: reusedStream, Records: []*varvev1.Record{{Value: []byte("new")}}}
		if answer, err := f.late.Client.Streams.Append(ctx, request); err == nil {
			t.Errorf("the brokers that are cut off acknowledged an append with {%v}, want a failure", answer)
		}
	})
}

func TestCreationsShareTheirWaitForUnconfirmedBrokers(t *testing.T) {
	runLateMajority(t, func(t *testing.T, f *lateMajority) {
		names := []string{"default/x", "default/y", "default/z"}
		for _, name := range names {
			f.prompt.Delete(f.prompt.Create(name))
		}
		defer f.prompt.Isolate()()
		create := func(name string, limit time.Duration) error {
			ctx, cancel := context.WithTimeout(f.Context(), limit)
			defer cancel()
			_, err := f.prompt.Client.Catalog.CreateStream(ctx, &varvev1.CreateStreamRequest{Stream: name})
			return err
		}
		f.Must(create(names[0], time.Minute))
		for _, name := range names[1:] {
			if err := create(name, time.Second); err != nil {
				t.Errorf("creating %s after the first wait: %v, want no further wait", name, err)
			}
		}
	})
}
