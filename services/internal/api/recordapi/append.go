package recordapi

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Records holds the operations on the records of a shard.
type Records struct{ *state }

// Ack says when an append is acknowledged.
type Ack int32

// The acknowledgement levels.
const (
	AckDefault Ack = iota // The same as AckQuorum.
	AckNone               // At once, without an offset.
	AckLeader             // When the leader has stored the batch.
	AckQuorum             // When a majority of the replicas has stored it.
	AckArchive            // When it is in the bucket.
)

func (a Ack) level() (replica.Level, error) {
	switch a {
	case AckDefault, AckQuorum:
		return replica.Quorum, nil
	case AckNone:
		return replica.None, nil
	case AckLeader:
		return replica.Leader, nil
	case AckArchive:
		return replica.Archive, nil
	}
	return 0, meta.Invalidf("acknowledgement level %d is not valid: use 1 to 4", a)
}

// NoCreateTime is the time of an appended record whose client gave none. The broker's time
// replaces it.
const NoCreateTime = math.MinInt64

// AppendRequest appends one batch to one shard. The operation may modify Batch and Records.
type AppendRequest struct {
	Stream api.StreamRef
	// Shard is the shard to append to. If it is nil, the keys of Records choose the shard, and
	// records without keys go to a random one.
	Shard          *uint32
	Batch          []byte         // An encoded batch. Set either Batch or Records.
	Records        []batch.Record // Plain records, which are stored as one batch.
	Ack            Ack
	ExpectedOffset *meta.Offset // If set, the append fails unless this is the next offset.
	FenceToken     *string      // If set, the append fails unless this is the shard's token.
	Relaxed        bool         // See [broker.ProducerRules].
	NotBefore      meta.Micros  // Likewise.
	Transaction    string       // If set, Batch belongs to the transaction of this id.

	// The following fields need a quorum. They take effect if and only if
	// the records are stored.
	Writer    *Writer // If set, the request can be repeated safely.
	StreamSeq string  // If set, the append fails unless this is greater than the shard's last one.
	Close     bool    // Closes the shard. The request may then have no records.
}

// Writer is a producer that names itself and numbers its requests from 0 in each epoch.
type Writer struct {
	ID         string
	Epoch, Seq uint64
}

// AppendResult says where a batch was stored.
type AppendResult struct {
	Incarnation meta.Incarnation
	Shard       uint32
	Lineage     meta.Lineage
	Tail        meta.Offset
	Shards      uint32 // The stream's number of shards.

	// HasOffsets reports whether First, Next and Time are set. They are not with [AckNone], or
	// if OffsetUnknown is true.
	HasOffsets  bool
	First, Next meta.Offset
	Time        meta.Micros

	Duplicate     bool // The batch was stored before, and the figures are those of the first time.
	OffsetUnknown bool // The batch was stored so long ago that its offsets are forgotten.

	Closed    bool   // The shard is closed, and Tail is final.
	WriterSeq uint64 // The highest sequence that the shard has accepted from the request's writer.
}

func appendResult(id meta.ShardID, level replica.Level, r broker.Result) AppendResult {
	out := AppendResult{
		Incarnation: id.Incarnation, Shard: id.Shard, Lineage: r.Lineage, Tail: r.Tail,
		Duplicate: r.Duplicate, OffsetUnknown: r.OffsetUnknown, Closed: r.Closed, WriterSeq: r.WriterSeq,
	}
	if level != replica.None && !r.OffsetUnknown {
		out.HasOffsets, out.First, out.Next, out.Time = true, r.First, r.Next, r.Time
	}
	return out
}

// Append stores one batch and waits for its acknowledgement.
func (s Records) Append(ctx context.Context, by api.Caller, r AppendRequest) (out AppendResult, err error) {
	defer s.core.Complete(ctx, &err)
	t, err := s.core.FindStream(ctx, by, access.Append, r.Stream)
	if err != nil {
		return out, err
	}
	return s.appendOrForward(ctx, by, &t.Stream, &r)
}

// AppendFound is [Records.Append] to a stream that streamapi.Streams.Lookup has just returned. It saves
// resolving r.Stream, which must name that stream and its incarnation.
func (s Records) AppendFound(ctx context.Context, by api.Caller, st *api.Stream, r AppendRequest) (out AppendResult, err error) {
	defer s.core.Complete(ctx, &err)
	if err := s.core.AuthorizeName(ctx, by, access.Append, st.Name); err != nil {
		return out, err
	}
	if err := s.core.CheckExpiry(ctx, &st.StreamRow, true); err != nil {
		return out, api.NameDeleted(st.Name, st.Incarnation, err)
	}
	return s.appendOrForward(ctx, by, st, &r)
}

// appendOrForward appends for an authorized caller, here or on the shard's leader. It does not change the stream.
//
// A stream has over a kilobyte, and each HTTP connection keeps the stack that an append needs. The functions from
// here to the broker therefore hold no stream by value, and leave the rare steps to other functions.
func (s Records) appendOrForward(ctx context.Context, by api.Caller, st *api.Stream, r *AppendRequest) (AppendResult, error) {
	prepared := preparedAppend{stream: st}
	out, err := s.appendTo(ctx, by, r, &prepared)
	if err != nil && r.Stream.Incarnation == nil && api.DeletedAndNotApplied(err) {
		// The caller means whichever stream has the name, so look it up again, once.
		if prepared.stream, err = s.resolveAgain(ctx, by, st.Name); err != nil {
			return out, err
		}
		out, err = s.appendTo(ctx, by, r, &prepared)
	}
	if err != nil {
		out, err = s.forwardAppend(ctx, by, r, &prepared, err)
	} else if r.Close && out.Closed {
		s.noteClosed(ctx, prepared.stream)
	}
	out.Shards = prepared.stream.Shards
	return out, err
}

// resolveAgain returns the stream that has a name now.
func (s Records) resolveAgain(ctx context.Context, by api.Caller, name meta.StreamName) (*api.Stream, error) {
	s.broker.Streams().Forget(name)
	t, err := s.core.Resolve(ctx, by, access.Append, name, 0)
	return &t.Stream, err
}

// covering returns a copy of a stream after [api.Core.Cover].
func (s Records) covering(ctx context.Context, st *api.Stream, shard uint32) (*api.Stream, error) {
	t := &api.Target{Stream: *st}
	if err := s.core.Cover(ctx, t, shard); err != nil {
		return st, err
	}
	return &t.Stream, nil
}

// forwardAppend sends an append that has failed here to the shard's leader, if the failure names one.
func (s Records) forwardAppend(ctx context.Context, by api.Caller, r *AppendRequest, prepared *preparedAppend, failure error) (AppendResult, error) {
	failure = api.NameDeleted(prepared.stream.Name, prepared.stream.Incarnation, failure)
	return api.OrForward(s.core, by, AppendResult{}, failure, func(leader Forwarder) (AppendResult, error) {
		onward := *r
		onward.Shard, onward.Batch, onward.Records = new(prepared.id.Shard), prepared.append.Batch, nil
		return leader.Append(ctx, onward)
	})
}

// preparedAppend is the stream, the shard and the input of the broker that an append request came to.
type preparedAppend struct {
	stream *api.Stream
	id     meta.ShardID
	append broker.Append
}

// appendTo appends to prepared.stream. It fills in the rest of prepared before it calls the broker.
func (s Records) appendTo(ctx context.Context, by api.Caller, r *AppendRequest, prepared *preparedAppend) (AppendResult, error) {
	err := s.prepareAppend(ctx, by, r, prepared)
	if err != nil {
		return AppendResult{}, err
	}
	if out, answered, err := s.appendAtFollowedLeader(ctx, by, r, prepared); answered {
		return out, err
	}
	if err := s.admitPrepared(ctx, by, r, prepared); err != nil {
		return AppendResult{}, err
	}
	var result broker.Result
	if prepared.append.Level == replica.None {
		result, err = s.appendUnacknowledged(ctx, prepared.id, prepared.append)
	} else {
		result, err = s.appendAcknowledged(ctx, prepared.id, &prepared.append)
	}
	return appendResult(prepared.id, prepared.append.Level, result), err
}

// prepareAppend checks a request, and encodes its batch.
func (s Records) prepareAppend(ctx context.Context, by api.Caller, r *AppendRequest, prepared *preparedAppend) error {
	level, err := r.Ack.level()
	if err != nil {
		return err
	}
	if r.Shard != nil && *r.Shard >= prepared.stream.Shards {
		if prepared.stream, err = s.covering(ctx, prepared.stream, *r.Shard); err != nil {
			return err
		}
	}
	t := prepared.stream
	if r.Close {
		if err := s.authorizeClose(ctx, by, t); err != nil {
			return err
		}
	}
	id, err := chooseShard(t, r)
	if err != nil {
		return err
	}
	var data []byte
	note, err := s.noteOf(r)
	if err == nil && !r.onlyCloses() {
		data, err = s.batchOf(t, r)
	}
	if err != nil {
		return err
	}
	prepared.id = id
	prepared.append = broker.Append{
		Batch:      data,
		Note:       note,
		Level:      level,
		Conditions: broker.Conditions{FenceToken: r.FenceToken, ExpectedOffset: r.ExpectedOffset},
		Producer:   broker.ProducerRules{Relaxed: r.Relaxed, NotBefore: r.NotBefore},
	}
	return nil
}

// admitPrepared admits a prepared batch to its shard, and to its transaction if it has one.
func (s Records) admitPrepared(ctx context.Context, by api.Caller, r *AppendRequest, prepared *preparedAppend) error {
	t, id, data := prepared.stream, prepared.id, prepared.append.Batch
	charge := func() error { return s.core.ChargeIn(ctx, by, t.Name.Namespace, len(data)) }
	if err := s.admitAppend(ctx, admission{stream: t, shard: id.Shard, batch: data, closes: r.onlyCloses()}, charge); err != nil {
		return err
	}
	if r.Transaction == "" {
		return nil
	}
	if prepared.append.Note != nil || r.Batch == nil {
		return meta.Invalidf("an append in a transaction needs a batch, and can have no writer, stream sequence or close")
	}
	return s.transactions.Enlist(ctx, by, id, &prepared.append, r.Transaction, false)
}

// appendUnacknowledged appends with [AckNone]. It reports only refusals that are known at once.
func (s Records) appendUnacknowledged(ctx context.Context, id meta.ShardID, a broker.Append) (broker.Result, error) {
	refused := make(chan error, 1)
	err := s.propose(ctx, id, &a, func(_ broker.Result, err error) { refused <- err })
	select {
	case err = <-refused:
	default:
	}
	if err != nil {
		return broker.Result{}, err
	}
	ends := s.broker.KnownEnds(id)
	return broker.Result{Tail: ends.Tail, Lineage: ends.Lineage}, nil
}

// propose gives a batch to the broker. Few appends have to wait, and only those pay for a timer.
func (s Records) propose(ctx context.Context, id meta.ShardID, a *broker.Append, done func(broker.Result, error)) error {
	a.Admission.NoWait = true
	if err := s.broker.Append(ctx, id, *a, done); !errors.Is(err, broker.ErrWouldWait) {
		return err
	}
	ctx, cancel := s.throttle(ctx)
	defer cancel()
	a.Admission.NoWait = false
	return s.broker.Append(ctx, id, *a, done)
}

// throttle bounds the wait for space in the logs. The wait ends shortly before the caller's
// deadline, so that the caller learns the reason instead of timing out.
func (s Records) throttle(ctx context.Context) (context.Context, context.CancelFunc) {
	const margin = 100 * time.Millisecond
	if d, ok := ctx.Deadline(); ok && time.Until(d) < s.core.Throttle+margin {
		return context.WithDeadline(ctx, d.Add(-margin))
	}
	return context.WithTimeout(ctx, s.core.Throttle)
}

// batchOf returns the encoded batch of a request.
func (s Records) batchOf(t *api.Stream, r *AppendRequest) ([]byte, error) {
	switch {
	case r.Batch != nil && len(r.Records) > 0:
		return nil, meta.Invalidf("both batch and records are set: send one of them")
	case r.Batch != nil:
		return r.Batch, nil
	}
	return s.encode(t, r.Records, batch.None, batch.NoProducer())
}

func (s Records) encode(t *api.Stream, records []batch.Record, compression batch.Compression, producer batch.Producer) ([]byte, error) {
	if len(records) == 0 {
		return nil, meta.Invalidf("an append needs at least one record, or a batch")
	}
	now := s.core.Now().UnixMilli()
	for i := range records {
		r := &records[i]
		if limit := t.Effective.MaxRecordBytes; int64(len(r.Value)) > limit {
			return nil, meta.Invalidf("record %d has a value of %d bytes: stream %s takes at most %d", i, len(r.Value), t.Name, limit)
		}
		if r.Time == NoCreateTime {
			r.Time = now
		}
	}
	return s.codec.Encode(records, compression, producer)
}

// keysHaveMoved reports whether a division among that many shards differs from the stream's first one. An expected
// offset may then have been read in another shard than the one of its key.
func keysHaveMoved(t *api.Stream, shards uint32) bool {
	growths := t.Growths()
	return len(growths) > 0 && shards > growths[0].Shards
}

func errOffsetNeedsShard(t *api.Stream) error {
	return meta.Invalidf("stream %s has gained shards, so a key may have moved: an append with an expected offset must name its shard", t.Name)
}

// chooseShard returns the shard that a request names, or else the one that its keys hash to.
func chooseShard(t *api.Stream, r *AppendRequest) (meta.ShardID, error) {
	switch {
	case r.Shard != nil:
		return t.CheckShard(*r.Shard)
	case t.Shards == 1:
		return t.CheckShard(0)
	case r.Close || r.Writer != nil || r.StreamSeq != "":
		return meta.ShardID{}, meta.Invalidf("stream %s has %d shards: an append that closes, or has a writer or a stream sequence, must name its shard", t.Name, t.Shards)
	case r.ExpectedOffset != nil && keysHaveMoved(t, t.Shards):
		return meta.ShardID{}, errOffsetNeedsShard(t)
	case r.Batch != nil:
		return meta.ShardID{}, meta.Invalidf("stream %s has %d shards: an encoded batch must name its shard", t.Name, t.Shards)
	}
	chosen, firstKeyed := uint32(0), -1
	for i := range r.Records {
		key := r.Records[i].Key
		if key == nil {
			continue
		}
		n := batch.ShardOf(key, int(t.Shards))
		if firstKeyed < 0 {
			chosen, firstKeyed = n, i
		} else if n != chosen {
			return meta.ShardID{}, meta.Invalidf("record %d belongs to shard %d, record %d to shard %d: an append goes to one shard", i, n, firstKeyed, chosen)
		}
	}
	if firstKeyed < 0 && r.ExpectedOffset != nil {
		return meta.ShardID{}, meta.Invalidf("stream %s has %d shards: an append with an expected offset must name its shard, or have a key", t.Name, t.Shards)
	}
	if firstKeyed < 0 {
		chosen = rand.Uint32N(t.Shards)
	}
	return t.CheckShard(chosen)
}
