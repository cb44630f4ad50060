package feature_test

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestAPurgeNamesOnlyStreamsThatTheCallerMayList(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		root := c.SDK(sdk.Options{Token: c.RootToken})
		c.Archive(c.Create("n/users/bob", 1)[0], "private")
		for _, feed := range []string{"n/team/feed", "n/secret/feed"} {
			c.Must(errorOf(root.CreateFeed(c.Context(), feed, []string{"users/*"})))
		}
		snapshot := c.Snapshot()
		for i, as := range []string{"n/team/copy", "n/secret/copy", "n/secret/other"} {
			request := &sdk.Undelete{Stream: "n/users/bob", As: as, Snapshot: snapshot, RequestId: fmt.Sprint("undelete-", i)}
			c.Eventually("the undelete is done", func() bool {
				progress, err := root.UndeleteStream(c.Context(), request)
				c.Must(err)
				return progress.GetDone()
			})
		}
		limited := c.SDK(sdk.Options{Token: scopeWorld{c}.token("manage:n/users/*", "read:n/team/*")})
		for client, want := range map[*sdk.Client]*regexp.Regexp{
			limited: regexp.MustCompile(`^\[n/team/feed] \[\?hidden-\w+ \?hidden-\w+ n/team/copy]$`),
			root:    regexp.MustCompile(`^\[n/secret/feed n/team/feed] \[n/secret/copy n/secret/other n/team/copy]$`),
		} {
			for _, dryRun := range []bool{true, false} {
				r, err := client.DeleteStreams(c.Context(), "n/users/", sdk.DeleteStreamsOptions{Purge: true, DryRun: dryRun})
				c.Must(err)
				if got := fmt.Sprint(r.GetFeeds(), r.GetUndeletedCopies()); !want.MatchString(got) {
					t.Errorf("the purge of the prefix (dry run: %t) names %s, want %s", dryRun, got, want)
				}
			}
			purged, err := client.PurgeStream(c.Context(), "n/users/bob", 0)
			c.Must(err)
			if got := fmt.Sprint(purged.Feeds(), purged.UndeletedCopies()); !want.MatchString(got) {
				t.Errorf("the purge names %s, want %s", got, want)
			}
		}
	})
}
