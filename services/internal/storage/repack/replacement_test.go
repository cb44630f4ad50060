package repack

import (
	"testing"
	"time"
)

func TestDeletesWaitForLostReplacements(t *testing.T) {
	for name, lose := range map[string]func(*world, *process, *shard) []string{
		"an index part": func(w *world, _ *process, _ *shard) []string { return []string{w.root().Parts[0].Key.String()} },
		"a pack and the pack that replaces it": func(w *world, p *process, s *shard) []string {
			first := w.root().Packs[0].Key.String()
			w.delete(s, true)
			w.must(p.Round(w.Context()))
			return []string{first, w.root().Packs[0].Key.String()}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				b := w.create("b")
				sources := w.archive(8, w.create("a"), b)
				p := w.start()
				w.must(p.Round(w.Context()))
				time.Sleep(p.opts.Store.PackIndex().RootGrace() / 2)
				w.must(w.bucket.Delete(w.Context(), lose(w, p, b)))
				time.Sleep(p.opts.Store.PackIndex().RootGrace() / 2)
				if p.reclaim(w.Context()); !w.exists(sources[0].Key) {
					w.Fatalf("pack %s is deleted, want it kept while its replacement is lost", sources[0].Key)
				}
				p.converge()
				w.checkAll()
				if w.exists(sources[0].Key) {
					w.Fatalf("pack %s exists, want it deleted once its replacement is written again", sources[0].Key)
				}
			})
		})
	}
}
