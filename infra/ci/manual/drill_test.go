package manual

import (
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/loadtest/cluster"
)

// The drill's blocks are marked "bash", because they start their own brokers. The last one cleans up.
func TestRestoreDrill(t *testing.T) {
	t.Parallel()
	var steps []string
	for _, m := range codeBlock.FindAllStringSubmatch(read(t, "infra/docs/recovery.md"), -1) {
		if m[1] == "bash" {
			steps = append(steps, m[2])
		}
	}
	address, err := loopback.Hold()
	if err != nil || len(steps) == 0 {
		t.Fatalf("the drill has %d steps: %v", len(steps), err)
	}
	steps = slices.Insert(steps, len(steps)-1, `test "$(echo $(varve read shop/orders --from start))" = "order-0 order-1 order-2"`)
	runScript(t, cluster.Binary(t), strings.ReplaceAll(strings.Join(steps, "\n"), "127.0.0.1:4450", address))
}
