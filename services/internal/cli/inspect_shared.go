//go:build unix

package cli

import (
	"errors"
	"fmt"
	"io"
	"path"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/tiering/pack"
)

// sharedKind tells whether an object is a pack, an index part or a root. It returns 0 for any other.
// The name decides for an object whose magic is damaged.
func sharedKind(name string, r io.ReaderAt, size int64) (pack.Kind, error) {
	n := min(size, pack.FooterSize)
	head, tail := make([]byte, n), make([]byte, n)
	if _, err := r.ReadAt(head, 0); err != nil {
		return 0, err
	}
	if _, err := r.ReadAt(tail, size-n); err != nil {
		return 0, err
	}
	if kind := pack.Detect(head, tail); kind != 0 {
		return kind, nil
	}
	if _, err := pack.ParseRootID(pack.RootFolder + path.Base(name)); err == nil {
		return pack.Draft, nil
	}
	return map[string]pack.Kind{".pack": pack.Uploaded, ".part": pack.Part, ".root": pack.Draft}[path.Ext(name)], nil
}

// sharedReport is what "varve segment inspect" prints about a pack, an index part or a root.
type sharedReport struct {
	Kind   string        `json:"kind"`
	Bytes  int64         `json:"bytes"`
	Root   *pack.Root    `json:"root,omitempty"`
	Slices []sliceReport `json:"slices,omitempty"`
	Faults []string      `json:"faults"`
}

type sliceReport struct {
	Shard       string      `json:"shard"`
	Lineage     string      `json:"lineage"`
	Cut         bool        `json:"cut"`
	FirstMark   meta.LSN    `json:"first_mark"`
	Mark        meta.LSN    `json:"mark"`
	StartOffset meta.Offset `json:"start_offset"`
	FirstOffset meta.Offset `json:"first_offset"`
	NextOffset  meta.Offset `json:"next_offset"`
	FirstTime   time.Time   `json:"first_time,omitzero"`
	LastTime    time.Time   `json:"last_time,omitzero"`
	RecordBytes int64       `json:"record_bytes"`
	StateBytes  uint32      `json:"state_bytes"`
	Pack        string      `json:"pack,omitempty"` // Only in an index part.
	At          int64       `json:"at"`
	Damaged     bool        `json:"damaged"`
}

// inspectShared verifies a shared object. Damage is listed in the report.
func inspectShared(kind pack.Kind, r io.ReaderAt, size int64) (*sharedReport, error) {
	if size > pack.MaxRoot {
		return nil, meta.Errorf(meta.ErrCorrupt, "it has %s, which is more than any pack, index part or root", unit.RoundSize(size))
	}
	data := make([]byte, size)
	if _, err := r.ReadAt(data, 0); err != nil {
		return nil, err
	}
	report, found := &sharedReport{Bytes: size, Faults: []string{}}, &pack.Report{}
	var err error
	switch kind {
	case pack.Part:
		report.Kind = "index part"
		found.Entries, err = pack.InspectPart(data)
	case pack.Draft:
		report.Kind = "root"
		report.Root, err = pack.DecodeRoot(data)
	default:
		report.Kind, found = "pack", pack.Inspect(pack.Key{}, data)
	}
	for _, fault := range append(found.Faults, err) {
		if errors.Is(fault, meta.ErrFormatLevel) {
			return nil, fault
		} else if fault != nil {
			report.Faults = append(report.Faults, fault.Error())
		}
	}
	for i := range found.Entries {
		e := &found.Entries[i]
		s := sliceReport{
			Shard: e.Shard.String(), Lineage: meta.Hex(e.Lineage), Cut: e.IsCut(), FirstMark: e.FirstMark, Mark: e.Mark,
			StartOffset: e.StartOffset, FirstOffset: e.FirstOffset, NextOffset: e.NextOffset,
			RecordBytes: e.RecordBytes(), StateBytes: e.StateLen, At: e.At, Damaged: found.Damaged[e.At],
		}
		if len(e.Blocks) > 0 {
			s.FirstTime, s.LastTime = e.FirstTime.Time().UTC(), e.LastTime.Time().UTC()
		}
		if !e.Pack.IsZero() {
			s.Pack = e.Pack.String()
		}
		report.Slices = append(report.Slices, s)
	}
	return report, nil
}

// err returns an error if the object is damaged.
func (r *sharedReport) err() error {
	if len(r.Faults) == 0 {
		return nil
	}
	return meta.Errorf(meta.ErrCorrupt, "the %s is damaged in %s; the first: %s", r.Kind, unit.Count(len(r.Faults), "place"), r.Faults[0])
}

func (r *sharedReport) print(w io.Writer) {
	field(w, "kind", "%s", r.Kind)
	field(w, "bytes", "%d", r.Bytes)
	if r.Root != nil {
		printRoot(w, r.Root)
	}
	if len(r.Slices) > 0 {
		field(w, "slices", "%d", len(r.Slices))
		printLine(w, "\nshard\tlineage\tmark\tfirst offset\tnext offset\tstart offset\tlast append time\trecord bytes\tstate bytes\tat")
	}
	for _, s := range r.Slices {
		mark, last, at := fmt.Sprint(s.Mark), "-", fmt.Sprint(s.At)
		if s.Cut {
			mark = "cut"
		} else if s.FirstMark != s.Mark {
			mark = fmt.Sprintf("%d to %d", s.FirstMark, s.Mark)
		}
		if !s.LastTime.IsZero() {
			last = s.LastTime.Format(time.RFC3339)
		}
		if s.Pack != "" {
			at += " in " + s.Pack
		}
		if s.Damaged {
			at += " DAMAGED"
		}
		printLine(w, "%s\t%s\t%s\t%d\t%d\t%d\t%s\t%d\t%d\t%s", s.Shard, s.Lineage, mark, s.FirstOffset, s.NextOffset, s.StartOffset, last, s.RecordBytes, s.StateBytes, at)
	}
	printLine(w, "")
	for _, fault := range r.Faults {
		printLine(w, "DAMAGED: %s", fault)
	}
	if len(r.Faults) == 0 {
		printLine(w, "all checksums verify")
	}
}

func printRoot(w io.Writer, r *pack.Root) {
	field(w, "generation", "%d", r.Generation)
	field(w, "number", "%d", r.Number)
	if r.Time != 0 {
		field(w, "written", "%s", r.Time.Time().UTC().Format(time.RFC3339))
	}
	for _, p := range r.Parts {
		field(w, "index part", "%s: %d bytes, %s from %s to %s", p.Key, p.Size, unit.Count(p.Entries, "slice"), p.First, p.Last)
	}
	for _, p := range r.Packs {
		field(w, "pack", "%s: %d bytes, %s", p.Key, p.Size, unit.Count(p.Slices, "slice"))
	}
	for _, key := range r.Delete {
		field(w, "to delete", "%s", key)
	}
}
