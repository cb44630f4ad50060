package broker

import (
	"unique"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// streamFacts is what a shard keeps of its stream even at rest: the settings in effect, and enough
// to put the stream's row into an archive mark without asking the catalog.
type streamFacts struct {
	common  unique.Handle[commonFacts]
	created meta.Micros
	request string
}

// commonFacts is the part that most streams have in common, and that is therefore kept once.
type commonFacts struct {
	own, effective catalog.StreamConfig
	shards         uint32
	updated        meta.Micros // Most streams are never updated.
}

func factsOf(st *Stream) streamFacts {
	return streamFacts{unique.Make(commonFacts{st.Config, st.Effective, st.Shards, st.Updated}), st.Created, st.Request}
}

func (f *streamFacts) known() bool { return f.common != unique.Handle[commonFacts]{} }

// row returns the row of a shard's stream without its revision, or false if it was never read.
func (f *streamFacts) row(id meta.ShardID) (catalog.StreamRow, bool) {
	if !f.known() {
		return catalog.StreamRow{}, false
	}
	c := f.common.Value()
	return catalog.StreamRow{Name: id.Stream, Incarnation: id.Incarnation, Shards: c.shards, Config: c.own, Created: f.created, Updated: c.updated, Request: f.request}, true
}
