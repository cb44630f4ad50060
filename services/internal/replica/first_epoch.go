package replica

import "github.com/varve-io/varve/meta"

// firstEpoch is the epoch of a shard that has never had a leader. Its election takes shortcuts, none of which
// assumes that the shard is new: after an older catalog was put back, replicas may have entries of this epoch already.
// The leader therefore still fences a majority and takes the best log.
const firstEpoch meta.Epoch = 1

// followsFirstEpoch reports whether the row makes this replica a member that follows the first epoch. An empty
// replica then promises that epoch in the record that begins its log, and answers the fence without another sync.
func (r *Replica) followsFirstEpoch() bool {
	return r.row.Epoch == firstEpoch && r.row.Leader.Broker != r.cfg.Self.Broker && r.names(r.row.Members)
}

// startsEmpty reports whether a fence answer shows a trusted replica without entries in the first epoch. It has
// nothing to truncate, so the leader sends it entries without reconciling first. An untrusted replica must be
// reconciled, because that tells it how much it needs before it counts again.
func startsEmpty(answer *Message) bool {
	return answer.Epoch == firstEpoch && answer.Last == 0 && !answer.Stranger
}
