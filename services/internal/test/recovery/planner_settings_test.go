package recovery_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// quick makes each archived append a segment, and retention and garbage collection prompt.
func quick() nodetest.Options {
	return nodetest.Options{Flags: []string{"--shared-below=0", "--hibernate-after=5s", "--sweep-interval=2s", "--sweep-grace=5s"}}
}

func retain(c *nodetest.Cluster, id meta.ShardID, records uint64) {
	_, err := c.Any().SDK().UpdateStream(sdk.Confirmed(c.Context()), id.Stream.String(), &sdk.StreamSettings{RetentionRecords: &records}, 0, 0)
	c.Must(err)
}

func archiveEach(c *nodetest.Cluster, id meta.ShardID, values ...string) {
	for _, value := range values {
		c.Archive(id, value)
	}
}

func hasStep(c *nodetest.Cluster, command string) bool {
	return strings.Contains(fmt.Sprint(c.Health().GetSteps()), command)
}

// withoutJournal removes the journal's entries for a change, as a copy of a live bucket may lack them.
func withoutJournal(c *nodetest.Cluster, change func()) {
	before := c.Keys(journal.Folder)
	change()
	c.Kill()
	added := slices.DeleteFunc(c.Keys(journal.Folder), func(key string) bool { return slices.Contains(before, key) })
	c.Must(c.Bucket.Delete(c.Context(), added))
}

func TestTheNewestRetentionWins(t *testing.T) {
	for _, change := range [][2]uint64{{1, 100}, {100, 1}} {
		nodetest.Run(t, quick(), func(t *testing.T, c *nodetest.Cluster) {
			id := c.Create("t/a", 2)[0]
			retain(c, id, change[0])
			c.Archive(id, "a")
			c.AwaitHibernation(id)
			retain(c, id, change[1])
			c.Kill()
			c, result := c.Restored(c.Bucket, restore.Options{})
			s, err := c.Any().SDK().GetStream(c.Context(), "t/a")
			c.Must(err)
			if got := s.GetSettings().GetRetentionRecords(); got != change[1] || result.Unconfirmed != "" {
				t.Errorf("the retention is %d with the doubt %q, want %d without one", got, result.Unconfirmed, change[1])
			}
		})
	}
}

func TestNothingExpiresUntilUnprovenSettingsAreConfirmed(t *testing.T) {
	nodetest.Run(t, quick(), func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("t/a", 1)[0]
		retain(c, id, 1)
		c.Archive(id, "a")
		c.Kill()
		c.Downgrade(2) // The bucket has no journal.
		c, _ = c.Restored(c.Bucket, restore.Options{})
		archiveEach(c, id, "b", "c")
		c.Advance(time.Minute)
		c.Holds(id, "a", "b", "c")
		if !hasStep(c, "cluster confirm-settings") {
			t.Errorf("the steps are %q, want the confirmation", c.Health().GetSteps())
		}
		c.Must(c.Any().SDK().ConfirmSettings(c.Context()))
		c.Advance(time.Minute)
		c.Archive(id, "d")
		c.Advance(time.Minute)
		c.Holds(id, "d")
	})
}

func TestAJournalWithoutItsLastEntryExpiresNothing(t *testing.T) {
	nodetest.Run(t, quick(), func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("t/a", 1)[0]
		retain(c, id, 1)
		withoutJournal(c, func() {
			retain(c, id, 100)
			archiveEach(c, id, "a", "b")
		})
		c, result := c.Restored(c.Bucket, restore.Options{})
		c.Archive(id, "c")
		c.Advance(time.Minute)
		c.Holds(id, "a", "b", "c")
		if result.Unconfirmed == "" {
			t.Error("the restore does not doubt its settings")
		}
	})
}

func TestOneStreamShowsThatTheJournalLacksTheChangeOfAnother(t *testing.T) {
	nodetest.Run(t, quick(), func(_ *testing.T, c *nodetest.Cluster) {
		busy, idle := c.Create("t/busy", 1)[0], c.Create("t/idle", 1)[0]
		retain(c, busy, 1)
		retain(c, idle, 1)
		withoutJournal(c, func() {
			retain(c, busy, 0)
			retain(c, idle, 100)
			c.Archive(busy, "a")
		})
		c, _ = c.Restored(c.Bucket, restore.Options{})
		archiveEach(c, idle, "a", "b")
		c.Advance(time.Minute)
		c.Holds(idle, "a", "b")
	})
}

func TestAdoptionUnderOlderDefaultsExpiresNothing(t *testing.T) {
	adoptUnderOlderDefaults(t, catalog.BaselineLevel)
	adoptUnderOlderDefaults(t, 2) // The bucket has no journal.
}

func adoptUnderOlderDefaults(t *testing.T, level uint16) {
	nodetest.Run(t, quick(), func(_ *testing.T, c *nodetest.Cluster) {
		_, err := c.Any().SDK().CreateNamespace(c.Context(), "t", &sdk.NamespaceSettings{Streams: &sdk.StreamSettings{RetentionRecords: new(uint64(1))}}, "")
		c.Must(err)
		snapshot := c.Snapshot()
		_, err = c.Any().SDK().UpdateNamespace(c.Context(), "t", &sdk.NamespaceSettings{Streams: &sdk.StreamSettings{RetentionRecords: new(uint64(100))}}, 0)
		c.Must(err)
		id := c.Create("t/a", 1)[0]
		archiveEach(c, id, "a", "b")
		c.Kill()
		c.Downgrade(level)
		c, _ = c.Restored(c.Bucket, restore.Options{Snapshot: snapshot})
		adopt(c, "t/a")
		c.Archive(id, "c")
		c.Advance(time.Minute)
		c.Holds(id, "a", "b", "c")
	})
}

func TestTheShorterRetentionOfALeftOutStreamIsNotDoubted(t *testing.T) {
	nodetest.Run(t, quick(), func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("t/a", 1)[0]
		c.Archive(id, "a")
		c.Archive(c.Create("t/b", 1)[0], "b")
		_, err := c.Any().SDK().UpdateStream(c.Context(), "t/a", &sdk.StreamSettings{RetentionAge: durationpb.New(time.Hour)}, 0, 0)
		c.Must(err)
		c.Kill()
		c, _ = c.Restored(c.Bucket, restore.Options{Include: []string{"t/b"}})
		c.Kill()
		if _, result := c.Restored(c.Bucket, restore.Options{}); result.Unconfirmed != "" {
			t.Errorf("the restore doubts its settings because %s, want no doubt", result.Unconfirmed)
		}
	})
}

func TestRecordsOfAnEarlierRetentionRaiseNoDoubtAfterACheckpoint(t *testing.T) {
	nodetest.Run(t, quick(), func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("t/a", 1)[0]
		c.Archive(id, "a")
		retain(c, id, 100)
		c.Must(journal.Checkpoint(c.Context(), c.Any().Catalog, c.Any().Store))
		c.Kill()
		if _, result := c.Restored(c.Bucket, restore.Options{}); result.Unconfirmed != "" {
			t.Errorf("the restore doubts its settings because %s, want no doubt", result.Unconfirmed)
		}
	})
}

func TestAdoptionAfterALostJournalEntryExpiresNothing(t *testing.T) {
	nodetest.Run(t, quick(), func(_ *testing.T, c *nodetest.Cluster) {
		id := c.Create("t/a", 1)[0]
		c.Archive(c.Create("t/b", 1)[0], "b")
		retain(c, id, 1)
		c.Advance(10 * time.Second)
		withoutJournal(c, func() {
			retain(c, id, 100)
			archiveEach(c, id, "a", "b")
		})
		c, _ = c.Restored(c.Bucket, restore.Options{Include: []string{"t/b"}})
		adopt(c, "t/a")
		c.Archive(id, "c")
		c.Advance(time.Minute)
		c.Holds(id, "a", "b", "c")
	})
}
