package transactionapi

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/transaction"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/services/internal/security/access"
)

// A list has at most maxTransactions, and a description names at most maxHeldGroups for each shard.
const maxTransactions, maxHeldGroups = 1000, 20

// Transaction describes the current or last transaction of an id.
type Transaction struct {
	Producer   TransactionProducer
	Phase      TransactionPhase
	Began      meta.Micros
	Timeout    time.Duration
	ShardCount int
	Shards     []TransactionShard // A list leaves them out.
}

// HeldBack is what waits in a shard for a transaction to end.
type HeldBack struct {
	First   meta.Offset
	Records uint64 // From First to the tail.
	Groups  []string
	Unknown string // Why the shard could not be asked.
}

func transactionOf(st *transaction.State) Transaction {
	return Transaction{
		Producer: TransactionProducer{st.Full(), st.Producer}, Phase: st.Last.Phase, Began: st.Last.Began, Timeout: st.Timeout,
		ShardCount: len(st.Last.Participants),
	}
}

// ListTransactionsRequest selects transactions.
type ListTransactionsRequest struct {
	Namespace string  // Empty selects all.
	Partition *uint32 // Nil selects all.
	// Finished lists every id of a namespace, without a limit. Such a request cannot be forwarded.
	Finished bool
}

// List returns the unfinished transactions whose streams the caller may describe, oldest first.
func (s Transactions) List(ctx context.Context, by api.Caller, r ListTransactionsRequest) (_ []Transaction, err error) {
	defer s.core.Complete(ctx, &err)
	if r.Namespace != "" {
		r.Partition, err = new(transaction.PartitionOf(r.Namespace)), s.core.AuthorizeNamespace(ctx, by, access.Describe, r.Namespace)
	} else {
		err = s.core.Authorize(ctx, by, access.Action{Verb: access.Describe})
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, api.CoordinatorTimeout)
	defer cancel()
	if r.Partition != nil {
		return s.listPartition(ctx, by, r)
	}
	if exists, err := s.transactionLog.Exists(ctx); !exists {
		return nil, err
	}
	lists, err := api.InParallel(transaction.Partitions, func(i int) ([]Transaction, error) {
		return s.listPartition(ctx, by, ListTransactionsRequest{Partition: new(uint32(i))})
	})
	all := slices.SortedFunc(slices.Values(slices.Concat(lists...)), func(a, b Transaction) int { return cmp.Compare(a.Began, b.Began) })
	return all[:min(len(all), maxTransactions)], err
}

func (s Transactions) listPartition(ctx context.Context, by api.Caller, r ListTransactionsRequest) (list []Transaction, _ error) {
	if *r.Partition >= transaction.Partitions {
		return nil, meta.Invalidf("partition %d does not exist: use 0 to %d", *r.Partition, transaction.Partitions-1)
	}
	may, err := s.core.Authority.Rights(ctx, by.Principal)
	if err != nil {
		return nil, err
	}
	visible := guardOf(may, access.Describe, access.Describe)
	states, err := s.transactions.List(ctx, *r.Partition, r.Finished)
	for _, st := range states {
		selected := (r.Namespace == "" || st.Namespace == r.Namespace) && (r.Finished || len(list) < maxTransactions)
		if selected && may(access.Action{Verb: access.Describe, Namespace: st.Namespace}) && visible(st) == nil {
			list = append(list, transactionOf(st))
		}
	}
	return api.OrForward(s.core, by, list, err, func(to Forwarder) ([]Transaction, error) { return to.ListTransactions(ctx, r) })
}

// Describe returns the current or last transaction of an id, and whom it holds back.
func (s Transactions) Describe(ctx context.Context, by api.Caller, id string) (out Transaction, err error) {
	defer s.core.Complete(ctx, &err)
	name, may, err := s.authorizeID(ctx, by, id)
	if err != nil {
		return out, err
	}
	local, cancel := context.WithTimeout(ctx, api.CoordinatorTimeout)
	defer cancel()
	st, err := s.transactions.Get(local, name, guardOf(may, access.Describe, access.Describe))
	if err != nil {
		return api.OrForward(s.core, by, out, err, func(to Forwarder) (Transaction, error) { return to.DescribeTransaction(ctx, id) })
	}
	usable, err := s.core.GroupFilter(ctx, by, name.Namespace)
	if err != nil {
		return out, err
	}
	out = transactionOf(st)
	out.Shards, _ = api.InParallel(out.ShardCount, func(i int) (TransactionShard, error) { // No call returns an error.
		part := st.Last.Participants[i]
		shard := TransactionShard{ShardRef: api.RefOf(part.In(name.Namespace)), Lineage: part.Lineage, Appends: part.Appends, Consumes: part.Consumes}
		if !out.Phase.Unfinished() {
			return shard, nil
		}
		reply, err := s.callPeer(local, part.In(name.Namespace), InspectCall{Marker{Op: participant.Begin, Producer: st.Last.By, Number: st.Last.Number}})
		shard.HeldBack = cmp.Or(reply.HeldBack, &HeldBack{})
		if err != nil {
			shard.HeldBack.Unknown = api.Classify(err).Message
		}
		if !may(access.Action{Verb: access.Consume, Namespace: name.Namespace, Stream: part.Stream}) {
			shard.HeldBack.Groups = nil
		}
		shard.HeldBack.Groups = slices.DeleteFunc(shard.HeldBack.Groups, func(group string) bool { return !usable(group) })
		return shard, nil
	})
	return out, nil
}

// heldBack asks a shard that this broker leads.
func (c *state) heldBack(ctx context.Context, id meta.ShardID, m Marker) (*HeldBack, error) {
	stored, err := c.broker.Positions(ctx, id, "")
	held, open := &HeldBack{}, stored.Transactions.Named(m)
	if open == nil {
		return held, err
	}
	for _, p := range open.Positions {
		held.Groups = append(held.Groups, p.Group)
	}
	if open.First < open.Next {
		held.First, held.Records = open.First, uint64(stored.Tail-open.First)
		for _, g := range stored.Groups {
			held.Groups = append(held.Groups, g.Group)
		}
	}
	held.Groups = slices.Compact(slices.Sorted(slices.Values(held.Groups)))
	held.Groups = held.Groups[:min(len(held.Groups), maxHeldGroups)]
	return held, nil
}

// AbortRequest names a transactional id.
type AbortRequest struct {
	ID     string
	Delete bool // Also delete the id.
}

// Abort aborts the open transaction of an id as its timeout would, and reports whether there was one. The
// caller needs the verb manage on the namespace.
func (s Transactions) Abort(ctx context.Context, by api.Caller, r AbortRequest) (aborted bool, err error) {
	defer s.core.Complete(ctx, &err)
	name, err := transaction.ParseName(r.ID)
	if err == nil {
		err = s.core.AuthorizeNamespace(ctx, by, access.Manage, name.Namespace)
	}
	if err != nil {
		return false, err
	}
	local, cancel := context.WithTimeout(ctx, api.CoordinatorTimeout)
	defer cancel()
	if aborted, err = s.transactions.Abort(local, name); aborted {
		access.Note(ctx, "transaction", name.ID)
	}
	if err == nil && r.Delete {
		err = s.transactions.Delete(local, name)
	}
	if log := s.transactionLog.Row.Load(); log != nil && err == nil && r.Delete { // A restore aborts open transactions anyway.
		s.core.SaveShards(ctx, log.Shard(transaction.PartitionOf(name.Namespace)))
	}
	return api.OrForward(s.core, by, aborted, err, func(to Forwarder) (bool, error) { return to.AbortTransaction(ctx, r) })
}

// ShardProducer is what a shard remembers of a producer.
type ShardProducer = replica.Producer

// Producers returns the producers of a shard that this broker leads.
func (s Transactions) Producers(ctx context.Context, by api.Caller, r api.ShardRef) (_ []ShardProducer, err error) {
	defer s.core.Complete(ctx, &err)
	name, incarnation, err := s.core.AuthorizeStream(ctx, by, access.Read, r.Stream)
	if err != nil {
		return nil, err
	}
	shard, _, err := s.core.OpenPassive(ctx, api.ShardName{Stream: name, Shard: r.Shard}, incarnation, nil, nil)
	if err != nil {
		return nil, err
	}
	defer shard.Close()
	return s.broker.Producers(ctx, shard.ID())
}
