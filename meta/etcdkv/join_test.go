package etcdkv

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.uber.org/zap"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/meta"
)

// Members start at random times, and each request for a ballot may fail or return an old
// answer. Exactly one token must win.
func TestOneTokenWins(t *testing.T) {
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 0))
		size, now := 2+random.IntN(4), time.Now()
		members, won := make([]*election, size), map[int]bool{}
		seen := make([]map[int]ballot, size) // answers of each member's current survey
		for range 2000 {
			i, j := random.IntN(size), random.IntN(size)
			switch {
			case members[i] == nil && random.IntN(8) == 0:
				members[i], seen[i] = &election{own: ballot{Voter: fmt.Sprint("m", i)}, size: size}, map[int]ballot{}
				members[i].step(nil, now)
			case members[i] == nil, won[i]:
			case i != j && members[j] != nil && !won[j]:
				seen[i][j] = members[j].own
			case i == j:
				var answers []answer
				for _, b := range seen[i] {
					answers = append(answers, answer{ballot: &b})
				}
				clear(seen[i])
				if members[i].step(answers, now) {
					won[i] = true
				}
			}
		}
		if len(won) != 1 {
			t.Fatalf("seed %d: %d of %d members won, want 1", seed, len(won), size)
		}
	}
}

func TestVoteIsReleasedWhenTheCandidateIsGone(t *testing.T) {
	now := time.Now()
	e := election{own: ballot{Voter: "b"}, size: 3}
	e.step([]answer{{ballot: &ballot{Voter: "a", Candidate: "a", Token: "A"}}}, now)
	if e.step(nil, now.Add(voteTimeout/2)); e.own.Token != "A" {
		t.Errorf("token after a short silence = %q, want the candidate's", e.own.Token)
	}
	if e.step(nil, now.Add(voteTimeout)); e.own.Candidate != "b" || e.own.Token == "A" {
		t.Errorf("ballot after a long silence = %+v, want a candidacy with a new token", e.own)
	}
}

func TestAdmit(t *testing.T) {
	const a, b, c = "http://127.0.0.1:1", "http://127.0.0.1:2", "http://127.0.0.1:3"
	opt := Options{Name: "c", Network: &Network{Members: map[string]string{"a": a, "b": b, "c": c}}}
	member := func(id types.ID, peer string, clients ...string) *membership.Member {
		return &membership.Member{ID: id, RaftAttributes: membership.RaftAttributes{PeerURLs: []string{peer}}, Attributes: membership.Attributes{ClientURLs: clients}}
	}
	list := func(from string, cluster types.ID, more ...*membership.Member) answer {
		return answer{url: from, cluster: cluster, members: append([]*membership.Member{member(1, a, a), member(2, b, b)}, more...)}
	}
	added, ran := member(4, c), member(3, c, c)
	legacyCluster, legacyID := derivedIDs(opt, legacyToken)
	for name, test := range map[string]struct {
		lists       []answer
		early, late string
	}{
		"added":                          {[]answer{list(a, 9, added), list(b, 9, added)}, "join", "join"},
		"not added":                      {[]answer{list(a, 9), list(b, 9)}, "wait", "not one of them"},
		"lost its files":                 {[]answer{list(a, 9, ran), list(b, 9, ran)}, "wait", "lost its files"},
		"first list lacks it":            {[]answer{list(a, 9), list(b, 9, added)}, "wait", "wait"},
		"second list lacks it":           {[]answer{list(a, 9, added), list(b, 9)}, "wait", "join"},
		"first list has its predecessor": {[]answer{list(a, 9, ran), list(b, 9, added)}, "wait", "wait"},
		"one list missed its start":      {[]answer{list(a, 9, member(3, c)), list(b, 9, ran)}, "wait", "lost its files"},
		"old catalog answers first":      {[]answer{list(a, 8, ran), list(b, 9, added)}, "wait", "wait"},
		"old catalog answers second":     {[]answer{list(a, 9, added), list(b, 8, ran)}, "join", "join"},
		"created by the first release":   {[]answer{list(a, legacyCluster, member(legacyID, c))}, "token varve", "token varve"},
	} {
		for final, want := range map[bool]string{false: test.early, true: test.late} {
			got := "wait"
			switch how, err := admit(opt, test.lists, knownTokens(nil, ""), final); {
			case err != nil:
				got = err.Error()
			case how != nil && how.join != 0:
				got = "join"
			case how != nil:
				got = "token " + how.token
			}
			if !strings.Contains(got, want) {
				t.Errorf("%s, final %v: got %q, want %q", name, final, got, want)
			}
		}
	}
}

// A member that has started etcd alone cannot be joined, because it has no leader. The second
// member must know its token: that of the first release, or one that it voted for before a restart.
func TestSecondMemberKnowsTheToken(t *testing.T) {
	for _, token := range []string{legacyToken, "voted for"} {
		t.Run(token, func(t *testing.T) {
			var urls []url.URL
			for range 4 {
				address, err := loopback.Hold()
				if err != nil {
					t.Fatal(err)
				}
				urls = append(urls, url.URL{Scheme: "http", Host: address})
			}
			members := map[string]string{"m0": urls[1].String(), "m1": urls[3].String()}
			options := func(i int) Options {
				return Options{
					Dir: t.TempDir(), Name: fmt.Sprint("m", i), NoSync: true, SegmentBytes: 256 << 10, Tick: 30 * time.Millisecond,
					Network: &Network{ListenClients: urls[2*i].String(), ListenPeers: urls[2*i+1].String(), Members: members},
				}.withDefaults()
			}
			first, err := startEtcd(options(0), zap.NewNop(), beginning{members: members, token: token}, urls[0], urls[1])
			if err != nil {
				t.Fatal(err)
			}
			defer first.abort()
			second := options(1)
			if token != legacyToken {
				if err := saveVote(second, token); err != nil {
					t.Fatal(err)
				}
			}
			s, err := Open(t.Context(), second)
			if err != nil {
				t.Fatal(err)
			}
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestOnlyCorruptionIsCalledCorruption(t *testing.T) {
	for _, test := range []struct {
		why            error
		fresh, corrupt bool
	}{
		{errors.New("walpb: crc mismatch"), false, true},
		{errors.New("expected IP in URL for binding"), true, false},
		{errors.New("cannot access data directory: mkdir x: permission denied"), false, false},
		{errors.New("open db: read-only file system"), false, false},
		{errors.New("open db: too many open files"), false, false},
		{errors.New("rename wal.tmp wal: device or resource busy"), false, false},
		{meta.Errorf(meta.ErrUnavailable, "not ready: %w", context.DeadlineExceeded), false, false},
	} {
		if err := refusal("dir", test.why, test.fresh); errors.Is(err, meta.ErrCorrupt) != test.corrupt || strings.Contains(err.Error(), "damaged") != test.corrupt {
			t.Errorf("%v: got %v, want corruption = %v", test.why, err, test.corrupt)
		}
	}
}

// A full disk or a crash can end a first start after etcd has created its log and before it
// has written the first entry.
func TestStartAfterAFailedFirstStart(t *testing.T) {
	opt := Options{Dir: t.TempDir(), NoSync: true, SegmentBytes: 256 << 10, Tick: 10 * time.Millisecond}.withDefaults()
	server, err := etcdserver.NewServer(serverConfig(opt, zap.NewNop()))
	if err != nil {
		t.Fatal(err)
	}
	server.Cleanup()
	// The abandoned server keeps its log locked, so the next start uses a copy.
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(opt.Dir)); err != nil {
		t.Fatal(err)
	}
	opt.Dir = dir
	s, err := Open(t.Context(), opt)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
