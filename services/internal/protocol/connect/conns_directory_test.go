package connect_test

import (
	"net/http"
	"testing"

	"github.com/varve-io/varve/sdk/link"
)

// Each idle client of the SDK keeps a request for the list of brokers open.
func TestIdleClientsDoNotUseUpTheConnectionLimit(t *testing.T) {
	const limit = 3
	address := limitedServer(t, limit)
	for range limit {
		requestOnNewConn(t, address, link.BrokersPath, upgradeHeader)
	}
	if _, status := requestOnNewConn(t, address, "/", ""); status != http.StatusOK {
		t.Errorf("status for a new client = %d, want 200", status)
	}
}
