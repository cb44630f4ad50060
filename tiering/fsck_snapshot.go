package tiering

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

// snapshots checks every snapshot's own objects, and notes which manifests they keep. What
// has no descriptor is being taken, or left of one that was not. While it can't be said what
// all of them keep, nothing is called garbage.
func (f *fsck) snapshots(ctx context.Context) error {
	sizes := map[string]int64{}
	var descriptors []string
	for info, err := range f.objects(ctx, snapshotFolder) {
		if err != nil {
			return err
		}
		folder, file, _ := strings.Cut(strings.TrimPrefix(info.Key, snapshotFolder), "/")
		id, err := meta.ParseSnapshotKey(folder)
		if err != nil || file != descriptorFile && !strings.HasSuffix(file, partSuffix) {
			f.find(Finding{Fault: FaultUnknown, Key: info.Key, Detail: "the key is not a valid key for an object of a snapshot", Bytes: info.Size})
			continue
		}
		sizes[info.Key], f.listed[id] = info.Size, true
		if file == descriptorFile {
			descriptors = append(descriptors, info.Key)
		}
	}
	for _, key := range descriptors {
		delete(sizes, key)
		b, err := f.load(ctx, key)
		if errors.Is(err, bucket.ErrNotExist) {
			continue // deleted since it was listed
		}
		if err != nil {
			return err
		}
		snap, err := decodeSnapshot(b)
		if err == nil && descriptorKey(snap.ID) != key {
			err = fmt.Errorf("it is the descriptor of snapshot %s", snap.ID.Key())
		}
		if err != nil {
			f.unsure = true
			f.find(Finding{Fault: FaultCorrupt, Key: key, Detail: err.Error()})
			continue
		}
		f.report.Snapshots++
		for i, part := range snap.Parts {
			key := partKey(snap.ID, i)
			if _, there := sizes[key]; !there {
				f.unsure = true
				f.find(Finding{Fault: FaultMissing, Key: key, Detail: "snapshot " + snap.ID.String() + " names it"})
				continue
			}
			delete(sizes, key)
			if err := f.part(ctx, key, part); err != nil {
				return err
			}
		}
	}
	f.unsure = f.unsure || len(sizes) > 0
	listed := slices.Collect(maps.Keys(f.listed))
	for _, want := range f.o.Snapshots {
		f.unsure = f.unsure || !slices.ContainsFunc(listed, func(id meta.SnapshotID) bool { return id.Is(want) })
	}
	for key, size := range sizes {
		f.report.Loose = append(f.report.Loose, key)
		f.report.LooseSize += size
	}
	return nil
}

// confirmGarbage lists the snapshots again before objects are reported as garbage. If the
// first listing did not show one, it may keep any of them, and none is reported.
func (f *fsck) confirmGarbage(ctx context.Context) error {
	garbage := func(x Finding) bool { return x.Fault == FaultDeleted }
	if !slices.ContainsFunc(f.report.Findings, garbage) {
		return nil
	}
	for info, err := range f.src.List(ctx, snapshotFolder) {
		if err != nil {
			return err
		}
		folder, _, _ := strings.Cut(strings.TrimPrefix(info.Key, snapshotFolder), "/")
		if id, err := meta.ParseSnapshotKey(folder); err == nil && !f.listed[id] {
			f.report.Findings = slices.DeleteFunc(f.report.Findings, garbage)
			break
		}
	}
	return nil
}

func (f *fsck) part(ctx context.Context, key string, want SnapshotPart) error {
	b, err := f.load(ctx, key)
	if errors.Is(err, bucket.ErrNotExist) {
		f.unsure = true // deleted since it was listed, with its snapshot or alone
		return nil
	}
	if err != nil {
		return err
	}
	if int64(len(b)) != want.Size || partSum(b) != want.CRC {
		f.unsure = true
		f.find(Finding{Fault: FaultCorrupt, Key: key, Detail: fmt.Sprintf("checksum mismatch: got %d bytes with checksum %08x, but its descriptor records %d bytes with checksum %08x", len(b), partSum(b), want.Size, want.CRC)})
		return nil
	}
	if f.o.Pins == nil {
		return nil
	}
	pins, err := f.o.Pins(b)
	if err != nil {
		f.unsure = true
		f.find(Finding{Fault: FaultCorrupt, Key: key, Detail: err.Error()})
	}
	for _, p := range pins {
		f.pins[p.Shard] = append(f.pins[p.Shard], p.ID)
	}
	return nil
}
