package recordapi

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
	"github.com/varve-io/varve/services/internal/security/access"
)

// clockDrift is the part of a duration, as a divisor, by which a client's clock may run fast.
const clockDrift = 10_000

// ProduceRequest appends records to the shards of their keys. The operation may modify Records.
type ProduceRequest struct {
	Stream         api.StreamRef
	Producer       string // From the previous result. Without it, the request only asks for one.
	Records        []batch.Record
	Shard          *uint32 // If set, all records go there.
	Ack            Ack
	ExpectedOffset *meta.Offset
	FenceToken     *string
	Idle           *time.Duration // From the result that had Producer to the first attempt of this request.
	Compress       bool
}

// Produced says where records were stored.
type Produced struct {
	Producer     string
	Results      []AppendResult // By shard, for those that got records.
	RecordShards []uint32
	Incarnation  meta.Incarnation
	Shards       uint32
	Generation   uint32
}

// producerState is an idempotent producer whose client keeps it between calls. It fixes the number of
// shards, so that a repeated request is divided as the first was, even if the stream has grown.
type producerState struct {
	producerHead
	sequences []uint32 // The next one of each shard.
	// branch tells restored clusters of the same generation apart. It is 0 in other clusters, and in states from before format level 4.
	branch meta.Lineage
	// notBefore is a time before which no request with this state was sent. It is 0 if that is not known.
	notBefore meta.Micros
}

type producerHead struct {
	Incarnation meta.Incarnation
	ID          int64
	Generation  uint32
	Turn        uint32 // Chooses the shard of records without a key.
}

func (p producerState) String() string {
	b, _ := binary.Append(nil, binary.BigEndian, p.producerHead) // Both values have a fixed size.
	b, _ = binary.Append(b, binary.BigEndian, p.sequences)
	text := base64.RawURLEncoding.EncodeToString(b)
	if p.branch != 0 {
		text += "." + meta.Hex(p.branch)
	}
	if p.notBefore != 0 {
		text += "~" + meta.Hex(uint64(p.notBefore))
	}
	return text
}

func parseProducer(text string) (p producerState, _ error) {
	text, notBefore, timed := strings.Cut(text, "~")
	text, branch, branched := strings.Cut(text, ".")
	b, textErr := base64.RawURLEncoding.DecodeString(text)
	if branched && textErr == nil {
		p.branch, textErr = meta.ParseHex[meta.Lineage](branch)
	}
	if timed && textErr == nil {
		var micros uint64
		micros, textErr = meta.ParseHex[uint64](notBefore)
		p.notBefore = meta.Micros(micros)
	}
	n, err := binary.Decode(b, binary.BigEndian, &p.producerHead)
	if b = b[n:]; textErr != nil || err != nil || len(b) == 0 || len(b)%4 != 0 || len(b) > 4*meta.ShardLimit || p.ID < 0 {
		return p, meta.Invalidf("the producer is missing or malformed: make a call without records, and send the producer of its response")
	}
	for sequence := range slices.Chunk(b, 4) {
		p.sequences = append(p.sequences, binary.BigEndian.Uint32(sequence)&math.MaxInt32)
	}
	return p, nil
}

func (p *producerState) grow(shards uint32) {
	p.sequences = append(p.sequences, make([]uint32, max(0, int(shards)-len(p.sequences)))...)
}

// divide returns the shard of each record, and the records of each shard.
func (p *producerState) divide(r *ProduceRequest) (shards []uint32, parts [][]batch.Record, _ error) {
	n := len(p.sequences)
	shards, parts = make([]uint32, len(r.Records)), make([][]batch.Record, n)
	for i, record := range r.Records {
		switch {
		case r.Shard != nil:
			shards[i] = *r.Shard
		case record.Key != nil:
			shards[i] = batch.ShardOf(record.Key, n)
		default:
			shards[i] = p.Turn % uint32(n)
		}
		if r.ExpectedOffset != nil && r.Shard == nil && n > 1 && (record.Key == nil || shards[i] != shards[0]) {
			return nil, nil, meta.Invalidf("the stream has %d shards: an append with an expected offset must name its shard, or have only keys of one shard", n)
		}
		parts[shards[i]] = append(parts[shards[i]], record)
	}
	return shards, parts, nil
}

// Produce stores records exactly once, however often the request is repeated. If a shard can no longer tell
// whether it has them, the request fails with [api.ClassUnknownProducer].
func (s Records) Produce(ctx context.Context, by api.Caller, r ProduceRequest) (out Produced, err error) {
	defer s.core.Complete(ctx, &err)
	t, producer, err := s.findProducer(ctx, by, &r)
	if err != nil {
		return out, err
	}
	if r.ExpectedOffset != nil && r.Shard == nil && keysHaveMoved(&t.Stream, uint32(len(producer.sequences))) {
		return out, errOffsetNeedsShard(&t.Stream)
	}
	shards, parts, err := producer.divide(&r)
	if err != nil {
		return out, err
	}
	producer.notBefore = firstAttempt(producer.notBefore, r.Idle)
	compression := batch.None
	if r.Compress {
		compression = batch.Zstd
	}
	var appends []AppendRequest
	for shard, records := range parts {
		if len(records) == 0 {
			continue
		}
		a := AppendRequest{Stream: t.Ref(), Shard: new(uint32(shard)), Ack: r.Ack, ExpectedOffset: r.ExpectedOffset, FenceToken: r.FenceToken, Relaxed: true}
		a.NotBefore = producer.notBefore
		a.Batch, err = s.encode(&t.Stream, records, compression, batch.Producer{ID: producer.ID, Sequence: int32(producer.sequences[shard])})
		if err == nil && len(records) < len(r.Records) { // A bad record must keep those of the other shards out too.
			err = s.validateBatch(ctx, &t.Stream, *a.Shard, a.Batch, true)
		}
		if err != nil {
			return out, err
		}
		appends = append(appends, a)
		producer.sequences[shard] += uint32(len(records))
	}
	results, err := s.appendParts(ctx, by, t, appends)
	if err != nil {
		return out, explainForgotten(t.Name, err)
	}
	// After a duplicate, the caller may go on to repeat the requests that followed the first answer.
	if !slices.ContainsFunc(results, func(r AppendResult) bool { return r.Duplicate }) {
		clock := s.broker.Clock()
		producer.notBefore = clock.AppendTime(nil) - meta.Micros(clock.Lead().Microseconds()) // By the slowest broker's clock.
	}
	if producer.Generation > 1 {
		producer.branch = s.broker.Branch()
	}
	producer.Turn++
	producer.grow(t.Shards)
	for i := range results {
		results[i].Shards = uint32(len(producer.sequences))
	}
	return Produced{producer.String(), results, shards, t.Incarnation, uint32(len(producer.sequences)), producer.Generation}, nil
}

// firstAttempt returns a time before which a request was not sent, given when its producer was returned, or 0.
func firstAttempt(returned meta.Micros, idle *time.Duration) meta.Micros {
	if returned == 0 || idle == nil {
		return returned
	}
	return returned + meta.Micros(max(*idle-*idle/clockDrift, 0).Microseconds())
}

// explainForgotten replaces the advice for a forgotten producer, which is meant for sessions.
func explainForgotten(stream meta.StreamName, err error) error {
	f := api.Classify(err)
	if f.Class != api.ClassUnknownProducer {
		return err
	}
	f.Message = fmt.Sprintf("stream %s has forgotten this producer, and cannot tell whether an earlier attempt stored the records: "+
		"check that, and continue with a new producer; if this happens often, set the field idle, as the SDKs do, or raise --producers-max", stream)
	return &f
}

// findProducer authorizes a request, and returns its stream and its producer or a new one.
func (s Records) findProducer(ctx context.Context, by api.Caller, r *ProduceRequest) (t api.Target, producer producerState, _ error) {
	name, want, err := s.core.AuthorizeStream(ctx, by, access.Append, r.Stream)
	if err != nil {
		return t, producer, err
	}
	generation := uint32(s.broker.Store().Ownership().Generation())
	if r.Producer == "" && len(r.Records) == 0 {
		t, err = s.core.ResolveFresh(ctx, by, access.Append, name, want)
		producer.producerHead = producerHead{t.Incarnation, rand.Int64(), generation, rand.Uint32()}
		return t, producer, err
	}
	if producer, err = parseProducer(r.Producer); err != nil {
		return t, producer, err
	}
	if producer.Incarnation == 0 || want != 0 && want != producer.Incarnation {
		return t, producer, meta.Invalidf("the producer belongs to incarnation %d: ask for a new one", producer.Incarnation)
	}
	if producer.Generation != generation || producer.branch != 0 && producer.branch != s.broker.Branch() {
		rewound := &api.Rewound{Asked: meta.Lineage(producer.Generation) << 32, Current: meta.Lineage(generation) << 32}
		if producer.branch != 0 {
			rewound.Asked, rewound.Current = producer.branch, s.broker.Branch()
		}
		return t, producer, fmt.Errorf("the cluster was restored, and may lack this producer's last records: %w", rewound)
	}
	if t, err = s.core.Resolve(ctx, by, access.Append, name, producer.Incarnation); err != nil {
		return t, producer, err
	}
	last := uint32(len(producer.sequences) - 1)
	if r.Shard != nil {
		last = max(last, *r.Shard)
	}
	if err = s.core.Cover(ctx, &t, last); err == nil {
		_, err = t.CheckShard(last)
	}
	if err == nil {
		producer.grow(last + 1)
	}
	return t, producer, err
}

// appendParts appends to several shards at once.
func (s Records) appendParts(ctx context.Context, by api.Caller, t api.Target, parts []AppendRequest) ([]AppendResult, error) {
	if len(parts) == 1 {
		result, err := s.appendOrForward(ctx, by, &t.Stream, &parts[0])
		return []AppendResult{result}, err
	}
	if tenant := s.core.Quotas.Tenant(t.Name.Namespace); tenant != nil && len(parts) > 1 {
		tenant.Charge(quota.Requests, int64(len(parts)-1)) // Each batch is a request. The next call waits for them.
	}
	failures := make([]error, len(parts))
	deadline := time.Now().Add(s.core.Throttle)
	results, err := api.InParallel(len(parts), func(i int) (result AppendResult, _ error) {
		result, failures[i] = api.RunPart(ctx, s.core, by, deadline, func(by api.Caller) (AppendResult, error) {
			return s.appendOrForward(ctx, by, &t.Stream, &parts[i])
		})
		return result, failures[i]
	})
	mayBeStored := func(failure error) bool { return failure == nil || api.Classify(failure).MayHaveApplied }
	if err != nil && slices.ContainsFunc(failures, mayBeStored) {
		err = api.OutcomeUnknown(err)
	}
	return results, err
}
