package node

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/recovery/owner"
)

// The horizon is a time before which the bucket has all that the cluster has acknowledged. A restore sets
// groups and queues back to it. Every acknowledged entry is in the logs of a quorum, so it is enough to ask a
// majority of each shard's members for their oldest unarchived entry.

const (
	// archivePath takes an [archiveRequest]. Releases up to 0.5.0 do not know it.
	archivePath = "/varve.v1.PeerService/archive"
	// horizonEvery is the time between two attempts to advance the horizon, and horizonTimeout bounds each of their steps.
	horizonEvery, horizonTimeout = 30 * time.Second, 5 * time.Second
	maxArchiveMessage            = 8 << 20
)

type archiveRequest struct {
	// Recorded tells what the bucket has, so that the broker keeps what a restore needs.
	Recorded *broker.RecordedHorizon `json:"recorded,omitempty"`
	// QuorumsOf asks what a stop would do to the shards that the broker leads.
	QuorumsOf *broker.Departure `json:"quorums_of,omitempty"`

	Horizon   bool              `json:"horizon,omitempty"`
	Departure *broker.Departure `json:"departure,omitempty"`
}

type archiveAnswer struct {
	Member    meta.Member      `json:"member"`
	Stopping  bool             `json:"stopping"`
	Horizon   broker.Horizon   `json:"horizon"`
	Remainder broker.Remainder `json:"remainder"`
	Quorums   *broker.Quorums  `json:"quorums,omitempty"`

	row     catalog.BrokerRow
	earlier bool // The broker runs an earlier release, so the other fields are not set.
}

func (s *server) archiveAnswer(q archiveRequest) archiveAnswer {
	b := s.node.Broker
	a := archiveAnswer{Stopping: s.stopping.Load()}
	a.Member, _ = b.Identity()
	if q.Recorded != nil {
		b.NoteHorizon(*q.Recorded)
	}
	if q.QuorumsOf != nil {
		quorums := b.LedQuorums(*q.QuorumsOf)
		a.Quorums = &quorums
	}
	if q.Horizon {
		a.Horizon = b.Horizon()
	}
	if q.Departure != nil {
		a.Remainder = b.ArchiveFor(*q.Departure)
	}
	return a
}

// answerArchive serves [archivePath].
func (s *server) answerArchive(w http.ResponseWriter, r *http.Request) {
	if err := peer.Admit(r.Context(), ""); err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	var q archiveRequest
	if err := json.NewDecoder(io.LimitReader(r.Body, maxArchiveMessage)).Decode(&q); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(s.archiveAnswer(q)) // It fails only if the caller has gone.
}

func (r *remote) askArchive(ctx context.Context, of catalog.BrokerRow, q archiveRequest) (a archiveAnswer, _ error) {
	body, err := json.Marshal(q)
	if err != nil {
		return a, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, peer.BaseURL+archivePath, bytes.NewReader(body))
	if err != nil {
		return a, err
	}
	resp, err := r.dialer.Client(peer.Probe, of.ID, of.Addresses...).Do(req)
	if err != nil {
		return a, err
	}
	defer func() { _ = resp.Body.Close() }() // The connection is not used again.
	if resp.StatusCode >= http.StatusBadGateway {
		return a, fmt.Errorf("broker %s answered %s", of.ID, resp.Status)
	}
	if resp.StatusCode != http.StatusOK {
		return archiveAnswer{earlier: true}, nil
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxArchiveMessage)).Decode(&a); err != nil {
		return a, err
	}
	if a.Member.Broker != of.ID {
		return a, fmt.Errorf("broker %s answers at the address of %s", a.Member.Broker, of.ID)
	}
	return a, nil
}

// askArchives asks this broker and the given others at once, and returns the answers that arrive in time.
func (s *server) askArchives(ctx context.Context, timeout time.Duration, brokers []catalog.BrokerRow, q archiveRequest) []archiveAnswer {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	self, _ := s.node.Broker.Identity()
	var mu sync.Mutex
	var asking sync.WaitGroup
	var others []archiveAnswer
	for _, row := range brokers {
		if row.ID == self.Broker || len(row.Addresses) == 0 {
			continue
		}
		asking.Go(func() {
			a, err := s.remote.askArchive(ctx, row, q)
			if err != nil {
				return
			}
			a.row = row
			mu.Lock()
			defer mu.Unlock()
			others = append(others, a)
		})
	}
	own := s.archiveAnswer(q)
	own.row.ID = self.Broker
	asking.Wait()
	return append(others, own)
}

// horizonSurvey is what the brokers have said about the horizon.
type horizonSurvey struct {
	members    []meta.Member
	before     meta.Micros // It allows for the differences between their clocks.
	latest     meta.Micros // the highest of the clocks
	lastCommit meta.Micros
}

func (s *server) surveyHorizon(ctx context.Context, brokers []catalog.BrokerRow, recorded *broker.RecordedHorizon) (h horizonSurvey) {
	began := time.Now()
	answers := s.askArchives(ctx, horizonTimeout, brokers, archiveRequest{Horizon: true, Recorded: recorded})
	answers = slices.DeleteFunc(answers, func(a archiveAnswer) bool { return a.earlier })
	earliest := answers[0].Horizon.Now
	h.before = answers[0].Horizon.Before
	for _, a := range answers {
		h.members = append(h.members, a.Member)
		h.before = min(h.before, a.Horizon.Before)
		h.latest = max(h.latest, a.Horizon.Now)
		h.lastCommit = max(h.lastCommit, a.Horizon.LastCommit)
		earliest = min(earliest, a.Horizon.Now)
	}
	h.before -= h.latest - earliest + meta.Micros(time.Since(began).Microseconds())
	return h
}

// recordHorizon stores the result of a survey, if that has reached a majority of every shard.
func (s *server) recordHorizon(ctx context.Context, h horizonSurvey) (recorded bool) {
	ctx, cancel := context.WithTimeout(ctx, horizonTimeout)
	defer cancel()
	if h.before <= 0 {
		return false
	}
	placements, err := s.node.Broker.Census().Placements(ctx)
	if err != nil {
		return false
	}
	brokers := map[meta.BrokerID]bool{}
	for _, m := range h.members {
		brokers[m.Broker] = true
	}
	for _, p := range placements {
		answered := 0
		for _, m := range p.Row.Members {
			brokers[m.Broker] = true
			if slices.Contains(h.members, m) {
				answered++
			}
		}
		if 2*answered <= len(p.Row.Members) {
			return false
		}
	}
	store := s.node.Backend.Store
	return owner.Archived{Before: h.before, Brokers: len(brokers)}.Put(ctx, store.Bucket(), store.Ownership().Generation()) == nil
}

// advanceHorizon runs on every broker, and the first by name does the work. It writes nothing once the
// horizon has passed the last commit. Failures are not logged, because they only make a restore repeat more work.
func (s *server) advanceHorizon(ctx context.Context) error {
	var recorded meta.Micros
	var lastCommit meta.Micros
	self, _ := s.node.Broker.Identity()
	return job.Periodic{
		Name: job.Horizon, Delay: horizonEvery, Every: horizonEvery, Quiet: true,
		Pass: func(ctx context.Context) error {
			brokers := s.node.Broker.Registry().All()
			if slices.ContainsFunc(brokers, func(b catalog.BrokerRow) bool { return b.ID < self.Broker }) {
				return nil
			}
			h := s.surveyHorizon(ctx, brokers, &broker.RecordedHorizon{Before: recorded, LastCommit: lastCommit})
			lastCommit = max(lastCommit, h.lastCommit)
			if lastCommit == 0 || lastCommit < recorded || h.before <= recorded {
				return nil
			}
			defer job.Begin(ctx, job.Horizon)()
			if s.recordHorizon(ctx, h) {
				recorded = h.before
			}
			return nil
		},
	}.Run(ctx)
}
