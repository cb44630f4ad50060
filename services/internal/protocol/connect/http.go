package connect

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"
)

// HTTPServer is an [http.Server] that also answers for connections that became links,
// which that one forgets.
type HTTPServer struct {
	*http.Server
	cut   context.CancelFunc // ends the contexts of all requests
	links sync.WaitGroup
}

// HTTP is an HTTP server for the handler: HTTP/1.1 and HTTP/2 without TLS, tuned
// so that one stalled session can't block the others of its connection.
func HTTP(h http.Handler, logger *slog.Logger) *HTTPServer {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true)
	ctx, cut := context.WithCancel(context.Background())
	s := &HTTPServer{cut: cut}
	s.Server = &http.Server{
		Handler:           s.count(h),
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ConnContext:       unpaced,
		Protocols:         protocols,
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    64 << 10,
		ErrorLog:          slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams:          1000,
			MaxReadFrameSize:              512 << 10,
			MaxReceiveBufferPerStream:     4 << 20,
			MaxReceiveBufferPerConnection: 16 << 20,
			SendPingTimeout:               15 * time.Second,
			PingTimeout:                   15 * time.Second,
			WriteByteTimeout:              time.Minute,
		},
	}
	return s
}

// count notes the requests that may become links.
func (s *HTTPServer) count(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "" {
			s.links.Add(1) // while its connection is active, so before Shutdown waits
			defer s.links.Done()
		}
		h.ServeHTTP(w, r)
	})
}

// Shutdown waits for requests and links to end, until ctx does.
func (s *HTTPServer) Shutdown(ctx context.Context) error {
	if err := s.Server.Shutdown(ctx); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, s.cut)()
	s.links.Wait()
	return ctx.Err()
}

// Close cuts all connections.
func (s *HTTPServer) Close() error {
	defer s.cut()
	return s.Server.Close()
}

// FitBuffers lowers what each HTTP/2 connection may buffer if the memory for requests is below its default.
// These buffers fill before a handler runs, so no request can be charged for them, and a connection keeps
// the buffer of its largest frame.
func (s *HTTPServer) FitBuffers(requestMemory int64) {
	const smallestFrame = 16 << 10 // HTTP/2 allows no less.
	const firstWindow = 64 << 10   // A client may send this much before it has read the settings.
	if requestMemory >= defaultArriving {
		return
	}
	window := max(int(requestMemory/1024), firstWindow)
	s.HTTP2.MaxReadFrameSize = smallestFrame
	s.HTTP2.MaxReceiveBufferPerStream = window
}
