package group

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"
)

func simulatedClaims(metadata, _ []byte) (owned map[string][]uint32, plain bool) {
	err := json.Unmarshal(metadata, &owned)
	return owned, err == nil
}

// cooperativeShares deals out the shards, except those that another member has to release first.
func cooperativeShares(members []ClassicMember) map[string]Share {
	shares := map[string]Share{}
	for i, m := range members {
		shards := map[string][]uint32{}
		for n := i; n < 8; n += len(members) {
			stream, shard := []string{"a", "b"}[n/4], uint32(n%4)
			if !slices.ContainsFunc(members, func(other ClassicMember) bool {
				owned, _ := simulatedClaims(other.Offers[0].Metadata, nil)
				return other.ID != m.ID && slices.Contains(owned[stream], shard)
			}) {
				shards[stream] = append(shards[stream], shard)
			}
		}
		shares[m.ID] = Share{Shards: shards}
	}
	return shares
}

func (s *incrementalSim) beatAs(ctx context.Context, b Beat) (BeatResult, error) {
	b.Guard, b.Resolve = anyone, fourShards
	return s.coordinator().Beat(ctx, b)
}

// rejoin updates the caller, and returns its share.
func (s *incrementalSim) rejoin(ctx context.Context, c *ClassicCaller, owned map[string][]uint32) (share []Holding, _ error) {
	r := s.request(c.Member)
	r.Member.Streams, r.Owned = []string{"a", "b"}, owned
	r.Member.Offers[0].Metadata, _ = json.Marshal(owned)
	j, err := s.coordinator().JoinClassic(ctx, r)
	if errors.Is(err, ErrIncremental) {
		b, _ := r.AsBeat()
		out, failed := s.beatAs(ctx, b)
		j, err = Joined{Member: out.Member, Generation: out.Epoch}, failed
	}
	if err != nil {
		return nil, err
	}
	*c = s.caller(j)
	synced, err := s.coordinator().SyncClassic(ctx, ClassicSync{ClassicCaller: *c, Guard: anyone, Shares: cooperativeShares(j.Members)})
	for stream, shards := range synced.Share.Shards {
		share = append(share, Holding{Stream: stream, Shards: shards})
	}
	return share, err
}

// liveClassic is the life of one process of a classic member, which is eager or cooperative.
func (s *incrementalSim) liveClassic(ctx context.Context, rng *rand.Rand, i int) {
	defer s.take(i, nil, time.Time{})
	var c ClassicCaller
	var share []Holding
	var owned map[string][]uint32
	for eager, joins := rng.IntN(2) == 0, true; ctx.Err() == nil && (s.calm.Load() || rng.IntN(60) > 0); {
		var err error
		until, before := time.Now().Add(testSession), owned
		if joins {
			if eager {
				owned, before = s.take(i, nil, until), nil
			}
			share, err = s.rejoin(ctx, &c, owned)
			joins = err != nil
		} else {
			var out BeatResult
			if err = s.coordinator().HeartbeatClassic(ctx, c, anyone); errors.Is(err, ErrIncremental) {
				out, err = s.beatAs(ctx, c.AsBeat())
			}
			joins = err != nil || out.Rejoin
		}
		if errors.Is(err, ErrUnknownMember) {
			return
		}
		time.Sleep(time.Duration(1+rng.IntN(3000)) * time.Millisecond)
		if err == nil {
			owned = s.take(i, share, until)
		}
		for stream, shards := range before { // A member joins again when it has released a shard.
			joins = joins || slices.ContainsFunc(shards, func(shard uint32) bool { return !slices.Contains(owned[stream], shard) })
		}
	}
}

// Rows: G1
func TestMembersOfBothProtocolsNeverShareAShardAndSettleAfterFaults(t *testing.T) {
	for seed := range uint64(6) {
		if overlaps := simulateIncremental(t, seed, intact, true); overlaps > 0 {
			t.Errorf("seed %d: two members processed a shard at once %d times, want never", seed, overlaps)
		}
	}
}

func TestStoredFormatOfAMixedGroup(t *testing.T) {
	stored, err := os.ReadFile("testdata/level-4/records-mixed.ndjson")
	if err != nil {
		t.Fatal(err)
	}
	lines := bytes.Fields(stored)
	r, err := decodeRecord(lines[0])
	if err != nil || !bytes.Equal(r.encode(), lines[0]) {
		t.Fatalf("the stored record is now encoded as %s, %v", r.encode(), err)
	}
	m := newMachine(1, 8, intact)
	m.apply(time.Time{}, r, 1)
	if got := (record{1, m.toClassic(r.Group.Name)}).encode(); !bytes.Equal(got, lines[1]) {
		t.Errorf("its classic form is %s, want %s", got, lines[1])
	}
}
