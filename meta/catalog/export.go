package catalog

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/meta/kvstore"
)

// Export is the catalog at one revision, or a part of it: what a snapshot keeps. Leases,
// and what hangs on them, are not in it, nor are copies.
type Export struct {
	Revision   meta.Revision
	Cluster    Cluster
	Features   []string
	Tokens     []TokenRow
	Namespaces []NamespaceRow
	Quotas     []QuotaRow
	Streams    []StreamRow
	Tombstones []meta.Tombstone
	Shards     []ShardRow
	Progress   []Progress
	Timelines  []ShardTimeline
	Folded     Folded
	// Purged has the recorded purges, for a bucket without a journal.
	Purged []meta.Tombstone
}

// exportDirs are what an export holds, in the order an import writes it.
var exportDirs = [...]string{dirFeatures, dirTokens, dirNamespaces, dirQuotas, dirTombstones, dirPurged, dirStreams, dirShards, dirProgress, dirCuts}

// Settings reads the catalog at one revision, without the rows that can be as many as the streams. Those follow by
// [Tombstones.Each], [PurgedNames.Each] and [Streams.Each]. A compaction while it reads makes it start over.
func (c *Catalog) Settings(ctx context.Context) (Export, error) {
	for {
		e, err := c.settingsOnce(ctx)
		if !errors.Is(err, kvstore.ErrCompacted) {
			return e, err
		}
	}
}

func (c *Catalog) settingsOnce(ctx context.Context) (Export, error) {
	page, err := c.kv.Range(ctx, kvstore.RangeRequest{Prefix: keyCluster})
	if err != nil {
		return Export{}, err
	}
	e := Export{Revision: page.Revision}
	if len(page.Items) == 0 || page.Items[0].Key != keyCluster {
		return Export{}, meta.Errorf(meta.ErrNotFound, "the catalog has no cluster row")
	}
	if e.Cluster, err = decodeCluster(page.Items[0]); err != nil {
		return Export{}, err
	}
	e.Cluster.Level = c.Level()
	if e.Folded, err = c.Tombstones().Folded(ctx); err != nil { // It only grows, so a later one will do.
		return Export{}, err
	}
	for _, dir := range exportDirs {
		if dir == dirTombstones {
			break
		}
		items, _, err := readOnce(ctx, c.kv, dir, e.Revision)
		if err != nil {
			return Export{}, err
		}
		for _, kv := range items {
			if err := e.add(dir, kv); err != nil {
				return Export{}, err
			}
		}
	}
	return e, nil
}

// add decodes one row into the export.
func (e *Export) add(dir string, kv kvstore.KeyValue) (err error) {
	switch dir {
	case dirFeatures:
		e.Features = append(e.Features, kv.Key[len(dirFeatures):])
	case dirTokens:
		err = push(&e.Tokens, kv, decodeToken)
	case dirNamespaces:
		err = push(&e.Namespaces, kv, decodeNamespace)
	case dirQuotas:
		err = push(&e.Quotas, kv, decodeQuota)
	case dirTombstones:
		err = push(&e.Tombstones, kv, decodeTombstone)
	case dirPurged:
		err = push(&e.Purged, kv, decodePurged)
	case dirStreams:
		err = push(&e.Streams, kv, decodeStream)
	case dirShards:
		err = push(&e.Shards, kv, decodeExportedShard)
	case dirProgress:
		err = push(&e.Progress, kv, decodeProgress)
	case dirCuts:
		err = push(&e.Timelines, kv, decodeTimeline)
	}
	return err
}

func push[T any](to *[]T, kv kvstore.KeyValue, decode func(kvstore.KeyValue) (T, error)) error {
	v, err := decode(kv)
	if err == nil {
		*to = append(*to, v)
	}
	return err
}

// An encoded export:
//
//	+----------------+---------+----------------------------+------------------+
//	| "VARVECAT"     | u16 LE  | lines: key, TAB, row, LF   | u32 LE, CRC32C   |
//	| magic          | version | sorted by directory, key   | of all before    |
//	+----------------+---------+----------------------------+------------------+
//
// The first line is "revision", the second "cluster", the third "level".
const (
	exportMagic   = "VARVECAT"
	exportVersion = 1
)

// Encode returns the export's bytes, the same for the same catalog.
func (e Export) Encode() []byte {
	b := binary.LittleEndian.AppendUint16([]byte(exportMagic), exportVersion)
	line := func(key string, row []byte) {
		b = append(append(append(append(b, key...), '\t'), row...), '\n')
	}
	line("revision", encodeNumber(uint64(e.Revision)))
	line(keyCluster, encodeCluster(e.Cluster))
	line(keyLevel, encodeNumber(uint64(e.Cluster.Level)))
	for _, op := range e.Folded.above(Folded{}) {
		line(op.Key, op.Value)
	}
	for _, f := range slices.Sorted(slices.Values(e.Features)) {
		line(featureKey(f), encodeNumber(uint64(e.Cluster.Level)))
	}
	for _, t := range e.Tokens {
		line(tokenKey(t.ID), encodeToken(t))
	}
	for _, n := range e.Namespaces {
		line(namespaceKey(n.Name), encodeNamespace(n))
	}
	for _, q := range e.Quotas {
		line(quotaKey(q.Namespace), encodeQuota(q))
	}
	for _, t := range e.Tombstones {
		line(tombstoneKey(t.Stream), encodeTombstone(t))
	}
	for _, t := range e.Purged {
		op := putRow(dirPurged+t.Stream.Escaped(), t.Through)
		line(op.Key, op.Value)
	}
	for _, s := range e.Streams {
		line(streamKey(s.Name), EncodeStream(s))
	}
	for _, s := range e.Shards {
		line(shardKey(s.ID), encodeShard(s))
	}
	for _, p := range e.Progress {
		line(dirProgress+p.Shard.Key(), base64.StdEncoding.AppendEncode(nil, p.State))
	}
	for _, t := range e.Timelines {
		op := t.put()
		line(op.Key, op.Value)
	}
	return binary.LittleEndian.AppendUint32(b, crc.Sum(b))
}

// DecodeExport reads an encoded export. Revisions of rows stay zero. Errors are
// meta.ErrCorrupt, or meta.ErrFormatLevel for a later version.
//
// The lineage of an empty shard is zero if the export does not record it. A restore and an
// undelete give each empty shard a new one.
func DecodeExport(b []byte) (Export, error) {
	var e Export
	rows, err := exportRows(b)
	if err != nil {
		return e, err
	}
	for line := range bytes.Lines(rows) {
		key, row, ok := bytes.Cut(bytes.TrimSuffix(line, []byte("\n")), []byte("\t"))
		if !ok {
			return e, meta.Errorf(meta.ErrCorrupt, "catalog export: a line has no row")
		}
		if err := e.line(kvstore.KeyValue{Key: string(key), Value: row}); err != nil {
			return e, err
		}
	}
	if !bytes.Equal(e.Encode(), b) {
		return e, meta.Errorf(meta.ErrCorrupt, "catalog export: its rows are out of order")
	}
	return e, nil
}

// ShardsInExport decodes only the shards' rows of an encoded export. It fails as [DecodeExport] does.
func ShardsInExport(b []byte) (shards []ShardRow, err error) {
	rows, err := exportRows(b)
	if err != nil {
		return nil, err
	}
	for line := range bytes.Lines(rows) {
		if !bytes.HasPrefix(line, []byte(dirShards)) {
			continue
		}
		key, row, _ := bytes.Cut(bytes.TrimSuffix(line, []byte("\n")), []byte("\t"))
		if err := push(&shards, kvstore.KeyValue{Key: string(key), Value: row}, decodeExportedShard); err != nil {
			return nil, err
		}
	}
	return shards, nil
}

// exportRows checks the version and the checksum of an encoded export, and returns its lines.
func exportRows(b []byte) ([]byte, error) {
	const head, tail = len(exportMagic) + 2, 4
	if len(b) < head+tail || string(b[:len(exportMagic)]) != exportMagic {
		return nil, meta.Errorf(meta.ErrCorrupt, "catalog export: it does not begin with %q", exportMagic)
	}
	if v := binary.LittleEndian.Uint16(b[len(exportMagic):]); v != exportVersion {
		return nil, meta.Errorf(meta.ErrFormatLevel, "catalog export of version %d: this program reads version %d", v, exportVersion)
	}
	body := b[:len(b)-tail]
	if binary.LittleEndian.Uint32(b[len(body):]) != crc.Sum(body) {
		return nil, meta.Errorf(meta.ErrCorrupt, "catalog export: its checksum does not match")
	}
	return body[head:], nil
}

func (e *Export) line(kv kvstore.KeyValue) error {
	switch kv.Key {
	case "revision":
		n, err := decodeNumber(kv)
		e.Revision = meta.Revision(n)
		return err
	case keyLevel:
		n, err := decodeNumber(kv)
		e.Cluster.Level = uint16(n)
		return err
	case keyFoldedFloor:
		floor, err := decodeRow[meta.Incarnation](kv)
		e.Folded.Floor = floor
		return err
	case keyFoldedFile:
		file, err := decodeRow[string](kv)
		e.Folded.File = file
		return err
	case keyCluster:
		cl, err := decodeCluster(kv)
		e.Cluster = cl
		return err
	}
	for _, dir := range exportDirs {
		if len(kv.Key) > len(dir) && kv.Key[:len(dir)] == dir {
			return e.add(dir, kv)
		}
	}
	return meta.Errorf(meta.ErrCorrupt, "catalog export: unknown key %q", clip(kv.Key))
}
