package planner

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// EachFeed passes on the feeds that are restored or left out.
func (p *Plan) EachFeed(visit func(meta.StreamName, meta.Incarnation)) error {
	return p.streams.Each(func(s *Stream) (err error) {
		row := s.Row
		if s.LeftOut != nil && len(s.LeftOut.Row) > 0 {
			if row, err = catalog.DecodeStream(s.LeftOut.Row); err != nil {
				return err
			}
		}
		if row.Config.IsFeed() {
			visit(s.Name, s.Incarnation)
		}
		return nil
	})
}
