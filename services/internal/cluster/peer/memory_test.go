package peer

import (
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/services/internal/base/run"
)

func TestMemoryCarriesCutsAndHeals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n Memory
		g := run.NewGroup(t.Context())
		a, b := &heard{}, &heard{}
		ta, tb := n.Join(identity("a", 1), a, g), n.Join(identity("b", 1), b, g)
		ta.Send("b", Message{Body: []byte("one")})
		n.Cut("a", "b")
		ta.Send("b", Message{Body: []byte("two")})
		tb.Send("a", Message{Body: []byte("back")})
		synctest.Wait()
		if x, y := a.all(), b.all(); x != "[b boot 1 b: back]" || y != "[a boot 1 a: one]" {
			t.Errorf("a heard %s, b heard %s", x, y)
		}
		n.Heal("a", "b")
		ta.Send("b", Message{Body: []byte("three")})
		synctest.Wait()
		if y := b.all(); y != "[a boot 1 a: three]" {
			t.Errorf("b heard %s", y)
		}
		g.Stop()
		if err := g.Wait(); err != nil {
			t.Error(err)
		}
	})
}

// What is held arrives after the next boot's, and from the boot that sent it.
func TestMemoryHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n Memory
		g, gone := run.NewGroup(t.Context()), run.NewGroup(t.Context())
		a := &heard{}
		n.Join(identity("a", 1), a, g)
		old := n.Join(identity("b", 1), &heard{}, gone)
		release := n.Hold("b", "a")
		old.Send("a", Message{Body: []byte("one")})
		old.Send("a", Message{Body: []byte("two")})
		gone.Stop()
		if err := gone.Wait(); err != nil {
			t.Error(err)
		}
		n.Join(identity("b", 2), &heard{}, g).Send("a", Message{Body: []byte("three")})
		synctest.Wait()
		release()
		synctest.Wait()
		if x := a.all(); x != "[b boot 1 b boot 2 b: three b: one b: two]" {
			t.Errorf("a heard %s", x)
		}
		g.Stop()
		if err := g.Wait(); err != nil {
			t.Error(err)
		}
	})
}
