//go:build kafka && system

package kafka

import "testing"

// TestUnsupportedCalls checks that a call which Varve does not support ends with an error that
// names the cause, and not with a timeout.
func TestUnsupportedCalls(t *testing.T) {
	t.Parallel()
	// librdkafka ignores the error code of DescribeAcls.
	wanted := map[string]string{"Java": "SecurityDisabledException", "franz-go": "SECURITY_DISABLED"}
	withEach(t, mainClients, startCluster(t, 1, nil), func(t *testing.T, name string, d driver) {
		if _, err := d(bounded(t), request{Op: "acls"}); wanted[name] != "" {
			check(t, wantError("acls", err, wanted[name]))
		}
	})
}
