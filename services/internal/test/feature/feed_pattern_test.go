package feature_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func (w *feedWorld) setPatterns(patterns ...string) {
	w.T.Helper()
	w.Must(errorOf(w.Any().SDK().SetFeedPatterns(w.Context(), feedStream, patterns)))
}

func TestFeedFollowsItsPatterns(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		chat, mail := w.source("a", "chat 1"), w.Create("n/mail/a", 1)[0]
		w.Append(mail, "history")
		w.Append(chat, "chat 2")
		w.setPatterns("mail/*")
		w.Append(chat, "gap")
		w.Append(mail, "mail 1")
		w.wantCopies("chat 1", "chat 2", "mail 1")
		if d := w.purge(w.source("b", "ignored").Stream.String()); len(d.Feeds()) != 1 {
			t.Errorf("a purge names the feeds %v, want the one that had the pattern", d.Feeds())
		}

		w.setPatterns("mail/*", "chat/*")
		w.Append(chat, "chat 3")
		w.wantCopies("chat 1", "chat 2", "mail 1", "chat 3")
		w.setPatterns("mail/*")
		w.setPatterns("mail/*", "chat/*")
		w.Snapshot()
		w.restoreAfterCrash()
		w.Append(chat, "chat 4")
		w.wantCopies("chat 1", "chat 2", "mail 1", "chat 3", "chat 4")
		w.wantMissed(0, 0)
	})
}

func TestSourceThatMatchesAllAlongLosesNothingToAChange(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		resume, id := w.stall(), w.source("a", "one")
		w.AwaitHibernation(id)
		w.setPatterns("c*")
		w.Advance(time.Minute)
		resume()
		w.wantCopies("one")
	}, "--hibernate-after=5s")
}

func TestChangeOfPatternsNeedsTheRightsOfACreation(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		newFeedWorld(c)
		set := func(scopes string, patterns ...string) error {
			token, err := c.Any().Client.Tokens.CreateToken(c.Context(), &varvev1.CreateTokenRequest{Scopes: strings.Fields(scopes)})
			c.Must(err)
			client := c.Any().ClientWith(token.GetSecret())
			return errorOf(varvev1connect.NewFeedPatternServiceClient(client.HTTP2, client.URL).
				SetFeedPatterns(c.Context(), &varvev1.SetFeedPatternsRequest{Stream: feedStream, Patterns: patterns}))
		}
		nodetest.Refused(t, set("read:n", "mail/*"), varvev1.Reason_REASON_PERMISSION_DENIED)
		nodetest.Refused(t, set("manage:n/all read:n/mail/*", "mail/*", "chat/*"), varvev1.Reason_REASON_PERMISSION_DENIED)
		nodetest.Refused(t, set("manage:n/all read:n/mail/*", "mail*"), varvev1.Reason_REASON_PERMISSION_DENIED)
		nodetest.Refused(t, set("manage:n read:n", "a b"), varvev1.Reason_REASON_INVALID_ARGUMENT)
		c.Must(set("manage:n/all read:n/mail/*", "mail/*"))
	})
}

func TestLagCountsTheRecordsBehindAnOpenTransaction(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		id := w.source("a", "one")
		w.Must(w.Any().SDK().Transact(w.Context(), func(tx *sdk.Tx) error {
			w.Must(tx.Append(w.Context(), "n/chat/a", sdk.Record{Value: []byte("open")}))
			w.wantCopies("one")
			w.Append(id, "behind")
			w.Advance(time.Second)
			if lag := w.describe().GetLag(); lag.GetRecords() == 0 || !strings.Contains(lag.GetError(), "open transaction") {
				t.Errorf("the lag is {%v}, want the record behind the transaction", lag)
			}
			return nil
		}))
		w.wantCopies("one", "open", "behind")
	})
}

func TestLagIsUnknownWhileASourceIsOffline(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--replicas=1"}}, func(t *testing.T, c *nodetest.Cluster) {
		w := newFeedWorld(c)
		sources := w.Create("n/chat/a", 3)
		for _, id := range sources { // That gives each a leader.
			w.Append(id, "old")
		}
		w.wantCopies("old", "old", "old")
		resume := w.stall()
		source := sources[slices.IndexFunc(sources, func(id meta.ShardID) bool { return w.Leader(id) != w.Leader(w.feed) })]
		w.Append(source, "one")
		down := w.Leader(source)
		down.Kill()
		resume()
		w.Advance(time.Minute)
		if lag := w.describe().GetLag(); !lag.GetIncomplete() || !strings.Contains(lag.GetError(), "n/chat/a has no leader") {
			t.Errorf("the lag is {%v}, want it incomplete because of the source", lag)
		}
		down.Start()
		w.wantCopies("old", "old", "old", "one")
	})
}
