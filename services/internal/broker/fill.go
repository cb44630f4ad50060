package broker

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/limit/fill"
	"github.com/varve-io/varve/services/internal/replica"
)

// ruleSet says by which rules the batches of a shard were judged since it was opened here. The table of producers does not record that.
type ruleSet struct{ strict, relaxed bool }

func (r *ruleSet) note(p *replica.Propose) {
	if p.Kind == replica.ProposeBatch {
		r.strict, r.relaxed = r.strict || !p.Relaxed, r.relaxed || p.Relaxed
	}
}

// SurveyLimits adds the limits of every open shard, and that of their states in the log.
func (b *Broker) SurveyLimits(to *fill.Survey) {
	for _, s := range b.shards.unsorted() {
		s.survey(to)
	}
	b.archiver.Survey(to)
}

func (s *shard) survey(to *fill.Survey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone != nil {
		return
	}
	producers := 0 // Only the leader knows the current setting.
	if s.serving.Load() {
		producers = int(s.config().ProducersMax)
	}
	s.durable.Survey(to, s.id, producers, s.rules.strict && !s.rules.relaxed)
}

// IndexBytes returns the limit of a shard's table index, or 0 if the shard is not open here.
func (b *Broker) IndexBytes(id meta.ShardID) int64 {
	s := b.shards.find(id)
	if s == nil {
		return 0
	}
	return s.indexBytes()
}

func (s *shard) indexBytes() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.config().IndexBytes
}
