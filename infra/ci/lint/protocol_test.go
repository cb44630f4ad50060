package lint

import (
	"strings"
	"testing"
)

// The import table keeps the generated messages and links out of the service layer. This test
// does the same for the libraries of the protocols.
func TestServiceLayerImportsNoProtocolLibrary(t *testing.T) {
	checked := 0
	for _, p := range packages(t) {
		if from := p.relative(); !within(from, "services/internal/api") && !within(from, "services/internal/security/access") {
			continue
		}
		checked++
		for _, imported := range p.Imports {
			for _, library := range []string{"net/http", "connectrpc.com/", "google.golang.org/protobuf", "google.golang.org/grpc"} {
				if strings.HasPrefix(imported, library) {
					t.Errorf("%s must not import %s: only a protocol package may", p.relative(), imported)
				}
			}
		}
	}
	if checked < 2 {
		t.Errorf("checked %d packages, want api and access", checked)
	}
}
