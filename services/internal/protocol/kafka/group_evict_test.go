package kafka_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

func TestAFullPartitionEvictsTheGroupThatIsUnusedForLongest(t *testing.T) {
	bubble(t, settings{flags: []string{"--kafka-group-retention=1m", "--hibernate-after=0"}}, func(t *testing.T, w *world) {
		id := w.createTopic("t", 1).Shard(0)
		w.Append(id, "a", "b")
		groups := map[string]*groupClient{}
		for _, name := range []string{"native", "active", "oldest", "older"} {
			groups[name] = w.groupClient(name, "")
			groups[name].commit("t", 0, 1)
			w.Advance(time.Second)
		}
		for i := len(groups); i < 4096; i++ {
			_, err := w.Any().Broker.Commit(t.Context(), id, broker.Commit{Group: fmt.Sprint("g", i), Offset: 1})
			w.Must(err)
		}
		if problems := fmt.Sprint(w.Health().GetProblems()); !strings.Contains(problems, "limit of group positions") {
			t.Errorf("problems = %s, want the full shard", problems)
		}
		newcomer := w.groupClient("new", "")
		newcomer.wantCommit(newcomer.commitRequest("t", 0, 1), kafka.CodeInvalidCommitOffsetSize)

		w.Advance(62 * time.Minute) // The last use is known to an hour.
		w.Commit(id, "native", 2)
		groups["active"].commit("t", 0, 1)
		newcomer.commit("t", 0, 1)
		for name, want := range map[string]int64{"native": 2, "active": 1, "oldest": -1, "older": 1} {
			groups[name].wantPosition("t", 0, want)
		}
	})
}
