package model

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/feature/feed"
)

// An operation is one kind of step. Its weight says how often it is drawn.
type operation struct {
	weight int
	do     func(*run)
}

// features returns all operations, in sets that a history emphasizes or neglects together.
func features() [][]operation {
	return [][]operation{
		{
			{10, (*run).createStream}, {22, (*run).appendRecords}, {3, (*run).repeatAppend},
			{2, (*run).appendConditionally}, {2, (*run).produceAndFetch}, {2, (*run).follow}, {2, (*run).checkAll},
			{2, (*run).produceInSequence}, {2, (*run).exceedBounds}, {1, (*run).useFormerIncarnation}, {1, (*run).pollOverHTTP},
		},
		{
			{4, (*run).updateStream}, {3, (*run).growStream}, {4, (*run).trimShard}, {2, (*run).fenceShard},
			{2, (*run).closeStream}, {4, (*run).deleteStream}, {1, (*run).purgeName}, {1, (*run).deleteByPrefix},
			{3, (*run).compactForAWhile}, {1, (*run).switchTimestamps}, {2, (*run).switchCompression}, {2, (*run).stopWriters},
		},
		{{2, (*run).configureNamespace}, {1, (*run).deleteNamespace}, {1, (*run).setQuota}, {1, (*run).exhaustTenant}, {1, (*run).exceedQuotas}},
		{{3, (*run).useTokens}},
		{
			{3, (*run).consumeAcrossGrowth}, {3, (*run).workAcrossGrowth}, {1, (*run).consumeAfterTrim},
			{1, (*run).rarelyDisplaceWriters}, {1, (*run).misplaceKey},
		},
		{{2, (*run).rebalance}, {2, (*run).rebalanceTopic}},
		{{5, (*run).commitPosition}, {2, (*run).forgetPosition}, {4, (*run).consume}, {3, (*run).deleteGroup}},
		{
			{4, (*run).configureQueue}, {14, (*run).work}, {4, (*run).handleDeadLetters},
			{3, (*run).resetQueue}, {1, (*run).deleteQueue}, {9, (*run).appendJobs}, {3, (*run).switchQueue}, {2, (*run).expireLeases},
			{8, (*run).cancelJob}, {2, (*run).paceQueue}, {1, (*run).failAllJobs}, {3, (*run).retryJob},
			{2, (*run).refuseNewFilter}, {2, (*run).changeBusyQueue},
		},
		{
			{5, (*run).createFeed}, {4, (*run).useFeed}, {2, (*run).changePatterns}, {2, (*run).stallFeed}, {2, (*run).failOverFeed},
			{2, (*run).pauseFeed}, {1, (*run).pauseFeedThroughEvent},
		},
		{{1, (*run).configurePush}, {7, (*run).usePush}, {7, (*run).useFeedPush}},
		{{5, (*run).moveTopic}},
		{{12, (*run).transact}, {1, (*run).timeOutTransaction}},
		{{12, (*run).writeKey}, {6, (*run).appendToTable}, {2, (*run).compactByKey}},
		{
			{4, (*run).idle}, {4, (*run).hibernate}, {2, (*run).applyRetention}, {2, (*run).expireStream}, {1, (*run).retainBytes},
			{1, (*run).evictProducers}, {2, (*run).holdJobs},
		},
		{{4, (*run).hurtBroker}, {2, (*run).outage}, {1, (*run).restartAll}, {1, (*run).produceThroughFault}, {2, (*run).sleepThroughFold}},
		{{4, (*run).impairBroker}},
		{{2, (*run).moveShard}, {1, (*run).drainBroker}, {2, (*run).drainInOutage}, {1, (*run).repairSoundShard}, {1, (*run).confirm}},
		{{3, (*run).takeSnapshot}, {1, (*run).deleteSnapshot}, {4, (*run).undelete}},
		{
			{1, (*run).restoreLatest}, {2, (*run).restoreSnapshot},
			{2, (*run).eraseAndLoseCluster}, {1, (*run).restorePart}, {1, (*run).restoreWithoutSnapshot},
			{1, (*run).restoreAfterCleanStop}, {2, (*run).restoreBehindConsumers}, {2, (*run).restoreBehindWorkers},
			{2, (*run).copyBackup}, {1, (*run).damageDerivable}, {1, (*run).damageRecord},
			{1, (*run).loseMajority}, {1, (*run).restoreWithLogs}, {1, (*run).useIncompleteSnapshot},
		},
	}
}

type step struct {
	do   func(*run)
	seed uint64
}

type history struct {
	seed  uint64
	steps []step
	twins feed.Twins // Only the target in memory has them.
	flags []string   // Further flags of the brokers in memory.
}

// burstEvery is the number of steps from one burst to the next.
const burstEvery = 30

func generate(seed uint64, length int) history {
	random := rand.New(rand.NewPCG(seed, 0))
	var deck []operation
	for i, operations := range features() {
		emphasis := []int{1, 1, 2, 5}[random.IntN(4)]
		if i == 0 {
			emphasis = 2 // Every other feature needs streams and records.
		}
		for _, o := range operations {
			deck = append(deck, slices.Repeat([]operation{o}, o.weight*emphasis)...)
		}
	}
	h := history{seed: seed}
	for i := range length {
		do := deck[random.IntN(len(deck))].do
		if i < 3 {
			do = (*run).createStream
		} else if i%burstEvery == burstEvery/2 {
			do = (*run).burst
		}
		h.steps = append(h.steps, step{do, random.Uint64()})
	}
	return h
}

// shorten removes steps while the rest still fails, until none can go or the time is up.
func shorten[T any](steps []T, limit time.Duration, fails func([]T) bool) []T {
	deadline := time.Now().Add(limit)
	for size := (len(steps) + 1) / 2; size > 0; {
		before := len(steps)
		for end := len(steps); end > 0 && time.Now().Before(deadline); end -= size {
			if fewer := slices.Concat(steps[:max(0, end-size)], steps[end:]); fails(fewer) {
				steps = fewer
			}
		}
		if size > 1 || len(steps) == before {
			size /= 2
		}
	}
	return steps
}

func TestShortenKeepsOnlyTheStepsThatMatter(t *testing.T) {
	steps := make([]int, 80)
	for i := range steps {
		steps[i] = i
	}
	want := []int{0, 17, 18, 79}
	got := shorten(steps, time.Hour, func(steps []int) bool {
		return !slices.ContainsFunc(want, func(n int) bool { return !slices.Contains(steps, n) })
	})
	if !slices.Equal(got, want) {
		t.Errorf("shortened history = %v, want %v", got, want)
	}
}
