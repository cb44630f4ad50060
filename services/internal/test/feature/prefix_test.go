package feature_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func streamNames(c *nodetest.Cluster) (names []string) {
	for st, err := range c.Any().SDK().Streams(c.Context(), "n", "") {
		c.Must(err)
		names = append(names, st.GetName())
	}
	return names
}

func TestDeleteByPrefix(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		const streams = 230 // They need several pages.
		others := []string{"n/u/ada", "n/u/adam/1", "n/u/bob/1"}
		for _, name := range others {
			c.Create(name, 1)
		}
		for i := range streams {
			c.Create(fmt.Sprint("n/u/ada/", i), 1)
		}
		c.Append(c.Shard("n/u/ada/7", 0), "private")
		snapshot := c.Snapshot()
		run := func(o sdk.DeleteStreamsOptions, want, wantBefore int) {
			t.Helper()
			d, err := c.Any().SDK().DeleteStreams(c.Context(), "n/u/ada/", o)
			c.Must(err)
			names, before := map[string]bool{}, 0
			for _, st := range d.GetStreams() {
				names[st.GetName()] = true
				if st.GetDeletedBefore() {
					before++
				}
			}
			if len(names) != want || len(d.GetStreams()) != want || before != wantBefore || !d.GetSafe() {
				t.Fatalf("%+v returns %d streams, %d names and %d deleted before, want %d and %d", o, len(d.GetStreams()), len(names), before, want, wantBefore)
			}
		}
		run(sdk.DeleteStreamsOptions{DryRun: true, Purge: true}, streams, 0)
		run(sdk.DeleteStreamsOptions{}, streams, 0)
		run(sdk.DeleteStreamsOptions{}, 0, 0)
		for i := 0; i < streams; i += 2 {
			c.Create(fmt.Sprint("n/u/ada/", i), 1)
		}
		run(sdk.DeleteStreamsOptions{Purge: true}, streams, streams/2)
		if got := streamNames(c); !slices.Equal(got, others) {
			t.Errorf("the remaining streams are %q, want %q", got, others)
		}
		if _, err := c.Any().SDK().UndeleteStream(c.Context(), &sdk.Undelete{Stream: "n/u/ada/7", Snapshot: snapshot, RequestId: "1"}); !errors.Is(err, sdk.ErrNotFound) {
			t.Errorf("the undelete of a purged stream returns %v, want %v", err, sdk.ErrNotFound)
		}
	})
}

func TestDeleteByPrefixRefusesWhatIsTooWide(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		c.Create("n/u/ada/1", 1)
		c.Create("n/one", 1)
		token, err := c.Any().Client.Tokens.CreateToken(c.Context(), &varvev1.CreateTokenRequest{Scopes: []string{"manage:n/u/ada/*", "manage:n/one", "read:n"}})
		c.Must(err)
		client := c.Any().ClientWith(token.GetSecret())
		remove := func(prefix string) error {
			return errorOf(varvev1connect.NewPrefixServiceClient(client.HTTP2, client.URL).DeleteStreams(c.Context(), &varvev1.DeleteStreamsRequest{Prefix: prefix}))
		}
		for _, prefix := range []string{"n/u/ada", "n/u/", "n/one"} {
			nodetest.Refused(t, remove(prefix), varvev1.Reason_REASON_PERMISSION_DENIED)
		}
		for _, prefix := range []string{"", "n", "n/", "/u", "n/*", "n/u/*/1", "n/u/ada//", "n/u/ada/1"} {
			nodetest.Refused(t, remove(prefix), varvev1.Reason_REASON_INVALID_ARGUMENT)
		}
		c.Must(remove("n/u/ada/"))
		if got := streamNames(c); !slices.Equal(got, []string{"n/one"}) {
			t.Errorf("the remaining streams are %q, want only n/one", got)
		}
	})
}
