package clientconfig

import (
	"context"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// broker is a listener that does the handshakes of Kafka, and then answers requests for metadata.
type broker struct {
	tls       *tls.Config // It is nil for plaintext.
	mechanism string      // It is empty if there is no login. The only user is alice.
	password  string
}

// connect starts the broker, and returns the explained error of a client's first request.
func (b broker) connect(t *testing.T, config Config) error {
	t.Helper()
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	var running sync.WaitGroup
	defer running.Wait()
	defer func() { _ = listener.Close() }()
	running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { b.serve(conn) })
		}
	})
	client := must(kgo.NewClient(append(config.Options(), kgo.SeedBrokers(listener.Addr().String()))...))
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	return config.Explain(client.Ping(ctx))
}

func (b broker) serve(conn net.Conn) {
	if b.tls != nil {
		conn = tls.Server(conn, b.tls)
	}
	defer func() { _ = conn.Close() }()
	s := session{broker: b, loggedIn: b.mechanism == ""}
	for {
		request, correlation := readRequest(conn)
		if request == nil {
			return
		}
		response := s.answer(request)
		if response == nil {
			return
		}
		response.SetVersion(request.GetVersion())
		frame := response.AppendTo(append(make([]byte, 4), correlation...))
		binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
		if _, err := conn.Write(frame); err != nil {
			return
		}
	}
}

// readRequest returns nil for bytes that are no request. It knows only the headers without tags.
func readRequest(conn net.Conn) (request kmsg.Request, correlation []byte) {
	var size uint32
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return nil, nil
	}
	if size > 1<<20 {
		return nil, nil
	}
	frame := make([]byte, size)
	if _, err := io.ReadFull(conn, frame); err != nil {
		return nil, nil
	}
	request = kmsg.RequestForKey(int16(binary.BigEndian.Uint16(frame)))
	request.SetVersion(int16(binary.BigEndian.Uint16(frame[2:])))
	if request.IsFlexible() {
		return request, frame[4:8] // That is ApiVersions, whose fields do not matter.
	}
	if err := request.ReadFrom(frame[10+binary.BigEndian.Uint16(frame[8:]):]); err != nil {
		return nil, nil
	}
	return request, frame[4:8]
}

// session is the state of one connection.
type session struct {
	broker
	loggedIn      bool
	scramMessages string // These are the messages so far, which the client's proof covers.
}

// answer returns nil where Kafka closes the connection.
func (s *session) answer(request kmsg.Request) kmsg.Response {
	switch r := request.(type) {
	case *kmsg.ApiVersionsRequest:
		response := kmsg.NewPtrApiVersionsResponse()
		for _, key := range []kmsg.Key{kmsg.Metadata, kmsg.SASLHandshake, kmsg.SASLAuthenticate} {
			response.ApiKeys = append(response.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key.Int16(), MaxVersion: 1})
		}
		return response
	case *kmsg.SASLHandshakeRequest:
		if s.mechanism == "" {
			return &kmsg.SASLHandshakeResponse{ErrorCode: kerr.IllegalSaslState.Code}
		}
		if r.Mechanism != s.mechanism {
			return &kmsg.SASLHandshakeResponse{ErrorCode: kerr.UnsupportedSaslMechanism.Code}
		}
		return &kmsg.SASLHandshakeResponse{}
	case *kmsg.SASLAuthenticateRequest:
		reply, ok := s.authenticate(string(r.SASLAuthBytes))
		if !ok {
			return &kmsg.SASLAuthenticateResponse{ErrorCode: kerr.SaslAuthenticationFailed.Code}
		}
		return &kmsg.SASLAuthenticateResponse{SASLAuthBytes: []byte(reply)}
	}
	if !s.loggedIn {
		return nil
	}
	return request.ResponseKind()
}

func (s *session) authenticate(message string) (reply string, ok bool) {
	if s.mechanism == "PLAIN" {
		s.loggedIn = message == "\x00alice\x00"+s.password
		return "", s.loggedIn
	}
	if s.scramMessages == "" {
		nonce, isAlice := strings.CutPrefix(message, "n,,n=alice,r=")
		reply = "r=" + nonce + "broker,s=c2FsdA==,i=4096"
		s.scramMessages = strings.TrimPrefix(message, "n,,") + "," + reply
		return reply, isAlice
	}
	return s.checkProof(message)
}

// checkProof is the last step of SCRAM, as in RFC 5802.
func (s *session) checkProof(message string) (reply string, ok bool) {
	newHash := sha256.New
	if s.mechanism == "SCRAM-SHA-512" {
		newHash = sha512.New
	}
	sign := func(key []byte, text string) []byte {
		mac := hmac.New(newHash, key)
		mac.Write([]byte(text))
		return mac.Sum(nil)
	}
	final, proof, _ := strings.Cut(message, ",p=")
	signed := s.scramMessages + "," + final
	salted := must(pbkdf2.Key(newHash, s.password, []byte("salt"), 4096, newHash().Size()))
	clientKey := sign(salted, "Client Key")
	storedKey := newHash()
	storedKey.Write(clientKey)
	want := sign(storedKey.Sum(nil), signed)
	subtle.XORBytes(want, want, clientKey)
	s.loggedIn = proof == base64.StdEncoding.EncodeToString(want)
	return "v=" + base64.StdEncoding.EncodeToString(sign(sign(salted, "Server Key"), signed)), s.loggedIn
}
