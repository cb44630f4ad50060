package pack

import (
	"bytes"

	"github.com/varve-io/varve/meta"
)

// Detect tells the type of an object from its first and its last [FooterSize] bytes. A pack is
// reported as [Uploaded] and a root as [Draft], because only their keys tell more. The result is 0
// for any other object.
func Detect(head, tail []byte) Kind {
	switch {
	case IsPack(head) || IsPack(tail):
		return Uploaded
	case bytes.HasPrefix(tail, []byte(partMagic)):
		return Part
	case bytes.HasPrefix(head, []byte(`{"magic":"`+rootMagic+`"`)):
		return Draft
	}
	return 0
}

// Report is the result of [Inspect].
type Report struct {
	// Entries is the directory. If that is damaged, they are the slices that [Scan] finds.
	Entries []Entry
	// Damaged has the [Entry.At] of each slice whose records or state do not verify.
	Damaged map[int64]bool
	// Faults is empty if the whole pack verifies.
	Faults []error
}

// Inspect checks every byte of a pack: its magic, its directory, the header in front of each slice,
// and the slices' batches and states. The key is only copied into the entries.
func Inspect(key Key, data []byte) *Report {
	r := &Report{Damaged: map[int64]bool{}}
	if !IsPack(data) {
		r.Faults = append(r.Faults, meta.Errorf(meta.ErrCorrupt, "the pack does not begin with the magic %s", packMagic))
	}
	scanned, _ := Scan(key, data)
	var err error
	if r.Entries, err = ParseDirectory(key, data, int64(len(data))); err != nil {
		r.Entries, r.Faults = scanned, append(r.Faults, err)
	}
	agree := true // Scan stops at the first damaged header, so only that one is reported.
	for i := range r.Entries {
		e := &r.Entries[i]
		if agree = agree && i < len(scanned) && e.Equal(&scanned[i]); !agree && len(r.Faults) == 0 {
			r.Faults = append(r.Faults, meta.Errorf(meta.ErrCorrupt, "the header in front of the slice of mark %d of %s differs from the directory", e.Mark, e.Shard))
		}
		if err := e.inspect(data); err != nil {
			r.Damaged[e.At], r.Faults = true, append(r.Faults, err)
		}
	}
	return r
}

// inspect checks a slice's checksums, and that its batches are those that the entry describes.
func (e *Entry) inspect(pack []byte) error {
	s, err := e.In(pack)
	if err != nil || len(s.Records) == 0 {
		return err
	}
	again, err := NewSlice(e.Header, s.Batches(), s.State)
	if err != nil {
		return meta.Errorf(meta.ErrCorrupt, "the batches of the slice of mark %d of %s: %v", e.Mark, e.Shard, err)
	}
	if again.FirstOffset != e.FirstOffset || again.FirstTime != e.FirstTime || again.LastTime != e.LastTime {
		return meta.Errorf(meta.ErrCorrupt, "the batches of the slice of mark %d of %s begin at offset %d and have append times %d to %d, want %d and %d to %d",
			e.Mark, e.Shard, again.FirstOffset, again.FirstTime, again.LastTime, e.FirstOffset, e.FirstTime, e.LastTime)
	}
	return nil
}

// Equal reports whether two entries describe the same slice at the same address.
func (e *Entry) Equal(o *Entry) bool { return bytes.Equal(e.append(nil, nil), o.append(nil, nil)) }

// InspectPart is [PartRef.Decode] for a part whose root is not known.
func InspectPart(data []byte) ([]Entry, error) {
	f, err := parseFooter(data, int64(len(data)), partMagic)
	if err != nil {
		return nil, err
	}
	return f.decodeAll(data, int64(len(data)))
}
