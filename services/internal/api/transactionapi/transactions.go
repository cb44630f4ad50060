package transactionapi

import (
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/feature/transaction"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Transactions holds the operations on transactions, which run on the coordinator of their namespace. A
// producer needs the verb append or consume in the namespace, and the rights that its id's last transaction needed.
type Transactions struct{ *state }

// The types of transactions.
type (
	Marker                 = participant.Marker
	ProducerEpoch          = participant.Producer
	TransactionSettings    = transaction.Settings
	TransactionPhase       = transaction.Phase
	TransactionSnapshotCut = transaction.Cut
)

// The errors of transactions that their class does not tell apart.
var (
	ErrTransactionState   = transaction.ErrState
	ErrTransactionTimeout = transaction.ErrTimeout
	ErrUnknownProducer    = transaction.ErrUnknownProducer
	ErrForgottenID        = transaction.ErrForgotten
	// ErrNotJoined is part of the error of an append or a commit that the coordinator has not admitted.
	ErrNotJoined = errors.New("joining the transaction")
)

// Forwarder runs these operations on another broker; see [api.CallBroker].
type Forwarder interface {
	InitTransactions(context.Context, InitRequest) (TransactionProducer, error)
	JoinTransaction(context.Context, JoinTransactionRequest) (Marker, error)
	EndTransaction(context.Context, EndRequest) (TransactionProducer, error)
	ListTransactions(context.Context, ListTransactionsRequest) ([]Transaction, error)
	DescribeTransaction(ctx context.Context, id string) (Transaction, error)
	AbortTransaction(context.Context, AbortRequest) (bool, error)
	CallTransactionPeer(context.Context, meta.ShardID, TransactionCall) (TransactionReply, error)
}

// TransactionProducer is the producer that holds a transactional id.
type TransactionProducer struct {
	Name string // "namespace/id".
	ProducerEpoch
}

// authorizeID lets a caller name a transactional id, and returns a test of its rights.
func (s Transactions) authorizeID(ctx context.Context, by api.Caller, id string) (transaction.Name, func(access.Action) bool, error) {
	name, err := transaction.ParseName(id)
	if err == nil {
		err = s.core.AuthorizeNamespace(ctx, by, access.Describe, name.Namespace)
	}
	if err != nil {
		return name, nil, err
	}
	may, err := s.core.Authority.Rights(ctx, by.Principal)
	return name, may, err
}

// authorizeProducer authorizes a request of a producer. The verb read with a group scope is not enough, because
// a client that takes an id fences its producer.
func (s Transactions) authorizeProducer(ctx context.Context, by api.Caller, producer TransactionProducer) (transaction.Caller, error) {
	name, may, err := s.authorizeID(ctx, by, producer.Name)
	if err != nil {
		return transaction.Caller{}, err
	}
	if a := s.core.Authority; !a.AllowsSome(ctx, by.Principal, access.Append, name.Namespace) && !a.AllowsSome(ctx, by.Principal, access.Work, name.Namespace) {
		return transaction.Caller{}, meta.Errorf(meta.ErrDenied, "a transaction needs a token that may append or consume in namespace %s", name.Namespace)
	}
	if err := s.core.AuthorizeTransactionalID(ctx, by, name.Namespace, name.ID); err != nil {
		return transaction.Caller{}, err
	}
	return transaction.Caller{Name: name, Producer: producer.ProducerEpoch, Guard: guardOf(may, access.Append, access.Consume)}, nil
}

// guardOf requires one verb on the streams to which a transaction appends, and one on those that it consumes.
// Its refusal names no stream.
func guardOf(may func(access.Action) bool, appends, consumes access.Verb) transaction.Guard {
	return func(st *transaction.State) error {
		if slices.ContainsFunc(st.Guarded(), func(p transaction.Participant) bool {
			return p.Appends && !may(access.Action{Verb: appends, Namespace: st.Namespace, Stream: p.Stream}) ||
				p.Consumes && !may(access.Action{Verb: consumes, Namespace: st.Namespace, Stream: p.Stream})
		}) {
			return meta.Errorf(meta.ErrDenied, "transactional id %s needs a token with the rights of its last transaction: use another id", st.Name)
		}
		return nil
	}
}

// Locate returns the coordinator of the transactions of a namespace. It wakes no shard.
func (s Transactions) Locate(ctx context.Context, by api.Caller, namespace string) (meta.BrokerID, error) {
	by = by.Unthrottled()
	ctx, cancel := context.WithTimeout(ctx, api.CoordinatorTimeout)
	defer cancel()
	if err := s.core.AuthorizeNamespace(ctx, by, access.Describe, namespace); err != nil {
		return "", err
	}
	return s.transactionLog.Leader(ctx, transaction.PartitionOf(namespace), true)
}

// InitRequest asks for a new producer of an id.
type InitRequest struct {
	TransactionProducer
	TransactionSettings
	Renew bool // The request names the caller's producer, and fails if that is fenced. It cannot be forwarded.
}

// Init fences the earlier producer of an id, aborts its open transaction, and returns a new one.
func (s Transactions) Init(ctx context.Context, by api.Caller, r InitRequest) (out TransactionProducer, err error) {
	defer s.core.Complete(ctx, &err)
	caller, err := s.authorizeProducer(ctx, by, r.TransactionProducer)
	if err != nil {
		return out, err
	}
	local, cancel := context.WithTimeout(ctx, api.CoordinatorTimeout)
	defer cancel()
	out.Name = r.Name
	out.ProducerEpoch, err = s.transactions.Init(local, transaction.Init{Caller: caller, Settings: r.TransactionSettings, Renew: r.Renew})
	return api.OrForward(s.core, by, out, err, func(to Forwarder) (TransactionProducer, error) { return to.InitTransactions(ctx, r) })
}

// TransactionShard is a shard that takes part in a transaction.
type TransactionShard struct {
	api.ShardRef
	Lineage           meta.Lineage
	Appends, Consumes bool
	HeldBack          *HeldBack // Only the description of an unfinished transaction has it.
}

// JoinTransactionRequest adds shards to a producer's transaction.
type JoinTransactionRequest struct {
	Producer TransactionProducer
	Shards   []TransactionShard
	Verify   bool // The transaction must be open, and have the shards to which it appends.
}

// ShardRefused is the error of a request that has failed because of one of its shards.
type ShardRefused struct {
	Index int
	error
}

// Unwrap returns the shard's error.
func (e *ShardRefused) Unwrap() error { return e.error }

// Join opens the producer's transaction if necessary, and returns the marker with which its shards begin it.
func (s Transactions) Join(ctx context.Context, by api.Caller, r JoinTransactionRequest) (begin Marker, err error) {
	defer s.core.Complete(ctx, &err)
	join := transaction.Join{Verify: r.Verify}
	if join.Caller, err = s.authorizeProducer(ctx, by, r.Producer); err != nil {
		return begin, err
	}
	local, cancel := context.WithTimeout(ctx, api.CoordinatorTimeout)
	defer cancel()
	for i, shard := range r.Shards {
		if err := s.addParticipant(local, by, &join, shard); err != nil {
			return begin, &ShardRefused{i, err}
		}
	}
	begin, err = s.transactions.Join(local, join)
	return api.OrForward(s.core, by, begin, err, func(to Forwarder) (Marker, error) { return to.JoinTransaction(ctx, r) })
}

func (s Transactions) addParticipant(ctx context.Context, by api.Caller, join *transaction.Join, shard TransactionShard) error {
	verb := access.Consume
	if shard.Appends {
		verb = access.Append
	}
	name, want, err := s.core.AuthorizeStream(ctx, by, verb, shard.Stream)
	if err != nil {
		return err
	}
	if name.Namespace != join.Name.Namespace {
		return meta.Invalidf("stream %s is not in the namespace of transactional id %s", name, join.Name)
	}
	t, err := s.core.ResolveAs(ctx, by, access.Describe, name, want, true)
	if err == nil {
		err = s.core.Cover(ctx, &t, shard.Shard)
	}
	if err == nil && shard.Shard >= t.Shards {
		err = meta.Errorf(meta.ErrNotFound, "stream %s has no shard %d", name, shard.Shard)
	}
	join.Archive = join.Archive || shard.Appends && t.Effective.AckArchive
	join.Participants = append(join.Participants, transaction.Participant{
		Stream: name.Name, Incarnation: t.Incarnation, Shard: shard.Shard, Lineage: shard.Lineage, Appends: shard.Appends, Consumes: !shard.Appends,
	})
	return err
}

// notJoined is the error of a request that has had no effect, because the coordinator has not admitted it.
type notJoined struct{ *api.Failure }

func (e notJoined) Unwrap() []error { return []error{e.Failure, ErrNotJoined} }

// JoinFor is [Transactions.Join] as a step of an append or a commit.
func (c Service) JoinFor(ctx context.Context, by api.Caller, r JoinTransactionRequest) (*Marker, error) {
	ctx, cancel := context.WithTimeout(ctx, api.ShardCallTimeout)
	defer cancel()
	var begin Marker
	err := c.core.Retry(ctx, api.RetryPolicy{Effect: api.Idempotent, Patience: api.ShardCallTimeout, Retries: c.core.Retries.Transaction}, func() (err error) {
		begin, err = Transactions(c).Join(ctx, by.Uncharged(), r)
		return err
	})
	if err == nil {
		return &begin, nil
	}
	f := api.Classify(err)
	if f.Retryable && f.Class != api.ClassThrottled { // The coordinator must not pass for the shard's leader.
		f = api.Failure{Class: api.ClassUnavailable, Retryable: true, Message: "the coordinator of the transaction is not ready: " + f.Message}
	}
	f.MayHaveApplied = false
	return nil, notJoined{&f}
}

// JoinAsLeader makes this broker the leader of a shard, and adds the shard to a transaction.
func (c Service) JoinAsLeader(ctx context.Context, by api.Caller, id meta.ShardID, r JoinTransactionRequest, appends bool) (*Marker, error) {
	lineage, err := c.broker.Lead(ctx, id)
	if err != nil {
		return nil, err
	}
	r.Shards = []TransactionShard{{ShardRef: api.RefOf(id), Lineage: lineage, Appends: appends, Consumes: !appends}}
	begin, err := c.JoinFor(ctx, by, r)
	if err == nil {
		begin.Lineage = lineage
	}
	return begin, err
}

// Enlist makes an append a part of the transaction of an id.
func (c Service) Enlist(ctx context.Context, by api.Caller, id meta.ShardID, a *broker.Append, name string, verify bool) error {
	info, err := batch.Parse(a.Batch)
	if err != nil || !info.Producer.Idempotent() {
		return meta.Invalidf("a batch in a transaction needs the producer id and the epoch of that transaction")
	}
	producer := TransactionProducer{name, ProducerEpoch{ID: info.Producer.ID, Epoch: info.Producer.Epoch}}
	a.Producer.Transactional = true
	a.Producer.Relaxed = true
	switch {
	case c.broker.TakesTransactional(id, producer.ProducerEpoch):
	case a.Admission.NoWait:
		err = broker.ErrWouldWait
	default:
		a.Producer.Begin, err = c.JoinAsLeader(ctx, by, id, JoinTransactionRequest{Producer: producer, Verify: verify}, true)
	}
	return err
}

// EndRequest commits or aborts a transaction.
type EndRequest struct {
	Producer TransactionProducer
	Commit   bool
	// KeepEpoch is for Kafka's older protocol, and RefuseEmpty for both. Such a request cannot be forwarded.
	KeepEpoch, RefuseEmpty bool
}

// End returns the producer for the next transaction, once every shard has the outcome of this one.
func (s Transactions) End(ctx context.Context, by api.Caller, r EndRequest) (out TransactionProducer, err error) {
	defer s.core.Complete(ctx, &err)
	caller, err := s.authorizeProducer(ctx, by, r.Producer)
	if err != nil {
		return out, err
	}
	local, cancel := context.WithTimeout(ctx, api.CoordinatorTimeout)
	defer cancel()
	out.Name = r.Producer.Name
	out.ProducerEpoch, err = s.transactions.End(local, transaction.End{Caller: caller, Commit: r.Commit, Renew: !r.KeepEpoch, RefuseEmpty: r.RefuseEmpty})
	return api.OrForward(s.core, by, out, err, func(to Forwarder) (TransactionProducer, error) { return to.EndTransaction(ctx, r) })
}
