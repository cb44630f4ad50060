package replica

// A follower may serve a read once it has what its leader had committed when the read began. It asks for
// that with a [MsgCommitQuery]. The driver sends both messages and matches them by their Round.

// QueryCommit returns the query for the leader's commit mark. It reports false unless the replica [Replica.Follows].
func (r *Replica) QueryCommit(round uint64) (Message, bool) {
	_, follows := r.Follows()
	return Message{
		Kind: MsgCommitQuery, From: r.cfg.Self, Boot: r.cfg.Boot, To: r.row.Leader,
		Shard: r.shard, Lineage: r.d.lineage, Epoch: r.d.promise, Round: round,
	}, follows
}

// RefuseCommit returns the answer to a query for a replica that does not lead its epoch.
func RefuseCommit(query *Message) Message {
	return Message{
		Kind: MsgCommitAnswer, From: query.To, To: query.From, ToBoot: query.Boot,
		Shard: query.Shard, Lineage: query.Lineage, Epoch: query.Epoch, Round: query.Round,
	}
}

// AnswerCommit returns the answer to a query. A leader that has closed its epoch refuses it, because
// the shard may have hibernated and gone on with other members.
func (r *Replica) AnswerCommit(query *Message) Message {
	answer := RefuseCommit(query)
	answer.From, answer.Boot = r.cfg.Self, r.cfg.Boot
	sameEpoch := query.Shard == r.shard && query.Lineage == r.d.lineage && query.Epoch == r.epoch
	if sameEpoch && r.serving() && !r.closed() {
		answer.Commit = r.d.state.lsn
	}
	return answer
}

// onCommitAnswer takes the commit mark of an answer. Unlike a [MsgCommitMark] it is not acknowledged,
// because the leader would take that for the answer to its last append.
func (r *Replica) onCommitAnswer(m *Message) {
	if r.role == Following && m.Epoch == r.d.promise {
		r.hear(m.Commit)
	}
}
