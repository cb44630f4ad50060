package manual

import (
	"slices"
	"testing"
)

// The drill's blocks are marked "bash", because they start their own brokers. The last one cleans up.
func TestRestoreDrill(t *testing.T) {
	t.Parallel()
	const page = "infra/docs/recovery.md"
	steps := Blocks(read(t, page), "bash")
	if len(steps) == 0 {
		t.Fatal("the drill has no steps")
	}
	steps = slices.Insert(steps, len(steps)-1, `test "$(echo $(varve read shop/orders --from start))" = "order-0 order-1 order-2"`)
	run(t, Example{Page: page, Language: Shell, Blocks: steps})
}
