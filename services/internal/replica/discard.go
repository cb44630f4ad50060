package replica

// Discard makes the replica give up a log that holds unreadable entries. It keeps its
// promise and is untrusted until a leader has sent it the whole log again, exactly as
// after [Durable.Break] at a start. The driver decides that the log may go: the other
// members form a majority without this one, or an operator has abandoned the shard.
type Discard struct {
	// Instance is a new instance number, so that a leader drops what it knew about the
	// old log and messages that are under way for the old log are ignored.
	Instance uint64
}

func (Discard) input() {}

func (r *Replica) discard(in Discard) {
	if r.role == Poisoned || r.role == Stopped {
		return
	}
	r.stepDown(nil)
	r.following = following{}
	l := r.d.local()
	l.stranger, l.broken, l.instance, l.commit = true, true, in.Instance, 0
	r.writeLocal(l)
	// Earlier writes that complete from now on must not make the old entries count.
	r.cutSeq, r.cutTo, r.durable = r.seq, 0, 0
}

// Distrust is [Durable.Estrange] for a replica whose directory keeps its storage id, so
// that nothing but the flag says that entries may be missing. It returns the data of a
// state record, which the driver writes before any other record of the shard.
func (d *Durable) Distrust() []byte {
	d.Estrange()
	l := d.local()
	return l.encode()
}
