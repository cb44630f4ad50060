package replica

import "testing"

// A replica that discards its log while writes are under way does not count until it has
// the whole log again, also after a crash, and keeps its promise.
func TestDiscardedLogIsRebuilt(t *testing.T) {
	for _, who := range []struct {
		name  string
		node  int
		crash bool
	}{{"leader", 0, false}, {"follower", 1, false}, {"follower that crashes", 1, true}} {
		t.Run(who.name, func(t *testing.T) {
			w, ns := three(t, Twins{})
			ns[0].append(plain("a"))
			w.run()
			ns[0].append(plain("not synced"))
			for _, m := range w.take(MsgAppend, 1) {
				w.deliver(m)
			}
			n := ns[who.node]
			n.step(Discard{Instance: 2})
			n.checked = 0
			n.sync(1)
			if n.r.durable != 0 {
				t.Fatalf("durable LSN after an older write completed = %d, want 0", n.r.durable)
			}
			n.sync(-1)
			if who.crash {
				n.crash(0)
			}
			if st := n.r.Status(); !st.Stranger || st.Role != Following || st.Last != 0 || st.Promise != 1 {
				t.Fatalf("status after the discard = %+v, want an untrusted, empty follower with promise 1", st)
			}
			other := 1 - who.node
			w.grant(2)
			w.run(2, who.node)
			if ns[2].r.Status().Serving {
				t.Fatal("a leader was elected with the vote of the discarded replica")
			}
			w.grant(other)
			w.run()
			if !ns[other].r.Status().Serving || n.r.d.Stranger() {
				t.Fatalf("leader = %+v, discarded replica = %+v: want it serving and rebuilt", ns[other].r.Status(), n.r.Status())
			}
			w.same()
		})
	}
}

func TestDistrustSurvivesReplay(t *testing.T) {
	_, ns := three(t, Twins{})
	record := Record{Kind: KindState, Data: ns[1].replay().Distrust()}
	d := ns[1].replay()
	if err := d.Apply(&record); err != nil || !d.Stranger() || d.Last() != ns[1].r.d.Last() {
		t.Fatalf("after the record: error %v, untrusted %v, last LSN %d; want an untrusted replica with its log", err, d.Stranger(), d.Last())
	}
}
