package wal

import (
	"errors"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// A broker that stops after a failure closes its log before its tasks have ended.
func TestAReadOfAClosedLogIsNotDamage(t *testing.T) {
	opts := testOptions(vfstest.NewMem(1))
	opts.Events.Damaged = func(n ShardNumber, err error) { t.Errorf("shard %d was reported as damaged: %v", n, err) }
	r := open(t, opts)
	n := r.bind(1)
	r.add(n, 3, 500)
	r.log.Kill()
	_, read := r.log.Read(n, 1, 1)
	_, _, findOffset := r.log.FindOffset(n, 0)
	_, _, findTime := r.log.FindTime(n, 0)
	for name, err := range map[string]error{"Read": read, "FindOffset": findOffset, "FindTime": findTime} {
		if !errors.Is(err, ErrClosed) || !errors.Is(err, meta.ErrUnavailable) || errors.As(err, new(*Damage)) {
			t.Errorf("%s: error = %v, want ErrClosed and ErrUnavailable without a Damage", name, err)
		}
	}
}
