package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// fenceWindow is how long after its check a run may still publish or delete.
const fenceWindow = 10 * time.Second

// runNote is the content of copies/<number>.
type runNote struct {
	planner.CopySource
	Running bool `json:"running"`
	// Run tells apart two runs that have stored the same number. Only its writer compares it.
	Run string `json:"run,omitempty"`
	// Snapshot was taken for the run. If the run is killed, the next one deletes it.
	Snapshot string `json:"snapshot,omitempty"`
	// Corrupt says that damaged objects may have been copied, so the next run reads the whole target.
	Corrupt bool `json:"corrupt,omitempty"`
}

// fence lets only the newest run change what a target's snapshot needs.
type fence struct {
	to     *tiering.Store
	source string // the location of the bucket that is copied
	number uint64
	note   runNote // the newest

	unconditional bool // The store may let another run overwrite the note.
}

func runKey(number uint64) string { return planner.CopyFolder + meta.Hex(number) }

var errOvertaken = meta.Errorf(meta.ErrConflict, "another copy to the same bucket has begun, and continues this one")

func (f *fence) newest(ctx context.Context) (number uint64, _ error) {
	for info, err := range f.to.Bucket().List(ctx, planner.CopyFolder, "") {
		if err != nil {
			return 0, err
		}
		n, _ := meta.ParseHex[uint64](strings.TrimPrefix(info.Key, planner.CopyFolder))
		number = max(number, n)
	}
	return number, nil
}

// begin overtakes the previous run, and takes over its note. The target is the bucket of f.to without wrappers.
func (f *fence) begin(ctx context.Context, target bucket.Bucket) (err error) {
	if f.number, err = f.newest(ctx); err != nil {
		return err
	}
	if f.number > 0 {
		data, _, err := f.to.Bucket().Load(ctx, runKey(f.number), planner.MaxCopyNote)
		if err != nil || json.Unmarshal(data, &f.note) != nil {
			f.note = runNote{Running: true, Corrupt: true}
		}
	}
	running := f.note.Running
	f.note.Source = cmp.Or(f.source, f.note.Source)
	f.note.Running, f.note.Run = true, rand.Text()
	if err := f.advance(ctx); err != nil {
		return err
	}
	// The note exists now, so only a store that ignores the condition accepts it again.
	if err = f.put(ctx, f.number); err != nil && !errors.Is(err, bucket.ErrExists) {
		return err
	}
	b, ok := target.(interface{ EmulatesIfAbsent() bool })
	f.unconditional = err == nil || ok && b.EmulatesIfAbsent()
	if running || f.unconditional {
		job.Sleep(ctx, fenceWindow)
	}
	return cmp.Or(context.Cause(ctx), f.checkNote(ctx))
}

func (f *fence) put(ctx context.Context, number uint64) error {
	data, err := json.Marshal(f.note)
	if err == nil {
		_, err = f.to.Bucket().Put(ctx, runKey(number), bucket.Bytes(data), bucket.PutOptions{IfAbsent: true})
	}
	return err
}

// checkNote returns errOvertaken if another run has overwritten this run's note.
func (f *fence) checkNote(ctx context.Context) error {
	if !f.unconditional {
		return nil
	}
	var stored runNote
	data, _, err := f.to.Bucket().Load(ctx, runKey(f.number), planner.MaxCopyNote)
	if err == nil {
		err = json.Unmarshal(data, &stored)
	}
	if errors.Is(err, bucket.ErrNotExist) || err == nil && stored.Run != f.note.Run {
		return errOvertaken
	}
	return err
}

// advance stores the run's note.
func (f *fence) advance(ctx context.Context) error {
	if err := f.put(ctx, f.number+1); errors.Is(err, bucket.ErrExists) {
		return errOvertaken
	} else if err != nil {
		return err
	}
	f.number++
	return f.remove(ctx, []string{runKey(f.number - 1)})
}

// guarded makes a change unless a later run has begun, or a restore has claimed the target.
func (f *fence) guarded(ctx context.Context, change func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, fenceWindow)
	defer cancel()
	if newest, err := f.newest(ctx); err != nil || newest != f.number {
		return cmp.Or(err, errOvertaken)
	}
	if err := f.checkNote(ctx); err != nil {
		return err
	}
	if err := f.to.Ownership().CheckClaim(ctx); err != nil {
		return err
	}
	return change(ctx)
}

func (f *fence) remove(ctx context.Context, keys []string) error {
	for len(keys) > 0 {
		n, _ := f.to.DeleteBatch()
		some := keys[:min(n, len(keys))]
		keys = keys[len(some):]
		if err := f.guarded(ctx, func(ctx context.Context) error {
			failed, err := f.to.Remove(ctx, some)
			if err == nil && len(failed) > 0 {
				err = &bucket.DeleteError{Failed: failed}
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}
