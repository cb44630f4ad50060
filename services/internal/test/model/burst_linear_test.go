package model

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/anishathalye/porcupine"
)

// access is a call on something that must be linearizable: a key, a position, a start offset or a number of shards.
type access struct {
	span
	object, what string
	value        any
	step         func(state any) (legal bool, next any)
}

func (p place) start() string { return fmt.Sprintf("the start of shard %d of %s", p.number, p.s.name) }

func (p place) position(group string) string {
	return fmt.Sprintf("the position of %s in shard %d of %s", group, p.number, p.s.name)
}

func shardCount(s *stream) string { return "the number of shards of " + s.name }

func (o *observations) note(object string, during span, what string, value any, step func(any) (bool, any)) {
	o.accesses = append(o.accesses, access{during, object, what, value, step})
}

func (o *observations) saw(object string, during span, value any) {
	o.note(object, during, "read", value, func(state any) (bool, any) { return state == value, state })
}

func (o *observations) set(object string, during span, value any) {
	o.note(object, during, "write", value, func(any) (bool, any) { return true, value })
}

func (o *observations) raised(object string, during span, to uint64) {
	o.note(object, during, "raise to", to, func(state any) (bool, any) { return true, max(state.(uint64), to) })
}

// checkLinearizable checks each object's accesses. An object that is not set first begins as the number 0.
func (o *observations) checkLinearizable() {
	histories := map[string][]porcupine.Operation{}
	for _, a := range o.accesses {
		histories[a.object] = append(histories[a.object], porcupine.Operation{Input: a, Call: int64(a.called), Return: int64(a.returned)})
	}
	register := porcupine.Model{
		Init: func() any { return uint64(0) },
		Step: func(state, input, _ any) (bool, any) { return input.(access).step(state) },
	}
	for object, history := range histories {
		if porcupine.CheckOperations(register, history) {
			continue
		}
		slices.SortFunc(history, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
		var text strings.Builder
		for _, operation := range history {
			a := operation.Input.(access)
			fmt.Fprintf(&text, "\n%6d to %6d: %s %v", a.called, a.returned, a.what, a.value)
		}
		fail("%s is not linearizable:%s", object, &text)
	}
}
