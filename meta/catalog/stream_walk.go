package catalog

import (
	"bytes"
	"context"
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// StreamShards is a stream and the rows of its shards, by number.
type StreamShards struct {
	Stream StreamRow
	Shards []ShardRow
	// Timelines are those of the shards that continue earlier lineages. [Streams.Each] sets them from format level 4 on.
	Timelines []ShardTimeline
}

// Size is about how many bytes of an encoded export the rows take.
func (s *StreamShards) Size() int {
	n := len(streamKey(s.Stream.Name)) + len(EncodeStream(s.Stream)) + 2
	for _, row := range s.Shards {
		n += len(shardKey(row.ID)) + len(encodeShard(row)) + 2
	}
	for _, t := range s.Timelines {
		op := t.put()
		n += len(op.Key) + len(op.Value) + 2
	}
	return n
}

// Each goes through all streams as of a revision, in the order of their shards'
// keys: by [Place]. It holds a page at a time. A pair with an error is the last;
// kvstore.ErrCompacted says that the revision is no longer kept.
func (x Streams) Each(ctx context.Context, at meta.Revision) iter.Seq2[StreamShards, error] {
	return func(yield func(StreamShards, error) bool) {
		w := streamWalk{c: x.c, at: at, known: map[meta.StreamName]StreamRow{}}
		var now StreamShards
		for row, err := range w.shards(ctx) {
			if err == nil && (row.ID.Stream != now.Stream.Name || row.ID.Incarnation != now.Stream.Incarnation) {
				if len(now.Shards) > 0 && !yield(now, nil) {
					return
				}
				now = StreamShards{}
				now.Stream, err = w.stream(ctx, row.ID)
			}
			if err == nil {
				var t ShardTimeline
				if t, err = w.timeline(ctx, row); len(t.Forks) > 0 {
					now.Timelines = append(now.Timelines, t)
				}
			}
			if err != nil {
				yield(StreamShards{}, err)
				return
			}
			now.Shards = append(now.Shards, row)
		}
		if len(now.Shards) > 0 {
			yield(now, nil)
		}
	}
}

// Place is where a stream stands in the order of [Streams.Each]: not that of names,
// as a shard's key goes on behind the name.
func Place(n meta.StreamName) string { return n.Escaped() + "/" }

// streamWalk reads streams/ and shards/ side by side.
type streamWalk struct {
	c     *Catalog
	at    meta.Revision
	after string                        // last key of streams/ that was read
	known map[meta.StreamName]StreamRow // read, and their shards not reached: names that begin others'

	cuts      []kvstore.KeyValue // the rest of a page of cuts/
	cutsAfter string             // the last key of cuts/ that was passed
	cutsRead  bool               // that page is the last
}

func (w *streamWalk) shards(ctx context.Context) iter.Seq2[ShardRow, error] {
	return func(yield func(ShardRow, error) bool) {
		r := kvstore.RangeRequest{Prefix: dirShards, Limit: 1000, Revision: w.at}
		for {
			p, err := w.c.kv.Range(ctx, r)
			for i := 0; err == nil && i < len(p.Items); i++ {
				var row ShardRow
				if row, err = decodeShard(p.Items[i]); err == nil && !yield(row, nil) {
					return
				}
			}
			if err != nil {
				yield(ShardRow{}, err)
				return
			}
			if !p.More {
				return
			}
			r.After = p.Items[len(p.Items)-1].Key
		}
	}
}

// stream finds the row that a shard belongs to.
func (w *streamWalk) stream(ctx context.Context, id meta.ShardID) (StreamRow, error) {
	for {
		if row, ok := w.known[id.Stream]; ok {
			delete(w.known, id.Stream)
			if row.Incarnation != id.Incarnation {
				break
			}
			return row, nil
		}
		p, err := w.c.kv.Range(ctx, kvstore.RangeRequest{Prefix: dirStreams, After: w.after, Limit: 1000, Revision: w.at})
		if err != nil {
			return StreamRow{}, err
		}
		if len(p.Items) == 0 {
			break
		}
		for _, kv := range p.Items {
			row, err := decodeStream(kv)
			if err != nil {
				return row, err
			}
			w.known[row.Name] = row
			w.after = kv.Key
		}
	}
	return StreamRow{}, meta.Errorf(meta.ErrCorrupt, "shard %s has no stream in the catalog", id)
}

// FindInExport looks one stream up in an encoded export whose checksum was verified,
// without decoding the others. ok is false when it isn't there.
func FindInExport(b []byte, n meta.StreamName) (found StreamShards, ok bool, err error) {
	at := lines(b, streamKey(n)+"\t")
	if len(at) == 0 {
		return found, false, nil
	}
	if found.Stream, err = decodeStream(at[0]); err != nil {
		return found, false, err
	}
	for _, kv := range lines(b, incarnationDir(found.Stream)) {
		if err := push(&found.Shards, kv, decodeExportedShard); err != nil {
			return found, false, err
		}
	}
	return found, true, nil
}

// lines finds the neighbouring lines of an encoded export that begin so.
func lines(b []byte, prefix string) (found []kvstore.KeyValue) {
	first := bytes.Index(b, []byte("\n"+prefix))
	if first < 0 {
		return nil
	}
	for line := range bytes.Lines(b[first+1:]) {
		if !bytes.HasPrefix(line, []byte(prefix)) {
			break
		}
		key, row, _ := bytes.Cut(bytes.TrimSuffix(line, []byte("\n")), []byte("\t"))
		found = append(found, kvstore.KeyValue{Key: string(key), Value: row})
	}
	return found
}
