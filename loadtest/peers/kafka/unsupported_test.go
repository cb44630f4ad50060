//go:build kafka && system

package kafka

import "testing"

// TestUnsupportedCalls checks that a call which Varve does not support ends with an error that
// names the cause, and not with a timeout.
func TestUnsupportedCalls(t *testing.T) {
	t.Parallel()
	wanted := map[string]struct{ transaction, acls, protocol string }{
		"Java":       {"TransactionalIdAuthorizationException", "does not support DESCRIBE_ACLS", "does not support the new CONSUMER group protocol"},
		"librdkafka": {"Varve does not support transactions", "ACLs Admin API .* not supported by broker", "ConsumerGroupHeartbeat fatal error"},
		"franz-go":   {"TRANSACTIONAL_ID_AUTHORIZATION_FAILED", "broker is too old", ""},
	}
	c := startCluster(t, 1, nil)
	withEach(t, mainClients, c, func(t *testing.T, name string, d driver) {
		want := wanted[name]
		for op, pattern := range map[string]string{"transaction": want.transaction, "acls": want.acls} {
			_, err := d(bounded(t), request{Op: op})
			if err := wantError(op, err, pattern); err != nil {
				t.Error(err)
			}
		}

		m := create(t, c, d, name, 1)
		m.produce(t, d, "none")
		d.do(t, request{Op: "join", Member: "new", Group: name, Topic: m.name, Protocol: "consumer"})
		if want.protocol == "" { // The client falls back to the classic protocol.
			awaitRecords(t, d, "new", m.records)
			return
		}
		eventually(t, func() error {
			_, err := d(bounded(t), request{Op: "state", Member: "new"})
			return wantError("group.protocol=consumer", err, want.protocol)
		})
	})
}
