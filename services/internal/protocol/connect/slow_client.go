package connect

import "io"

// The time limits for a request and for a response begin again after so many bytes. A slow client can therefore finish
// a large message, and one that trickles single bytes cannot hold its memory for ever.
const requestStep, responseStep = 32 << 10, 256 << 10

// contendedStep is the step of a response while others may need its memory.
const contendedStep = 32 << 10

// advance notes bytes that have arrived.
func (b *body) advance(bytes int) {
	b.inStep += bytes
	if b.inStep < requestStep {
		return
	}
	b.inStep = 0
	b.share.Progress()
	if b.late.Stop() {
		b.late.Reset(b.s.opts.Upload)
	}
	if b.wasCut.Load() { // The reset above must not undo that.
		b.late.Reset(0)
	}
}

// readInSteps fills data from a link, for a batch that has not arrived yet.
func (t *trunk) readInSteps(data []byte) error {
	for len(data) > 0 {
		n, err := io.ReadAtLeast(t.conn, data, min(len(data), requestStep))
		if err != nil {
			return err
		}
		data = data[n:]
		t.late.Reset(t.s.opts.Upload)
	}
	return nil
}

// Write is http.ResponseWriter's.
func (r *replies) Write(p []byte) (written int, err error) {
	if r.c.response != nil {
		r.c.response.Advance() // The time for encoding is not the client's.
	}
	for step := r.step(); len(p)-written >= 2*step; step = r.step() {
		n, err := r.ResponseWriter.Write(p[written : written+step])
		written += n
		if err != nil {
			return written, err
		}
		r.c.extend()
	}
	n, err := r.ResponseWriter.Write(p[written:])
	return written + n, err
}

// step returns how many bytes are written before the client's progress is noted.
func (r *replies) step() int {
	if r.c.response != nil && r.c.response.Contended() {
		return contendedStep
	}
	return responseStep
}

// extend restarts the time for the response, if that is running.
func (c *call) extend() {
	if c.response != nil {
		c.response.Advance()
	}
	if c.cut != nil && c.cut.Stop() {
		c.cut.Reset(c.s.opts.Write)
	}
}
