package main

import (
	"math"
	"testing"

	"github.com/anishathalye/porcupine"
)

func TestKeyModelRejectsWrongHistories(t *testing.T) {
	put := keyStep{new: "a", outcome: stepWritten}
	for name, c := range map[string]struct {
		steps []keyStep
		want  bool
	}{
		"a read of the last write":         {[]keyStep{put, {old: "a"}}, true},
		"a stale read":                     {[]keyStep{put, {old: ""}}, false},
		"a swap of an old value":           {[]keyStep{put, {conditional: true, old: "", new: "b", outcome: stepWritten}}, false},
		"a refusal of a valid swap":        {[]keyStep{put, {conditional: true, old: "a", new: "b", outcome: stepRefused}}, false},
		"an unknown write that comes late": {[]keyStep{put, {new: "b", outcome: stepUnknown}, {old: "a"}, {old: "b"}}, true},
		"an unknown write that is undone":  {[]keyStep{put, {new: "b", outcome: stepUnknown}, {old: "b"}, {old: "a"}}, false},
	} {
		var history []porcupine.Operation
		for i, s := range c.steps {
			op := porcupine.Operation{Input: s, Call: int64(2 * i), Return: int64(2*i + 1)}
			if s.outcome == stepUnknown {
				op.Return = math.MaxInt64
			}
			history = append(history, op)
		}
		if got := porcupine.CheckOperations(keyModel(), history); got != c.want {
			t.Errorf("%s: linearizable = %t, want %t", name, got, c.want)
		}
	}
}
