//go:build kafka && system

package kafka

import "testing"

// TestUnsupportedCalls checks that a call which Varve does not support ends with an error that
// names the cause, and not with a timeout.
func TestUnsupportedCalls(t *testing.T) {
	t.Parallel()
	wanted := map[string]struct{ transaction, acls string }{
		"Java":       {"TransactionalIdAuthorizationException", "SecurityDisabledException"},
		"librdkafka": {"Varve does not support transactions", ""}, // It ignores the error code of DescribeAcls.
		"franz-go":   {"TRANSACTIONAL_ID_AUTHORIZATION_FAILED", "SECURITY_DISABLED"},
	}
	c := startCluster(t, 1, nil)
	withEach(t, mainClients, c, func(t *testing.T, name string, d driver) {
		want := wanted[name]
		for op, pattern := range map[string]string{"transaction": want.transaction, "acls": want.acls} {
			_, err := d(bounded(t), request{Op: op})
			if err := wantError(op, err, pattern); err != nil && pattern != "" {
				t.Error(err)
			}
		}

	})
}
