package lint

import (
	"os/exec"
	"strings"
	"testing"
)

// `varve bench` brings the load runner into the server's binary. What starts and hurts
// clusters must stay out.
func TestTheServerLinksNoFaults(t *testing.T) {
	command := exec.Command("go", "list", "-deps", "./services/varve")
	command.Dir = root(t)
	out, err := command.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for _, linked := range strings.Fields(string(out)) {
		for _, unwanted := range []string{module + "/infra", module + "/wal/vfs/vfstest", "github.com/hanwen", "github.com/Shopify"} {
			if within(linked, unwanted) {
				t.Errorf("the server links %s", linked)
			}
		}
	}
}
