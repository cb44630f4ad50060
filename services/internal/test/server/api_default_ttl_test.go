package server_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestNewStreamsGetTheDefaultTTL(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, client := t.Context(), c.Any().SDK()
		update := func(s *sdk.NamespaceSettings) {
			_, err := client.UpdateNamespace(ctx, "default", s, 0)
			c.Must(err)
		}
		wantTTL := func(want time.Duration, names ...string) {
			t.Helper()
			for _, name := range names {
				if st, err := client.GetStream(ctx, name); err != nil || st.GetTtl().AsDuration() != want {
					t.Errorf("stream %s has the TTL %v (error %v), want %v", name, st.GetTtl(), err, want)
				}
			}
		}
		request := func(method, name string, want int) {
			t.Helper()
			r, body, err := c.Any().Client.Do(ctx, method, "/v1/stream/default/"+name, http.Header{"Content-Type": {"application/octet-stream"}}, []byte("x"))
			c.Must(err)
			c.Must(r.Body.Close())
			if r.StatusCode != want {
				t.Errorf("%s %s = %d %s, want %d", method, name, r.StatusCode, body, want)
			}
		}
		appendToSession := func() {
			_, err := c.Any().Client.Streams.Append(ctx, &varvev1.AppendRequest{Stream: "default/session", Records: []*varvev1.Record{{}}})
			c.Must(err)
		}
		c.Create("default/earlier", 1)
		update(&sdk.NamespaceSettings{DefaultTtl: durationpb.New(time.Minute)})
		update(&sdk.NamespaceSettings{CreateOnAppend: new(true)})
		for name, o := range map[string]sdk.CreateOptions{
			"plain": {}, "own": {TTL: time.Hour}, "declined": {NoDefaultTTL: true}, "dated": {ExpiresAt: time.Now().Add(time.Hour)},
			"compacted": {Settings: &sdk.StreamSettings{Compact: new(true)}}, "unlimited": {Settings: &sdk.StreamSettings{UnlimitedAge: new(true)}},
		} {
			_, err := client.CreateStream(ctx, name, o)
			c.Must(err)
		}
		appendToSession()
		request("PUT", "put", http.StatusCreated)
		request("POST", "post", http.StatusNoContent)
		request("PUT", "post", http.StatusOK)
		request("PUT", "own", http.StatusConflict)
		_, err := c.Any().DialKafka().Do(&kmsg.CreateTopicsRequest{
			Version: 5, TimeoutMillis: 10_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "topic", NumPartitions: 1, ReplicationFactor: -1}},
		})
		c.Must(err)

		if _, err := client.UpdateStream(ctx, "topic", &sdk.StreamSettings{UnlimitedAge: new(true)}, 0, 0); err == nil {
			t.Error("a stream with the default TTL gets an unlimited retention, want a refusal")
		}
		update(&sdk.NamespaceSettings{DefaultTtl: durationpb.New(2 * time.Minute)})
		request("PUT", "put", http.StatusOK)
		wantTTL(time.Minute, "plain", "session", "put", "post", "topic")
		c.Advance(90 * time.Second)
		appendToSession()
		wantTTL(2*time.Minute, "session")

		c.Snapshot()
		c.Kill()
		c, _ = c.Restored(c.Bucket, restore.Options{})
		client = c.Any().SDK()
		c.Create("default/restored", 1)
		update(&sdk.NamespaceSettings{DefaultTtl: durationpb.New(0)})
		c.Create("default/later", 1)
		wantTTL(2*time.Minute, "session", "restored")
		wantTTL(time.Hour, "own")
		wantTTL(0, "earlier", "declined", "dated", "compacted", "unlimited", "later")
	})
}
