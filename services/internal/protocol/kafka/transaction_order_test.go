package kafka_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// interleavings returns every order of the letters that keeps the order within each word.
func interleavings(words ...string) (all []string) {
	for i, word := range words {
		if word == "" {
			continue
		}
		rest := slices.Clone(words)
		rest[i] = word[1:]
		for _, tail := range interleavings(rest...) {
			all = append(all, word[:1]+tail)
		}
	}
	if all == nil {
		return []string{""}
	}
	return all
}

// Producers a and b send positions, and end their transactions at A and B. At p, a plain commit repeats the current position.
//
// Rows: X5
func TestTheLastPositionSentWinsAmongThoseThatCommit(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.createTopic("t", 1)
		m, producers := w.groupClient("g", ""), []*transactor{w.transactor("a", false), w.transactor("b", false)}
		var step, winner, want int64 // The position that is sent in a step is 10,000 minus its number.
		m.commit("t", 0, want)
		for _, order := range interleavings("aaA", "bB", "p") {
			for _, commits := range [][]bool{{true, true}, {true, false}, {false, true}, {false, false}} {
				waiting := map[rune]int64{}
				for i, event := range order {
					step++
					switch event {
					case 'p':
						m.commit("t", 0, want)
						winner = step
					case 'a', 'b':
						m.wantCode(order, positionCode(do[*kmsg.TxnOffsetCommitResponse](m.client, producers[event-'a'].positionRequest(m, 10_000-step))), 0)
						waiting[event-'a'] = step
					default:
						n := event - 'A'
						producers[n].end(commits[n], 0)
						if commits[n] && waiting[n] > winner {
							winner, want = waiting[n], 10_000-waiting[n]
						}
						delete(waiting, n)
					}
					when, stable := fmt.Sprint(order[:i+1], commits), m.positionRequest("t", 0)
					if got := m.position("t", 0).Offset; got != want {
						t.Fatalf("position after %s = %d, want %d", when, got, want)
					}
					stable.RequireStable = true
					code := do[*kmsg.OffsetFetchResponse](m.client, stable).Topics[0].Partitions[0].ErrorCode
					if (code == kafka.CodeUnstableOffsetCommit) != (len(waiting) > 0) {
						t.Fatalf("a stable fetch after %s gets code %d, but %d positions wait", when, code, len(waiting))
					}
				}
			}
		}
	})
}
