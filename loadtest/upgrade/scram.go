package main

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// loginWithSCRAM logs in to a Kafka listener with SCRAM-SHA-256 (RFC 5802), which uses a token's stored keys.
func loginWithSCRAM(address, id, secret string) error {
	mac := func(key []byte, text string) []byte {
		h := hmac.New(sha256.New, key)
		h.Write([]byte(text))
		return h.Sum(nil)
	}
	return withKafka(address, func(conn net.Conn) error {
		send := func(message string) (string, error) {
			var r kmsg.SASLAuthenticateResponse
			err := exchange(conn, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte(message)}, &r)
			return string(r.SASLAuthBytes), errors.Join(err, equal("error code of the SCRAM login of "+id, r.ErrorCode, 0))
		}
		handshake := &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "SCRAM-SHA-256"}
		if err := exchange(conn, handshake, handshake.ResponseKind()); err != nil {
			return err
		}
		first := "n=" + id + ",r=" + rand.Text()
		challenge, err := send("n,," + first)
		if err != nil {
			return err
		}
		var nonce, saltText string
		var iterations int
		_, scanErr := fmt.Sscanf(strings.ReplaceAll(challenge, ",", " "), "r=%s s=%s i=%d", &nonce, &saltText, &iterations)
		salt, saltErr := base64.StdEncoding.DecodeString(saltText)
		salted, err := pbkdf2.Key(sha256.New, secret, salt, iterations, sha256.Size)
		if err := errors.Join(scanErr, saltErr, err); err != nil {
			return fmt.Errorf("SCRAM challenge %q: %w", challenge, err)
		}
		final, proof := "c=biws,r="+nonce, mac(salted, "Client Key")
		signed, stored := first+","+challenge+","+final, sha256.Sum256(proof)
		subtle.XORBytes(proof, proof, mac(stored[:], signed))
		got, err := send(final + ",p=" + base64.StdEncoding.EncodeToString(proof))
		want := "v=" + base64.StdEncoding.EncodeToString(mac(mac(salted, "Server Key"), signed))
		return errors.Join(err, equal("the server's SCRAM signature", got, want))
	})
}
