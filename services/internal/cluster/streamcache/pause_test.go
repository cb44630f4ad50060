package streamcache

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta/catalog"
)

func TestARowIsReadAgainAfterAPause(t *testing.T) {
	for name, c := range map[string]struct {
		pass      func(*fixture)
		wantLoads int
	}{
		"no pause": {wantLoads: 1, pass: func(f *fixture) {
			for range 3 {
				time.Sleep(time.Second)
				f.NoteRunning()
			}
		}},
		"the request comes first": {wantLoads: 2, pass: func(*fixture) { time.Sleep(2 * time.Second) }},
		"the owner comes first": {wantLoads: 2, pass: func(f *fixture) {
			time.Sleep(2 * time.Second)
			f.NoteRunning()
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, Options{AutoCreate: true})
			f.NoteRunning()
			f.get(f.create(catalog.StreamConfig{}))
			c.pass(f)
			f.get(0)
			f.get(0)
			if f.loads != c.wantLoads {
				t.Errorf("%s: %d loads, want %d", name, f.loads, c.wantLoads)
			}
		})
	}
}

func TestARowThatWasReadDuringAPauseIsNotServedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, Options{AutoCreate: true})
		f.NoteRunning()
		f.create(catalog.StreamConfig{})
		f.kv.afterGet = sync.OnceFunc(func() {
			time.Sleep(2 * time.Second)
			f.NoteRunning()
		})
		f.get(0)
		f.get(0)
		if f.loads != 2 {
			t.Errorf("%d loads, want 2", f.loads)
		}
	})
}
