package server_test

import (
	"net/http"
	"testing"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// firstAppend sends a producer's first append, with the value "hello", and reports whether it was acknowledged.
type firstAppend func(f *lateMajority, via *nodetest.Node) bool

func firstBatch() []byte { return nodetest.Batch(batch.Producer{ID: 7}, "hello") }

func firstOverHTTP(f *lateMajority, via *nodetest.Node) bool {
	header := http.Header{"Content-Type": {"text/plain"}, "Producer-Id": {"web"}, "Producer-Epoch": {"0"}, "Producer-Seq": {"0"}}
	response, _, err := via.Client.Do(f.Context(), http.MethodPost, "/v1/stream/"+reusedStream, header, []byte("hello"))
	f.Must(err)
	f.Must(response.Body.Close())
	return response.StatusCode < http.StatusMultipleChoices
}

func firstOfWriter(f *lateMajority, via *nodetest.Node) bool {
	_, err := via.Client.Streams.Append(f.Context(), &varvev1.AppendRequest{
		Stream: reusedStream, Writer: &varvev1.Writer{Id: []byte("web")}, Records: []*varvev1.Record{{Value: []byte("hello")}},
	})
	return err == nil
}

func firstAsBatch(f *lateMajority, via *nodetest.Node) bool {
	_, err := via.Client.Streams.Append(f.Context(), &varvev1.AppendRequest{Stream: reusedStream, Batch: firstBatch()})
	return err == nil
}

func firstInSession(f *lateMajority, via *nodetest.Node) bool {
	session, err := via.Client.Streams.AppendSession(f.Context())
	f.Must(err)
	defer func() { _ = session.CloseResponse() }()
	// Receive reports the errors of these calls.
	_ = session.Send(&varvev1.AppendSessionRequest{Open: &varvev1.AppendSessionOpen{Stream: reusedStream}})
	_ = session.Send(&varvev1.AppendSessionRequest{Batch: firstBatch()})
	_ = session.CloseRequest()
	for {
		answer, err := session.Receive()
		if err != nil {
			return false
		}
		if answer.GetResult() != nil {
			return true
		}
	}
}

func firstOverKafka(_ *lateMajority, via *nodetest.Node) bool {
	return via.Produce("ada", 0, firstBatch()) == 0
}

func TestALeaderThatHasMissedADeleteAcknowledgesNoDuplicate(t *testing.T) {
	for name, send := range map[string]firstAppend{
		"HTTP": firstOverHTTP, "writer": firstOfWriter, "batch": firstAsBatch, "session": firstInSession, "Kafka": firstOverKafka,
	} {
		t.Run(name, func(t *testing.T) {
			runLateMajority(t, func(t *testing.T, f *lateMajority) {
				if !send(f, f.late) {
					t.Fatal("the append to the old stream failed")
				}
				f.prompt.Delete(f.old) // This tells no other broker.
				f.Must(f.Node("b").Broker.ApplyDelete(f.Context(), f.old.Stream))
				successor := f.prompt.CreateWith(reusedStream, catalog.StreamConfig{ContentType: "text/plain"})

				acknowledged := send(f, f.late)
				// A session and a Kafka request do not go on to the successor, so their clients send them again.
				if name == "session" || name == "Kafka" {
					if acknowledged {
						t.Fatal("the append was acknowledged by the deleted stream")
					}
					return
				}
				if !acknowledged {
					t.Fatal("the append failed, want it stored in the new stream")
				}
				f.Holds(successor, "hello")
			})
		})
	}
}
