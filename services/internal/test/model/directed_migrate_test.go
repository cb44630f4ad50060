package model

import "testing"

func TestTopicMovesIntoANamespaceWithARetention(t *testing.T) {
	mustPass(t, directed(func(r *run) {
		r.ensureNamespace("default")
		r.setNamespace("default", namespace{defaults: settings{retentionAge: forever, retentionRecords: 1e6}})
		for !r.called["v1.PromoteCopyRequest"] {
			r.moveTopic()
		}
	}))
}
