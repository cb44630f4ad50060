package feature_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// tokenWork issues tokens, and sets up pushes and feeds with them.
type tokenWork struct{ *nodetest.Cluster }

func (w tokenWork) issue(issuer *sdk.Client, name string, scopes ...string) *sdk.Client {
	w.T.Helper()
	issued, err := issuer.CreateToken(w.Context(), name, scopes, 0)
	w.Must(err)
	return w.SDK(sdk.Options{Token: issued.GetSecret()})
}

func (w tokenWork) push(by *sdk.Client, stream, queue, path string) {
	w.T.Helper()
	w.Must(errorOf(by.Queue(stream, queue).ConfigurePush(w.Context(), sdk.PushOptions{URL: "http://127.0.3.1/" + path})))
}

func (w tokenWork) revoke(id string, want ...string) {
	w.T.Helper()
	revoked, err := w.SDK(sdk.Options{}).RevokeToken(w.Context(), id)
	w.Must(err)
	var got []string
	for _, r := range revoked.GetRemaining() {
		got = append(got, fmt.Sprintf("%s %s by %s", r.GetStream(), r.GetQueue(), r.GetCreator()))
	}
	slices.Sort(got)
	if !slices.Equal(got, want) || revoked.GetRemainingIncomplete() {
		w.T.Errorf("the revocation of %s names %q (incomplete: %t), want %q", id, got, revoked.GetRemainingIncomplete(), want)
	}
}

func TestARevocationNamesThePushesAndFeedsOfItsTokens(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tokens: true, Flags: []string{allowReceiver}}, func(t *testing.T, c *nodetest.Cluster) {
		w, root := tokenWork{c}, c.SDK(sdk.Options{})
		c.Create("shop/orders", 2)
		team, other := w.issue(root, "team", "all:shop"), w.issue(root, "team2", "all:*")
		child := w.issue(team, "ci", "all:shop")
		jwt, err := team.CreateJWT(c.Context(), []string{"all:shop"}, 0)
		c.Must(err)
		w.push(c.SDK(sdk.Options{Token: jwt.GetJwt()}), "shop/orders", "by-jwt", "")
		w.push(other, "shop/orders", "others", "")
		w.push(root, "shop/orders", "redirected", "")
		w.push(child, "shop/orders", "redirected", "elsewhere")
		c.Must(errorOf(child.CreateFeed(c.Context(), "shop/all", []string{"o*"})))
		c.Must(errorOf(root.CreateFeed(c.Context(), "shop/roots", []string{"o*"})))
		c.Must(errorOf(root.CreateFeed(c.Context(), "shop/widened", []string{"o*"})))
		c.Must(errorOf(other.SetFeedPatterns(c.Context(), "shop/widened", []string{"*"})))
		w.revoke("team", "shop/all  by root.team.ci", "shop/orders by-jwt by root.team", "shop/orders redirected by root.team.ci")
		w.revoke("team2", "shop/orders others by root.team2", "shop/widened  by root.team2")
	})
}

func TestARevocationNamesWorkWithoutACreatorWithinItsScopes(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true, Flags: []string{allowReceiver}, Tune: nodetest.AtBaseline}, func(t *testing.T, c *nodetest.Cluster) {
		w, root := tokenWork{c}, c.SDK(sdk.Options{})
		c.Create("shop/orders", 1)
		c.Create("shop/payments", 1)
		w.push(w.issue(root, "team", "all:shop/orders", "all:shop/all"), "shop/orders", "hook", "")
		w.push(root, "shop/payments", "hook", "")
		c.Must(errorOf(root.CreateFeed(c.Context(), "shop/all", []string{"o*"})))
		w.issue(root, "reader", "read,consume:shop")
		w.revoke("reader")
		w.revoke("team", "shop/all  by ", "shop/orders hook by ")
	})
}

func TestAPausedFeedCopiesNothingAndCatchesUp(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w, root := tokenWork{c}, c.SDK(sdk.Options{})
		source := c.Create("shop/orders", 1)[0]
		c.Must(errorOf(root.CreateFeed(c.Context(), "shop/all", []string{"o*"})))
		copies := func() int { return len(c.Read(c.Shard("shop/all", 0), 0)) }
		c.Append(source, "before")
		c.Eventually("the first record is copied", func() bool { return copies() == 1 })
		manager := w.issue(root, "manager", "manage:shop/all")
		c.Must(errorOf(manager.SetFeedPaused(c.Context(), "shop/all", true)))
		c.Append(source, "during")
		c.Advance(20 * time.Minute)
		described, err := root.DescribeFeed(c.Context(), "shop/all")
		c.Must(err)
		if copies() != 1 || !described.GetPaused() {
			t.Fatalf("the feed has %d copies and is paused = %t, want 1 and true", copies(), described.GetPaused())
		}
		_, err = manager.SetFeedPaused(c.Context(), "shop/all", false)
		nodetest.Refused(t, err, varvev1.Reason_REASON_PERMISSION_DENIED) // It may not read the sources.
		c.Must(errorOf(root.SetFeedPaused(c.Context(), "shop/all", false)))
		c.Eventually("the feed has caught up", func() bool { return copies() == 2 })
	})
}
