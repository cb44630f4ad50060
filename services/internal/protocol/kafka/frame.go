package kafka

import (
	"encoding/binary"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// maxRequest is the size of the largest request, as in Kafka. A server with little memory
	// accepts less.
	maxRequest = 100 << 20
	// maxLoginRequest is the same limit for a client that has yet to log in.
	maxLoginRequest = 32 << 10
	// A frame's buffer starts with at most firstBuffer bytes, and grows by bufferGrowth whenever it
	// is full. A client therefore cannot take much memory by only announcing a size.
	firstBuffer, bufferGrowth = 32 << 10, 16
	// elementBytes is the memory that is charged for each element of a request. It covers the
	// decoded element and its counterpart in the response.
	elementBytes = 192
	// payloadFactor times its size is charged in addition for a JoinGroup or SyncGroup request. Its
	// handler copies the payloads and decodes the topics in them, and keeps both while it waits.
	payloadFactor = 8
	// transferStep is how much a client must send or accept to show that it has not stalled.
	transferStep = 64 << 10
)

// header is the start of a request.
type header struct {
	key         kmsg.Key
	version     int16
	correlation int32
	bare        bool // The frame is a SASL message without a header, and so is its response.
}

// read reads and decodes the next request, and fills in x.
func (c *conn) read(x *exchange) (kmsg.Request, error) {
	frame, err := c.readFrame(x)
	if err != nil {
		return nil, err
	}
	x.arrived, x.call.frameSize = time.Now(), len(frame)
	c.inFlight.Add(1)
	if c.login.bare {
		x.route, x.header = c.server.routes[kmsg.SASLAuthenticate], header{key: kmsg.SASLAuthenticate, bare: true}
		return &kmsg.SASLAuthenticateRequest{SASLAuthBytes: frame}, nil
	}
	return c.server.decode(x, frame)
}

func (c *conn) readFrame(x *exchange) ([]byte, error) {
	s := c.server
	prefix, err := c.in.Peek(4)
	if err != nil {
		return nil, err
	}
	size, limit := int64(binary.BigEndian.Uint32(prefix)), min(maxRequest, s.opts.MemoryLimit/2)
	if err := c.logInByCertificate(size); err != nil {
		return nil, err
	}
	if c.mustLogIn() {
		limit = maxLoginRequest
	}
	if size > limit {
		return nil, closef(reasonTooLarge, "the request has %d bytes, and the limit is %d; the client may be speaking TLS or HTTP to a port that does not", size, limit)
	}
	_, _ = c.in.Discard(4) // They are buffered.
	weight := min(size, s.window())
	if err := c.window.Acquire(c.ctx, weight); err != nil {
		return nil, err
	}
	x.weight = weight
	share := &x.call.memory
	var late *time.Timer
	if size > int64(c.in.Buffered()) {
		cut := func() { c.abort(errSlowRequest) }
		late = time.AfterFunc(transferTimeout, cut)
		defer late.Stop()
		s.memory.Arriving(share, cut)
	}
	var frame []byte
	for have := int64(0); have < size; have = int64(len(frame)) {
		next := size
		for next > max(firstBuffer, have*bufferGrowth) {
			next = (next + bufferGrowth - 1) / bufferGrowth
		}
		if err := x.call.grow(next - have); err != nil {
			return nil, err
		}
		arrived := frame
		switch {
		case next < size:
			frame = s.opts.Buffers.Get(int(next))
		case c.isProduce(arrived, size):
			frame = s.opts.Buffers.Borrow(int(size))
			x.call.frame = s.opts.Buffers.Share(frame)
		default:
			frame = make([]byte, size)
		}
		copy(frame, arrived)
		s.opts.Buffers.Put(arrived)
		for rest := frame[have:]; len(rest) > 0; share.Advance() {
			n, err := io.ReadAtLeast(c.in, rest, min(len(rest), transferStep))
			if err != nil {
				return nil, err
			}
			rest = rest[n:]
			if late != nil {
				late.Reset(transferTimeout)
			}
		}
	}
	if s.memory.Arrived(share) != nil {
		return nil, errSlowRequest
	}
	return frame, nil
}

// isProduce reports whether a frame is known to be a Produce request. arrived is what has been read
// of it so far.
func (c *conn) isProduce(arrived []byte, size int64) bool {
	if len(arrived) == 0 && size >= 2 {
		arrived, _ = c.in.Peek(min(2, c.in.Buffered())) // They are buffered.
	}
	return !c.login.bare && len(arrived) >= 2 && kmsg.Key(binary.BigEndian.Uint16(arrived)) == kmsg.Produce
}

// decode decodes a frame, and sets the header, the route and the client id of x.
func (s *Server) decode(x *exchange, frame []byte) (kmsg.Request, error) {
	if len(frame) < 8 {
		return nil, errMalformed
	}
	h := header{
		key: kmsg.Key(binary.BigEndian.Uint16(frame)), version: int16(binary.BigEndian.Uint16(frame[2:])),
		correlation: int32(binary.BigEndian.Uint32(frame[4:])),
	}
	x.header, x.route = h, s.routes[h.key]
	if x.route == nil || x.route.hidden && h.version > x.route.max {
		if x.route = wholeRefusal(h); x.route != nil {
			return h.key.Request(), nil
		}
	}
	if x.route == nil || h.version < x.route.min || h.version > x.route.max {
		if h.key != kmsg.ApiVersions {
			return nil, closef(reasonUnsupported, "version %d of API %d (%s) is not supported", h.version, h.key, h.key.Name())
		}
		x.header.version = 0 // Every client can read the refusal in this version.
		return &kmsg.ApiVersionsRequest{Version: h.version}, nil
	}
	request := h.key.Request()
	request.SetVersion(h.version)
	scan := scanner{rest: frame[8:], version: h.version}
	x.call.clientID = string(scan.bytes(2)) // It has a fixed-size length in all versions.
	scan.flexible = request.IsFlexible()
	scan.tags()
	body := scan.rest
	if scan.object(x.route.shape); scan.err != nil {
		return nil, scan.err
	}
	decoded := int64(scan.elements*elementBytes + scan.text)
	if h.key == kmsg.JoinGroup || h.key == kmsg.SyncGroup {
		decoded += payloadFactor * int64(len(frame))
	}
	if err := x.call.grow(decoded); err != nil {
		return nil, err
	}
	if request.ReadFrom(body) != nil {
		return nil, errMalformed
	}
	return request, nil
}

// write sends a response. A failure closes the connection.
func (c *conn) write(x *exchange, response kmsg.Response, throttle time.Duration) {
	response.SetVersion(x.header.version)
	if r, ok := response.(kmsg.SetThrottleResponse); ok && throttle > 0 {
		r.SetThrottle(int32((throttle + time.Millisecond - 1) / time.Millisecond))
	}
	if x.header.bare && response.(*kmsg.SASLAuthenticateResponse).ErrorCode != CodeNone {
		return // The closed connection is the refusal.
	}
	parts, size := encode(x.header, response, x.call.lent), 0
	for _, part := range parts {
		size += len(part)
	}
	binary.BigEndian.PutUint32(parts[0], uint32(size-4))
	cut := func() { c.abort(errSlowResponse) }
	late := time.AfterFunc(transferTimeout, cut)
	defer late.Stop()
	for i := range x.call.fetched.Shards { // Small runs of batches are also in the frame, and large ones have spare capacity.
		shard := &x.call.fetched.Shards[i]
		size -= shard.Lent.Len()
		if batches := shard.Batches; len(batches) < transferStep {
			size += cap(batches)
		} else {
			size += cap(batches) - len(batches)
		}
	}
	scratch := c.server.opts.Buffers.Get(scratchSize(c.socket, parts))
	defer c.server.opts.Buffers.Put(scratch)
	x.call.sending(int64(size+cap(scratch)+x.call.fetched.Held+x.call.frameSize), cut)
	advance := func() {
		x.call.memory.Advance()
		late.Reset(transferTimeout)
	}
	if err := send(c.socket, parts, scratch, advance); err != nil {
		c.abort(err)
	}
}

// encode returns the parts of a response's frame. Its first four bytes are left for the size.
func encode(h header, response kmsg.Response, lent lentBatches) [][]byte {
	frame := make([]byte, 4, 256)
	if h.bare {
		return [][]byte{append(frame, response.(*kmsg.SASLAuthenticateResponse).SASLAuthBytes...)}
	}
	frame = binary.BigEndian.AppendUint32(frame, uint32(h.correlation))
	if response.IsFlexible() && h.key != kmsg.ApiVersions {
		frame = append(frame, 0) // The header has no tagged fields.
	}
	if fetch, ok := response.(*kmsg.FetchResponse); ok {
		return appendFetch(frame, fetch, lent)
	}
	return [][]byte{response.AppendTo(frame)}
}
