package run

import "testing"

func TestAutoRoleLetsBrokersShareOneConfiguration(t *testing.T) {
	peers := "--catalog-peers=b1=http://127.0.0.1:4500"
	for broker, member := range map[string]bool{"b1": true, "b4": false} {
		cfg, _ := parsed(t, "--broker="+broker, "--catalog-auto-role", peers, "--catalog-listen=http://127.0.0.1:4600", "--catalog-endpoints=http://127.0.0.1:4600")
		for range 2 {
			if err := cfg.Validate(); err != nil {
				t.Fatalf("%s: %v", broker, err)
			}
		}
		if c := cfg.Catalog; len(c.Members) > 0 != member || len(c.Endpoints) > 0 == member {
			t.Errorf("%s has members %v and endpoints %v, want it to be a member: %t", broker, c.Members, c.Endpoints, member)
		}
	}
	if cfg, _ := parsed(t, "--broker=b4", "--catalog-auto-role", peers); cfg.Validate() == nil {
		t.Error("a broker without endpoints was accepted, and would have created a cluster of its own")
	}
}
