package planner

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
)

// chooseSettings gives each restored stream its row, and decides whether expiry must wait for an operator.
func (p *Plan) chooseSettings(ctx context.Context) error {
	p.restored = slices.DeleteFunc(p.restored, func(s *stream) bool {
		empty := !slices.ContainsFunc(s.shards, func(sh *Shard) bool { return sh.Mark != 0 })
		// The records of a revived stream are written again, so all of them must be readable.
		broken := s.fate == revived && slices.ContainsFunc(s.shards, func(sh *Shard) bool { return sh.damage != nil })
		if broken {
			p.lose("the dead letters in %s are not restored, because their objects are damaged", s.name)
		}
		return broken || empty && s.recorded == nil && s.leftOut == nil
	})
	defaults := p.defaults
	gap := p.journalGap()
	for i := range p.LeftOut {
		p.LeftOut[i].Unproven = p.LeftOut[i].Unproven || gap != ""
	}
	p.Unconfirmed = cmp.Or(p.doubtAbout(new(stream)), gap)
	for _, s := range p.restored {
		doubt := cmp.Or(p.chooseRow(s), p.doubtAbout(s), gap)
		if s.name.Internal() {
			continue
		}
		p.Streams++
		ns := s.name.Namespace
		if _, known := defaults[ns]; !known {
			defaults[ns] = catalog.StreamConfig{}
			p.settings.Namespaces = append(p.settings.Namespaces, catalog.NamespaceRow{Name: ns, Created: s.row.Created})
		}
		config := s.row.Config.Over(defaults[ns])
		if p.Exact && doubt == "" && keepsLess(config, s.recorded.Config.Over(p.newestDefaults[ns])) {
			doubt = fmt.Sprintf("stream %s had a shorter retention in snapshot %s than afterwards", s.name, p.Snapshot.ID)
		}
		p.Unconfirmed = cmp.Or(p.Unconfirmed, doubt)
		// The defaults of compaction remove only what newer records have replaced.
		p.Expires = p.Expires || doubt != "" && keepsLess(config, catalog.StreamConfig{Compact: config.Compact && !config.CompactionChanged}.Over(catalog.StreamConfig{}))
	}
	return forEach(ctx, parallel, p.restored, p.checkClosed)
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
		tighter(a.RetentionRecords, b.RetentionRecords) ||
		a.Compact && (!b.Compact || a.CompactionLag < b.CompactionLag || a.DeleteRetention < b.DeleteRetention)
}

// doubtAbout says why the recorded settings of a stream may not be its newest, or returns "".
func (p *Plan) doubtAbout(s *stream) string {
	switch j := p.Journal; {
	case s.leftOut != nil && s.leftOut.Unproven:
		return fmt.Sprintf("the settings of stream %s were not proven to be the newest when a restore left it out", s.name)
	case p.opts.Adopt != nil:
		return ""
	case p.isCopy():
		return "a backup copy has the settings of its snapshot, which may have been changed afterwards"
	case j.Doubt == "" && j.Generation < p.Newest:
		return fmt.Sprintf("the bucket has no journal of the settings of generation %d", p.Newest)
	default:
		return cmp.Or(j.Doubt, j.Unconfirmed)
	}
}

// journalGap says that the journal lacks a change, as in a plain copy of a live bucket, or returns "". It may
// then lack the changes of any other stream too.
func (p *Plan) journalGap() string {
	for _, s := range p.restored {
		if archived, _, _ := s.archivedRow(); updated(archived) > updated(s.recorded) {
			return fmt.Sprintf("records of stream %s were archived with newer settings than the journal has", s.name)
		}
	}
	return ""
}

func updated(row *catalog.StreamRow) meta.Micros {
	if row == nil {
		return 0
	}
	return row.Updated
}

// chooseRow sets a stream's row. It says why that is a guess, or returns "".
func (p *Plan) chooseRow(s *stream) (doubt string) {
	incarnation := s.row.Incarnation
	archived, shards, agree := s.archivedRow()
	current := p.Journal.Doubt == "" && p.Journal.Generation >= p.Newest && (s.leftOut == nil || !s.leftOut.Unproven)
	switch {
	case p.Exact:
		s.row, shards = *s.captured, 0
	case updated(archived) > updated(s.recorded):
		s.row = *archived
	case s.recorded != nil && (current || archived == nil || archived.Updated < s.recorded.Updated):
		s.row = *s.recorded
	case archived != nil:
		s.row = *archived
		if current && !agree {
			doubt = fmt.Sprintf("the shards of stream %s disagree about its retention, and the journal lacks it", s.name)
		}
	default:
		s.row = catalog.StreamRow{Name: s.name, Shards: 1, Created: meta.Micros(s.incarnation), Request: "restore"}
		doubt = fmt.Sprintf("nothing records the settings of stream %s, so it has the defaults", s.name)
		if !s.name.Internal() && (!current || shards > 1) {
			p.Notices = append(p.Notices, doubt)
		}
	}
	// The chosen settings replace all others, also if they are those of a snapshot.
	s.row.Updated = max(updated(s.recorded), updated(archived))
	if !slices.Contains(p.Features, catalog.FeatureRecovery) {
		s.row.Updated = 0
	}
	if s.recorded != nil && !p.Exact {
		shards = max(shards, s.recorded.Shards)
	}
	s.row.Incarnation, s.row.Shards = incarnation, max(s.row.Shards, shards)
	s.shard(s.row.Shards - 1)
	return doubt
}

// archivedRow returns the row that was updated last, or else that of the shard that was appended to last, among the shards
// whose marks or rows are later than the recorded ones. Shards is the highest number that those give.
func (s *stream) archivedRow() (newest *catalog.StreamRow, shards uint32, agree bool) {
	var at meta.Micros
	agree = true
	for _, sh := range s.shards {
		if sh.Mark == 0 {
			continue
		}
		shards = max(shards, sh.id.Shard+1)
		row, err := catalog.DecodeStream(sh.Row)
		if err != nil || (streamID{row.Name, row.Incarnation}) != s.streamID {
			continue
		}
		if s.recorded != nil && sh.chosen == markOf(sh.expected) && row.Updated <= s.recorded.Updated {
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
func (p *Plan) checkClosed(ctx context.Context, s *stream) error {
	for _, sh := range s.shards[:s.row.Shards] {
		captured := s.captured != nil && s.captured.Config.Closed && !sh.unreached && sh.changed == nil && len(sh.losses) == 0
		if !s.row.Config.Closed || captured {
			continue
		}
		m, err := p.manifest(ctx, sh)
		if err != nil && !damaged(err) {
			return err
		}
		s.row.Config.Closed = m != nil && replica.EncodesClosed(m.State)
	}
	return nil
}

// manifest returns the manifest with which a shard continues, or nil.
func (p *Plan) manifest(ctx context.Context, sh *Shard) (*tiering.Manifest, error) {
	if sh.changed != nil || sh.Mark == 0 {
		return sh.changed, nil
	}
	return p.store.LoadManifest(ctx, sh.id, sh.chosen)
}
