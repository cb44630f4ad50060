package planner

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/feature/group"
	"github.com/varve-io/varve/services/internal/feature/transaction"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
)

// chooseSettings gives a restored stream its row, and decides whether expiry must wait for an operator.
func (p *Plan) chooseSettings(s *Stream) {
	empty := !slices.ContainsFunc(s.Shards, func(sh *Shard) bool { return sh.Mark != 0 })
	// The records of a revived stream are written again, so all of them must be readable.
	broken := s.Fate == revived && slices.ContainsFunc(s.Shards, func(sh *Shard) bool { return sh.Damage != nil })
	if broken {
		p.lose("the dead letters in %s are not restored, because their objects are damaged", s.Name)
	}
	if broken || empty && s.recorded == nil && s.wasLeftOut == nil {
		s.Fate = ignored
		return
	}
	doubt := cmp.Or(p.chooseRow(s), p.doubtAbout(s))
	if row := s.Row; s.unpromoted(&row) { // Only its manifests say so, because the journal is lost or it is to be adopted.
		s.Fate, s.recorded = discarded, &row
		s.Row = catalog.StreamRow{Incarnation: s.Incarnation}
		return
	}
	if s.Row.Config.Migration.Copying() { // The promotion is proven, but its row is lost.
		s.Row.Config.Migration = catalog.MigrationConfig{}
	}
	if p.Unconfirmed = cmp.Or(p.Unconfirmed, p.gap); s.Name.Internal() {
		return
	}
	ns := s.Name.Namespace
	if _, known := p.defaults[ns]; !known {
		p.defaults[ns] = catalog.StreamConfig{}
		p.settings.Namespaces = append(p.settings.Namespaces, catalog.NamespaceRow{Name: ns, Created: s.Row.Created})
	}
	config := s.Row.Config.Over(p.defaults[ns])
	if p.Exact && doubt == "" && keepsLess(config, s.recorded.Config.Over(p.newestDefaults[ns])) {
		doubt = fmt.Sprintf("stream %s had a shorter retention in snapshot %s than afterwards", s.Name, p.Snapshot.ID)
	}
	p.Unconfirmed = cmp.Or(p.Unconfirmed, doubt)
	// The defaults of compaction remove only what newer records have replaced.
	if keepsLess(config, catalog.StreamConfig{Compact: config.Compact && !config.CompactionChanged}.Over(catalog.StreamConfig{})) {
		p.limited, p.Expires = true, p.Expires || doubt != ""
	}
}

// leaveOut records what an adoption needs to know of a stream that is not restored.
func (p *Plan) leaveOut(s *Stream) {
	l := catalog.LeftOut{Name: s.Name, Incarnation: s.Incarnation, Discarded: s.Fate == discarded, Bases: s.bases, Unproven: p.doubtAbout(s) != ""}
	var config catalog.StreamConfig
	if s.recorded != nil {
		l.Row, config = catalog.EncodeStream(*s.recorded), s.recorded.Config
	}
	ns := s.Name.Namespace
	l.Unproven = l.Unproven || p.Exact && keepsLess(config.Over(p.defaults[ns]), config.Over(p.newestDefaults[ns]))
	l.Timelines = map[uint32]meta.Timeline{}
	for _, sh := range s.Shards {
		if t := recordable(sh.current); len(t.Forks) > 0 {
			l.Timelines[sh.Of.Shard] = t
		}
	}
	s.LeftOut = &l
}

func defaultsOf(namespaces []catalog.NamespaceRow) map[string]catalog.StreamConfig {
	defaults := make(map[string]catalog.StreamConfig, len(namespaces))
	for _, n := range namespaces {
		defaults[n.Name] = n.Config.Defaults
	}
	return defaults
}

// keepsLess reports whether the first settings may remove records that the second keep.
func keepsLess(a, b catalog.StreamConfig) bool {
	tighter := func(x, y int64) bool { return x > 0 && (y == 0 || x < y) }
	return tighter(int64(a.RetentionAge), int64(b.RetentionAge)) || tighter(a.RetentionBytes, b.RetentionBytes) ||
		tighter(a.RetentionRecords, b.RetentionRecords) || a.KafkaRules && !b.KafkaRules ||
		a.Compact && (!b.Compact || a.CompactionLag < b.CompactionLag || a.DeleteRetention < b.DeleteRetention)
}

// doubtAbout says why the recorded settings of a stream may not be its newest, or returns "".
func (p *Plan) doubtAbout(s *Stream) string {
	switch j := p.Journal; {
	case s.wasLeftOut != nil && s.wasLeftOut.Unproven:
		return fmt.Sprintf("the settings of stream %s were not proven to be the newest when a restore left it out", s.Name)
	case p.opts.Goal == ToAdopt:
		return ""
	case p.IsCopy():
		return "a backup copy has the settings of its snapshot, which may have been changed afterwards"
	case j.Doubt == "" && j.Generation < p.Newest:
		return fmt.Sprintf("the bucket has no journal of the settings of generation %d", p.Newest)
	default:
		return cmp.Or(j.Doubt, j.Unconfirmed)
	}
}

func updated(row *catalog.StreamRow) meta.Micros {
	if row == nil {
		return 0
	}
	return row.Updated
}

// chooseRow sets a stream's row. It says why that is a guess, or returns "".
func (p *Plan) chooseRow(s *Stream) (doubt string) {
	incarnation := s.Row.Incarnation
	archived, shards, agree := s.archivedRow()
	if p.gap == "" && updated(archived) > updated(s.recorded) {
		p.gap = fmt.Sprintf("records of stream %s were archived with newer settings than the journal has", s.Name)
	}
	current := p.Journal.Doubt == "" && p.Journal.Generation >= p.Newest && (s.wasLeftOut == nil || !s.wasLeftOut.Unproven)
	switch {
	case p.Exact:
		s.Row, shards = *s.captured, 0
	case updated(archived) > updated(s.recorded):
		s.Row = *archived
	case s.recorded != nil && (current || archived == nil || archived.Updated < s.recorded.Updated):
		s.Row = *s.recorded
	case archived != nil:
		s.Row = *archived
		if current && !agree {
			doubt = fmt.Sprintf("the shards of stream %s disagree about its retention, and the journal lacks it", s.Name)
		}
	default:
		s.Row = catalog.StreamRow{Name: s.Name, Shards: 1, Created: meta.Micros(s.Incarnation), Request: "restore"}
		doubt = fmt.Sprintf("nothing records the settings of stream %s, so it has the defaults", s.Name)
		if !s.Name.Internal() && (!current || shards > 1) {
			p.Notices = append(p.Notices, doubt)
		}
	}
	// The chosen settings replace all others, also if they are those of a snapshot.
	s.Row.Updated = max(updated(s.recorded), updated(archived))
	if s.recorded != nil && !p.Exact {
		shards = max(shards, s.recorded.Shards)
	}
	// Old logs show only the shards that were in use, but the coordinators need all of theirs.
	switch s.Name {
	case meta.InternalStream(transaction.LogName):
		shards = transaction.Partitions
	case meta.InternalStream(group.LogName):
		shards = group.Partitions
	}
	s.Row.Incarnation, s.Row.Shards = incarnation, max(s.Row.Shards, shards)
	for n := uint32(len(s.Shards)); n < s.Row.Shards; n++ {
		sh := s.shard(n)
		sh.current = p.currentOf(sh)
		p.branch(sh)
	}
	return doubt
}

// archivedRow returns the row that was updated last, or else that of the shard that was appended to last, among the shards
// whose marks or rows are later than the recorded ones. Shards is the highest number that those give.
func (s *Stream) archivedRow() (newest *catalog.StreamRow, shards uint32, agree bool) {
	var at meta.Micros
	agree = true
	for _, sh := range s.Shards {
		if sh.Mark == 0 {
			continue
		}
		shards = max(shards, sh.Of.Shard+1)
		row, err := catalog.DecodeStream(sh.Row)
		if err != nil || row.Name != s.Name || row.Incarnation != s.Incarnation {
			continue
		}
		if s.recorded != nil && sh.Chosen == markOf(sh.expected) && row.Updated <= s.recorded.Updated {
			continue
		}
		shards = max(shards, row.Shards)
		if newest != nil && (keepsLess(row.Config, newest.Config) || keepsLess(newest.Config, row.Config)) {
			agree = false
		}
		if newest == nil || cmp.Or(cmp.Compare(row.Updated, newest.Updated), cmp.Compare(sh.Newest, at)) > 0 {
			newest, at = &row, sh.Newest
		}
	}
	return newest, shards, agree
}

// checkClosed opens the row of a stream if the close of any shard has not reached the bucket.
func (c *checker) checkClosed(ctx context.Context, s *Stream) error {
	if !s.Row.Config.Closed {
		return nil
	}
	closed := func(ctx context.Context, sh *Shard) (bool, error) {
		if s.captured != nil && s.captured.Config.Closed && !sh.unreached && sh.Changed == nil && len(sh.Losses) == 0 {
			return true, nil
		}
		m, err := sh.manifest(ctx, c.store)
		return m != nil && replica.EncodesClosed(m.State), err
	}
	for is, err := range tiering.Scan(ctx, c.bulk, slices.Values(s.restoredShards()), nil, closed) {
		if err != nil && !damaged(err) {
			return err
		}
		s.Row.Config.Closed = s.Row.Config.Closed && is
	}
	return nil
}

// manifest returns the manifest with which a shard continues, or nil.
func (sh *Shard) manifest(ctx context.Context, store *tiering.Store) (*tiering.Manifest, error) {
	if sh.Changed != nil || sh.Mark == 0 {
		return sh.Changed, nil
	}
	return store.LoadManifest(ctx, sh.Of, sh.Chosen)
}
