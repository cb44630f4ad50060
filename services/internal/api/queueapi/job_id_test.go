package queueapi

import (
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

func TestJobIDsNeverChange(t *testing.T) {
	q := queue.Ref{Stream: meta.StreamName{Namespace: "app", Name: "all"}, Incarnation: 1_800_000_000_000_000, Group: "agent"}
	copyWith := func(headers ...string) Delivery {
		r := batch.Record{Key: []byte("app/chat/a"), Value: []byte("hello"), Offset: 17}
		for i := 0; i < len(headers); i += 2 {
			r.Headers = append(r.Headers, batch.Header{Key: "varve-source-" + headers[i], Value: []byte(headers[i+1])})
		}
		return Delivery{Record: queue.Record{Record: r, Shard: 3, AppendTime: 1_800_000_000_000_123}}
	}
	id := func(identity string) string {
		sum := sha256.Sum256([]byte("app/all\x00agent\x00" + identity))
		return fmt.Sprintf("msg_%x", sum[:16])
	}
	released := id(fmt.Sprint("1800000000000000 3 17 1800000000000123 ", crc32.ChecksumIEEE([]byte("app/chat/ahello"))))
	for isFeed, want := range map[bool][]string{true: {released, released, id("app/chat/a 5 1 7 9")}, false: {released, released, released}} {
		jobs := []Delivery{
			copyWith(),
			copyWith("incarnation", "5", "shard", "1", "lineage", "8", "offset", "9"),
			copyWith("incarnation", "5", "shard", "1", "lineage", "8", "offset", "9", "written", "7"),
		}
		var config catalog.StreamConfig
		if isFeed {
			config.Feed.Patterns = []string{"chat/*"}
		}
		setIDs(q, &config, jobs)
		for i, job := range jobs {
			if job.ID != want[i] {
				t.Errorf("with feed = %t, job %d has the id %s, want %s", isFeed, i, job.ID, want[i])
			}
		}
	}
}
