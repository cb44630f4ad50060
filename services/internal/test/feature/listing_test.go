package feature_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// listFolder reads a folder in pages of one entry, with and without figures.
func listFolder(c *nodetest.Cluster, client *nodetest.Client, prefix string) (names []string) {
	c.T.Helper()
	for token := ""; ; {
		page, err := client.Prefixes.ListFolder(c.Context(), &varvev1.ListFolderRequest{Prefix: prefix, PageSize: 1, PageToken: token})
		c.Must(err)
		stats, err := client.Listings.ListFolderStats(c.Context(), &varvev1.ListFolderStatsRequest{Prefix: prefix, PageSize: 1, PageToken: token})
		c.Must(err)
		for i, entry := range page.GetEntries() {
			if other := stats.GetEntries()[i]; other.GetName() != entry.GetName() || other.GetStats().GetStream().GetName() != entry.GetStream().GetName() {
				c.T.Errorf("the entry with figures is %v, want %v", other, entry)
			}
			names = append(names, entry.GetName())
		}
		token = page.GetNextPageToken()
		if token == "" {
			return names
		}
	}
}

// listQueueStreams reads the streams with queues of the namespace n in pages of one.
func listQueueStreams(c *nodetest.Cluster, client *nodetest.Client, prefix string) (names []string) {
	c.T.Helper()
	request := &varvev1.ListQueueStreamsRequest{Namespace: "n", Prefix: prefix, PageSize: 1}
	for {
		page, err := client.Listings.ListQueueStreams(c.Context(), request)
		c.Must(err)
		names = append(names, page.GetStreams()...)
		request.PageToken = page.GetNextPageToken()
		if request.GetPageToken() == "" {
			return names
		}
	}
}

func createWithQueue(c *nodetest.Cluster, stream string) {
	c.Fill(c.Create(stream, 1), 1)
	_, err := c.Any().SDK().Queue(stream, "q").Configure(c.Context(), sdk.QueueSettings{})
	c.Must(err)
}

func clientWithScopes(c *nodetest.Cluster, scopes ...string) *nodetest.Client {
	token, err := c.Any().Client.Tokens.CreateToken(c.Context(), &varvev1.CreateTokenRequest{Scopes: scopes})
	c.Must(err)
	c.Settle()
	return c.Any().ClientWith(token.GetSecret())
}

func awaitQueueIndex(c *nodetest.Cluster) {
	c.T.Helper()
	c.Eventually("the index of queues is complete", func() bool {
		state, _, _, err := c.KV.Get(c.Context(), "queue-index")
		return err == nil && string(state.Value) == "complete"
	})
}

// expectQueueStreams checks the list, and checks it again once the index that it asks for is built.
func expectQueueStreams(c *nodetest.Cluster, when string, want ...string) {
	c.T.Helper()
	for _, state := range []string{"at first", "with a complete index"} {
		if got := listQueueStreams(c, c.Any().Client, ""); !slices.Equal(got, want) {
			c.T.Errorf("%s, %s, the streams with queues are %q, want %q", when, state, got, want)
		}
		awaitQueueIndex(c)
	}
}

func TestFoldersShowOnlyWhatATokenMayDescribe(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		for _, name := range []string{"n/top", "n/u", "n/u/ada", "n/u/ada/1", "n/u/ada/2", "n/u/adam/1", "n/u/bob/1", "n/v/1", "other/x"} {
			c.Create(name, 1)
		}
		for _, test := range []struct {
			scopes []string
			prefix string
			want   []string
		}{
			{[]string{"read:*"}, "", []string{"n/", "other/"}},
			{[]string{"read:*"}, "ot", []string{"other/"}},
			{[]string{"read:*"}, "n/", []string{"n/top", "n/u", "n/u/", "n/v/"}},
			{[]string{"read:n"}, "n/u/ad", []string{"n/u/ada", "n/u/adam/", "n/u/ada/"}},
			{[]string{"read:n/u/ada/*"}, "", []string{"n/"}},
			{[]string{"read:n/u/ada/*"}, "n/u/", []string{"n/u/ada/"}},
			{[]string{"read:n/u/ada/*"}, "n/u/ada/", []string{"n/u/ada/1", "n/u/ada/2"}},
			{[]string{"read:n/u/ada/*"}, "n/u/bob/", nil},
			{[]string{"read:n/u/ada"}, "n/u/ada", []string{"n/u/ada"}},
			{[]string{"read:n/u/eve/*", "read:n/u/eve"}, "n/", nil},
			{[]string{"read:n/v/1", "read:n/u/bob/1", "append:n/u/ada/*", "read:other"}, "n/", []string{"n/u/", "n/v/"}},
			{[]string{"read:n/u/ada", "append:n/u/ada*", "read:n/u/ada/2"}, "n/u/", []string{"n/u/ada", "n/u/adam/", "n/u/ada/"}},
		} {
			if got := listFolder(c, clientWithScopes(c, test.scopes...), test.prefix); !slices.Equal(got, test.want) {
				t.Errorf("%q lists %q as %q, want %q", test.scopes, test.prefix, got, test.want)
			}
		}
	})
}

func TestFoldersRefuseBadRequests(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.Create("n/a/1", 1)
		for _, request := range []*varvev1.ListFolderRequest{
			{Prefix: "/a"}, {Prefix: "n/a~"}, {Prefix: "varve~internal"}, {Prefix: "varve~internal/"}, {Prefix: "n/", PageSize: 1001},
			{Prefix: "n/a/", PageToken: "n/b/"}, {Prefix: "n/", PageToken: "n/ "}, {Prefix: "n", PageToken: "m/"},
		} {
			_, err := c.Any().Client.Prefixes.ListFolder(c.Context(), request)
			nodetest.Refused(t, err, varvev1.Reason_REASON_INVALID_ARGUMENT)
		}
		_, err := c.Any().Client.Prefixes.ListFolder(c.Context(), &varvev1.ListFolderRequest{Prefix: "absent/"})
		nodetest.Refused(t, err, varvev1.Reason_REASON_NOT_FOUND)
	})
}

func TestAFolderOfStreamsWithManyShardsHasShorterPages(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("n")
		for i := range 9 {
			_, err := c.Any().Client.Catalog.CreateStream(c.Context(), &varvev1.CreateStreamRequest{Stream: fmt.Sprint("n/", i), Shards: 256})
			c.Must(err)
		}
		page, err := c.Any().Client.Listings.ListFolderStats(c.Context(), &varvev1.ListFolderStatsRequest{Prefix: "n/"})
		c.Must(err)
		if len(page.GetEntries()) != 7 || page.GetNextPageToken() != "n/6" {
			t.Errorf("the page has %d entries and the token %q, want 7 and n/6", len(page.GetEntries()), page.GetNextPageToken())
		}
	})
}

func TestATokenListsOnlyTheQueuesThatItMayConsume(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		for _, name := range []string{"n/a", "n/a/1", "n/a/2", "n/b", "other/a"} {
			createWithQueue(c, name)
		}
		c.Create("n/a/plain", 1)
		check := func(state string) {
			for _, test := range []struct {
				scopes []string
				prefix string
				want   []string
			}{
				{[]string{"consume:*"}, "", []string{"n/a", "n/a/1", "n/a/2", "n/b"}},
				{[]string{"consume:n"}, "a/", []string{"n/a/1", "n/a/2"}},
				{[]string{"read:n"}, "", nil},
				{[]string{"monitor", "consume:n/a/2"}, "", []string{"n/a/2"}},
				{[]string{"consume:n/b", "consume:n/a/*", "consume:n/a/1", "read:n/a", "consume:other"}, "", []string{"n/a/1", "n/a/2", "n/b"}},
			} {
				if got := listQueueStreams(c, clientWithScopes(c, test.scopes...), test.prefix); !slices.Equal(got, test.want) {
					t.Errorf("%s, %q lists %q as %q, want %q", state, test.scopes, test.prefix, got, test.want)
				}
			}
		}
		resume := c.PauseJob(job.QueueIndex)
		check("without the index")
		resume()
		awaitQueueIndex(c)
		check("with the index")
	})
}

func TestQueuesAreListedAfterADeleteAnUndeleteAndARestore(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		for _, name := range []string{"n/a", "n/b", "n/c"} {
			createWithQueue(c, name)
		}
		expectQueueStreams(c, "in a new cluster", "n/a", "n/b", "n/c")
		snapshot := c.Snapshot()
		c.Delete(c.Shard("n/a", 0))
		c.Must(c.Any().SDK().Queue("n/b", "q").Delete(c.Context()))
		expectQueueStreams(c, "after the deletes", "n/c")
		_, err := c.Any().SDK().UndeleteStream(c.Context(), &sdk.Undelete{Stream: "n/a", Snapshot: snapshot, RequestId: "1"})
		c.Must(err)
		expectQueueStreams(c, "after the undelete", "n/a", "n/c")
		createWithQueue(c, "n/d")
		c.Must(c.Any().Stop())
		restored, _ := c.Restored(c.Bucket, restore.Options{})
		expectQueueStreams(restored, "after the restore", "n/a", "n/c", "n/d")
	})
}

func TestQueuesOfAnEarlierReleaseAreListed(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tune: nodetest.AtBaseline}, func(t *testing.T, c *nodetest.Cluster) {
		createWithQueue(c, "n/old")
		c.Kill()
		c.Downgrade(4)
		_, err := c.KV.Commit(c.Context(), kvstore.Transaction{Then: []kvstore.Op{{Key: "queue-", Delete: true, Prefix: true}}})
		c.Must(err)
		c.Start()
		createWithQueue(c, "n/new")
		expectQueueStreams(c, "after the upgrade", "n/new", "n/old")
	})
}
