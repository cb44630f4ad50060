package catalog

import (
	"cmp"
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Earlier releases never read these keys, so they need no feature.
const (
	dirChecks          = keyVerified + "/" // A row for each snapshot that has been verified.
	dirFailed          = "backup/failed/"
	keyFailedManual    = dirFailed + "manual"
	keyFailedScheduled = dirFailed + "scheduled"
)

// outdatedResults deletes what no longer holds when a snapshot's row is replaced by next.
func outdatedResults(row SnapshotRow, next *SnapshotRow) []kvstore.Op {
	switch {
	case next == nil:
		return []kvstore.Op{{Key: dirChecks + row.ID.Key(), Delete: true}}
	case row.State == SnapshotTaking && next.State == SnapshotKept:
		return []kvstore.Op{{Key: keyFailedManual, Delete: true}, {Key: keyFailedScheduled, Delete: true}}
	}
	return nil
}

// FailedSnapshot is a snapshot that was never completed.
type FailedSnapshot struct {
	ID        meta.SnapshotID `json:"id"`
	Scheduled bool            `json:"scheduled"`
	Created   meta.Micros     `json:"created"`
	Why       string          `json:"why"`
}

// Fail moves a snapshot from "taking" to "leaving", and records why. Errors are those of [Snapshots.Write].
func (x Snapshots) Fail(ctx context.Context, row SnapshotRow, why string) error {
	next, key := row, keyFailedManual
	next.State = SnapshotLeaving
	if row.Scheduled {
		key = keyFailedScheduled
	}
	return x.write(ctx, row, &next, putRow(key, FailedSnapshot{row.ID, row.Scheduled, row.Created, storedText(why)}))
}

// Failed returns the last manual and the last scheduled snapshot that have failed since one was completed.
func (x Snapshots) Failed(ctx context.Context) ([]FailedSnapshot, error) {
	return listRows(ctx, x.c, dirFailed, decodeRow[FailedSnapshot])
}

// CheckedSnapshot is a snapshot with the result of its verification. Only a kept snapshot has a result.
type CheckedSnapshot struct {
	SnapshotRow
	Checked bool
	Loss    string // what a restore would lose
}

// Passed reports whether the snapshot is complete and has passed its verification.
func (s CheckedSnapshot) Passed() bool { return s.Checked && s.Loss == "" && s.Missing == 0 }

type snapshotCheck struct {
	ID   meta.SnapshotID `json:"id"`
	Loss string          `json:"loss,omitempty"`
}

// Checked lists all snapshots, oldest first, and summarizes the results of those that are kept.
func (x Snapshots) Checked(ctx context.Context) (all []CheckedSnapshot, summary Verified, _ error) {
	rows, err := x.List(ctx)
	if err != nil || len(rows) == 0 {
		return nil, summary, err
	}
	checks, checksErr := listRows(ctx, x.c, dirChecks, decodeRow[snapshotCheck])
	last, lastErr := x.Verified(ctx) // A controller of an earlier release records only this.
	if err := cmp.Or(checksErr, lastErr); err != nil {
		return nil, summary, err
	}
	checks = append(checks, snapshotCheck{last.Checked, last.Failure}, snapshotCheck{ID: last.Snapshot})
	for _, row := range rows {
		s := CheckedSnapshot{SnapshotRow: row}
		if i := slices.IndexFunc(checks, func(k snapshotCheck) bool { return k.ID == row.ID }); i >= 0 && row.State == SnapshotKept {
			s.Checked, s.Loss = true, checks[i].Loss
			summary.Checked, summary.Failure = s.ID, s.Loss
		}
		if s.Passed() {
			summary.Snapshot, summary.Created = s.ID, s.Created
		}
		all = append(all, s)
	}
	return all, summary, nil
}

// NoteChecked records the result of a verification. It reports false if the row has changed since it was read.
func (x Snapshots) NoteChecked(ctx context.Context, row SnapshotRow, loss string) (bool, error) {
	r, err := x.c.commit(ctx, kvstore.Transaction{
		If:   kvstore.Unchanged(snapshotKey(row.ID), row.Revision, encodeSnapshot(row)),
		Then: []kvstore.Op{putRow(dirChecks+row.ID.Key(), snapshotCheck{row.ID, storedText(loss)})},
	})
	return r.Applied, err
}

// Verified is the result of the cluster's checks that its snapshots can be restored.
type Verified struct {
	// Snapshot is the newest one that passed, and Created is when it was taken. Both may be zero.
	Snapshot meta.SnapshotID `json:"snapshot"`
	Created  meta.Micros     `json:"created"`
	// Checked is the one that was checked last, and Failure says why it did not pass.
	Checked meta.SnapshotID `json:"checked"`
	Failure string          `json:"failure,omitempty"`
}

// Verified returns the last argument of [Snapshots.SetVerified].
func (x Snapshots) Verified(ctx context.Context) (Verified, error) {
	v, _, err := getRow[Verified](ctx, x.c, keyVerified)
	return v, err
}

// SetVerified records the result of a check.
func (x Snapshots) SetVerified(ctx context.Context, v Verified) error {
	v.Failure = storedText(v.Failure)
	return x.c.write(ctx, putRow(keyVerified, v))
}
