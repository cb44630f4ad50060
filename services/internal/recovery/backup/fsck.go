package backup

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/tiering"
)

// fsckRuns bounds how often a bucket is checked while its faults keep changing.
const fsckRuns = 4

// Fsck is [tiering.Fsck] that reports only damage, also while a cluster changes the bucket. Garbage is listed
// as unreferenced, and that of deleted streams is returned too. Options is called before each run.
func Fsck(ctx context.Context, src tiering.Source, options func() (tiering.FsckOptions, error)) (report *tiering.FsckReport, garbage []string, _ error) {
	var before []tiering.Finding
	for attempt := 1; ; attempt++ {
		o, err := options()
		if err == nil {
			report, garbage, err = fsckOnce(ctx, src, o)
		}
		if err != nil || len(report.Findings) == 0 {
			return report, garbage, err
		}
		// A delete or a purge during one run is known to the next, so only damage is found twice.
		found := report.Findings
		report.Findings = slices.DeleteFunc(slices.Clone(found), func(f tiering.Finding) bool {
			_, again := slices.BinarySearchFunc(before, f, byKey)
			return !again
		})
		if before = found; len(report.Findings) == len(found) || attempt == fsckRuns {
			return report, garbage, nil
		}
	}
}

func byKey(a, b tiering.Finding) int { return strings.Compare(a.Key, b.Key) }

func fsckOnce(ctx context.Context, src tiering.Source, o tiering.FsckOptions) (*tiering.FsckReport, []string, error) {
	j, err := journal.Read(ctx, src, journal.AllGenerations)
	if err != nil {
		return nil, nil, err
	}
	o.Pins, o.Folded = snapshot.PartPins, j.Folded.File
	o.Purged, o.Discarded = purgedIn(j), discardedIn(j)
	for _, err := range src.List(ctx, planner.CopyFolder) {
		if err != nil {
			return nil, nil, err
		}
		if j.Generation == 0 { // In a backup copy, only what the snapshots name is complete.
			o.Discarded = func(meta.ShardID, tiering.ManifestID) bool { return true }
		}
	}
	report, err := tiering.Fsck(ctx, src, o)
	if err != nil {
		return nil, nil, err
	}
	leftOut := map[string]bool{}
	for _, l := range j.LeftOut {
		leftOut[streamFolder(tiering.ManifestKey(meta.ShardID{Stream: l.Name, Incarnation: l.Incarnation}, tiering.ManifestID{}))] = true
	}
	garbage := report.Garbage()
	report.Findings = slices.DeleteFunc(report.Findings, func(f tiering.Finding) bool {
		loose := f.Fault == tiering.FaultDeleted || f.Fault == tiering.FaultOrphan
		if loose {
			report.Loose, report.LooseSize = append(report.Loose, f.Key), report.LooseSize+f.Bytes
		}
		return loose || f.Fault == tiering.FaultUnknown && strings.HasSuffix(f.Key, "/") && leftOut[streamFolder(f.Key)]
	})
	report.Findings = append(report.Findings, j.Damaged...)
	if j.Generation != 0 && j.Doubt != "" {
		report.Findings = append(report.Findings, tiering.Finding{Fault: tiering.FaultMissing, Key: journal.Folder, Detail: j.Doubt})
	}
	slices.Sort(report.Loose)
	slices.SortStableFunc(report.Findings, byKey)
	return report, garbage, nil
}

// streamFolder returns the folder of the incarnation, given that of a shard or a key in it.
func streamFolder(key string) string { return path.Dir(path.Dir(key)) }

// purgedIn returns [tiering.FsckOptions.Purged]. Without a journal, any deleted stream may be purged.
func purgedIn(j *journal.Contents) func(meta.ShardID) bool {
	through := map[meta.StreamName]meta.Incarnation{}
	for _, t := range j.Purged {
		through[t.Stream] = t.Through
	}
	return func(id meta.ShardID) bool { return j.Doubt != "" || id.Incarnation <= through[id.Stream] }
}

// discardedIn returns [tiering.FsckOptions.Discarded].
func discardedIn(j *journal.Contents) func(meta.ShardID, tiering.ManifestID) bool {
	live := map[meta.StreamName]meta.Incarnation{}
	for _, row := range j.Streams {
		live[row.Name] = row.Incarnation
	}
	return func(id meta.ShardID, mark tiering.ManifestID) bool {
		base := j.Bases[id.Stream].ByShard[id.Shard]
		return live[id.Stream] == id.Incarnation && mark.Lineage.Generation() < j.Generation &&
			mark != tiering.ManifestID{Lineage: base.Lineage, Mark: base.Mark}
	}
}
