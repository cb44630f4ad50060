package bench

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/uuid"
	miniogo "github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/store/minio"
	"github.com/varve-io/varve/infra/testkit/front"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/s3"
	"github.com/varve-io/varve/tiering/segment"
)

// objects is a real MinIO, a client of another make, and what is asked of it through a front.
type objects struct {
	*minio.Server
	front  *front.Front
	client *miniogo.Client
	url    string // through the front
}

const bucketName = "bench"

func newObjects(b *testing.B) *objects {
	o := &objects{}
	var err error
	if o.Server, err = minio.Start(b.Context(), minio.Options{Dir: b.TempDir()}); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(o.Kill)
	if err := o.MakeBucket(b.Context(), bucketName); err != nil {
		b.Fatal(err)
	}
	if o.client, err = o.Client(); err != nil {
		b.Fatal(err)
	}
	if o.front, err = front.New(o.Endpoint(), bucketName, ""); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = o.front.Close() })
	if o.url, err = o.front.Before(o.URL(bucketName, "")); err != nil {
		b.Fatal(err)
	}
	return o
}

// list returns keys and sizes below a folder.
func (o *objects) list(b *testing.B, folder string) (all []miniogo.ObjectInfo) {
	for info := range o.client.ListObjects(b.Context(), bucketName, miniogo.ListObjectsOptions{Prefix: folder, Recursive: true}) {
		if info.Err != nil {
			b.Fatal(info.Err)
		}
		all = append(all, info)
	}
	return all
}

// left writes what a cluster that is gone has left in a bucket.
type left struct {
	b     *testing.B
	o     *objects
	store *tiering.Store
	batch []byte // of one record
	at    meta.Micros
}

func newLeft(b *testing.B, o *objects) *left {
	objects, err := s3.Open(b.Context(), o.URL(bucketName, ""), s3.Options{AccessKey: o.AccessKey(), SecretKey: o.SecretKey()})
	if err != nil {
		b.Fatal(err)
	}
	l := &left{b: b, o: o, at: meta.Micros(time.Now().UnixMicro())}
	if l.store, err = tiering.New(tiering.Options{Bucket: objects, Cluster: meta.ClusterID{1}}); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = l.store.Close(); _ = objects.Close() })
	if _, err := l.store.Ownership().Claim(b.Context(), tiering.ClaimOptions{Level: catalog.Level}); err != nil {
		b.Fatal(err)
	}
	var codec batch.Codec
	encoded, err := codec.Encode([]batch.Record{{Value: make([]byte, 64<<10-100), Time: l.at.Time().UnixMilli()}}, batch.None, batch.NoProducer())
	if err != nil {
		b.Fatal(err)
	}
	l.batch = encoded
	return l
}

// shard is one whose log is an opening entry and a batch, and the segment that has them.
func (l *left) shard(name string) (stream catalog.StreamRow, state []byte, ref meta.SegmentRef, err error) {
	stream = catalog.StreamRow{Name: meta.StreamName{Namespace: "bench", Name: name}, Incarnation: meta.Incarnation(l.at), Shards: 1, Created: l.at}
	list := []entry.Entry{
		{Header: l.head(entry.Open, 1, 0), Payload: entry.OpenPayload{Leader: meta.Member{Broker: "gone"}}.Encode()},
		{Header: l.head(entry.Batch, 2, 0), Payload: l.batch},
	}
	fold, err := replica.NewRefold(nil, time.Hour)
	for i := range list {
		if err == nil {
			err = fold.Apply(&list[i])
		}
	}
	if err != nil {
		return stream, nil, ref, err
	}
	state = fold.State().Encode()
	ref, err = l.store.UploadSegment(l.b.Context(), tiering.Sealed{
		Identity: segment.Identity{Shard: stream.Shard(0), Level: 1, Lineage: lineage, Epoch: 1, FirstLSN: 1, NextLSN: 3},
		Vector:   vector, State: state, Entries: walk(list),
	})
	return stream, state, ref, err
}

var (
	lineage = meta.NewLineage(1, 0)
	vector  = meta.Vector{{Epoch: 1, LSN: 1}}
)

func (l *left) head(kind entry.Kind, lsn meta.LSN, offset meta.Offset) entry.Header {
	return entry.Header{Kind: kind, Level: 1, Lineage: lineage, Epoch: 1, LSN: lsn, Offset: offset, Time: l.at}
}

// short leaves that many streams of one segment.
func (l *left) short(streams int) {
	var making errgroup.Group
	making.SetLimit(32)
	for i := range streams {
		making.Go(func() error {
			stream, state, ref, err := l.shard(fmt.Sprintf("short-%d", i))
			if err != nil {
				return err
			}
			_, err = l.manifest(stream, nil, state, ref)
			return err
		})
	}
	if err := making.Wait(); err != nil {
		l.b.Fatal(err)
	}
}

// manifest writes the one that adds a segment to its parent.
func (l *left) manifest(stream catalog.StreamRow, parent *tiering.Manifest, state []byte, ref meta.SegmentRef) (*tiering.Manifest, error) {
	p := &entry.MarkPayload{Start: ref.FirstLSN, End: ref.NextLSN, Level: 1, Row: catalog.EncodeStream(stream), State: state, Segment: &ref}
	if parent != nil {
		p.Parent = parent.Mark
	}
	step, err := tiering.Next(stream.Shard(0), parent, l.head(entry.Mark, ref.NextLSN, ref.NextOffset), p, vector)
	if err != nil {
		return nil, err
	}
	return step.Manifest, l.store.PutManifest(l.b.Context(), step)
}

// long leaves a stream that lists that many segments, of which only the first is there.
// Manifests are written where a list is full, and at the end.
func (l *left) long(segments int) (absent []meta.SegmentRef) {
	stream, state, ref, err := l.shard("long")
	if err != nil {
		l.b.Fatal(err)
	}
	var m *tiering.Manifest
	for i := 1; i <= segments; i++ {
		if i > 1 {
			absent = append(absent, ref)
		}
		if m == nil || len(m.Segments) == 1024 || i == segments {
			if m, err = l.manifest(stream, m, state, ref); err != nil {
				l.b.Fatal(err)
			}
		} else {
			m.Segments = append(m.Segments, ref)
			m.ArchivedEnd, m.NextOffset = ref.NextLSN, ref.NextOffset
		}
		ref.FirstLSN, ref.NextLSN = ref.NextLSN, ref.NextLSN+2 // a mark, and a batch
		ref.FirstOffset, ref.NextOffset = ref.NextOffset, ref.NextOffset+1
		ref.Key = tiering.SegmentKey{Shard: stream.Shard(0), Lineage: lineage, Epoch: 1, Base: ref.FirstLSN, ID: uuid.New()}.String()
	}
	return absent
}

// fill stores zeros in the place of segments, because a restore checks that they exist.
func (l *left) fill(refs []meta.SegmentRef) {
	var puts errgroup.Group
	puts.SetLimit(32)
	for _, ref := range refs {
		puts.Go(func() error {
			_, err := l.store.Bucket().Put(l.b.Context(), ref.Key, bucket.Bytes(make([]byte, ref.Size)), bucket.PutOptions{})
			return err
		})
	}
	if err := puts.Wait(); err != nil {
		l.b.Fatal(err)
	}
}
