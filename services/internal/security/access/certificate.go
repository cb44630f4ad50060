package access

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"errors"
	"fmt"

	"github.com/golang-jwt/jwt/v5"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/security/clientcert"
)

const (
	// certificateIssuer marks the JWTs in which a broker confirms that a client has the key of a certificate.
	// They have no scopes and no expiry: every broker checks the chain, and applies its current rules.
	certificateIssuer = "varve-certificate"
	// maxChainBytes keeps such a JWT within the headers of a forwarded request.
	maxChainBytes = 16 << 10
)

type certificateClaims struct {
	jwt.RegisteredClaims
	Chain []byte `json:"chain"` // The certificates in DER, one after the other.
}

// AcceptsCertificates reports whether clients can log in by certificate. The Authority may be nil.
func (a *Authority) AcceptsCertificates() bool { return a != nil && a.opts.Certificates != nil }

// WouldAdmitCertificate reports whether a chain is valid and has scopes. It neither counts nor audits a refusal.
func (a *Authority) WouldAdmitCertificate(chain []*x509.Certificate) bool {
	caller, err := a.opts.Certificates.Verify(chain, a.opts.Now())
	return err == nil && len(caller.Scopes) > 0
}

// AdmitCertificate is [Authority.Admit] for a client that has proved in a TLS handshake that it has the key of
// the first certificate of a chain. It also returns the principal, whose credential only brokers may see.
func (a *Authority) AdmitCertificate(ctx context.Context, chain []*x509.Certificate, from Origin) (_ context.Context, _ Principal, release func(), _ error) {
	claims := certificateClaims{RegisteredClaims: jwt.RegisteredClaims{Issuer: certificateIssuer}}
	for _, c := range chain {
		claims.Chain = append(claims.Chain, c.Raw...)
	}
	if len(claims.Chain) > maxChainBytes {
		err := a.refuseCertificate(reasonInvalid, "the client's certificates have %d bytes: the maximum is %d", len(claims.Chain), maxChainBytes)
		a.auditLogin(ctx, from, err)
		return nil, Principal{}, nil, err
	}
	credential, err := a.sign(claims)
	if err != nil {
		return nil, Principal{}, nil, err
	}
	from.handshake = true
	ctx, release, err = a.Admit(ctx, Bearer(credential), from)
	return ctx, Bearer(credential), release, err
}

// checkOrigin refuses the JWT for a certificate if a client presents it, which would not need the key.
func (a *Authority) checkOrigin(who *identity, from Origin) error {
	if who.serial != "" && !from.handshake && !from.Forwarded {
		return a.refuse(invalidToken())
	}
	return nil
}

// identifyByCertificate is identify for a JWT whose issuer is certificateIssuer.
func (a *Authority) identifyByCertificate(ctx context.Context, credential string) (*identity, error) {
	chain, err := a.chainIn(ctx, credential)
	if err != nil {
		return nil, err
	}
	if a.opts.Certificates == nil {
		return nil, a.refuseCertificate(reasonInvalid, "broker %s does not accept the certificates of clients: give every broker --kafka-client-ca", a.opts.Broker)
	}
	caller, err := a.opts.Certificates.Verify(chain, a.opts.Now())
	if err != nil {
		reason := reasonInvalid
		if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
			reason = reasonExpired
		}
		return nil, a.refuseCertificate(reason, "the certificate of %.200q is not valid under --kafka-client-ca: %.300s", clientcert.Name(chain[0]), err)
	}
	who := identityByRules(credential, caller)
	who.serial = chain[0].SerialNumber.Text(16)
	if len(who.scopes) == 0 {
		message := fmt.Sprintf("no rule gives the certificate of %s a scope (%s): add one to --kafka-client-rules", who, caller.Mismatch())
		return nil, a.refuse(&refusal{reasonDenied, message, who})
	}
	a.jwts.add(who)
	return who, nil
}

// chainIn returns the chain in a JWT, if a broker of this cluster has signed that.
func (a *Authority) chainIn(ctx context.Context, credential string) ([]*x509.Certificate, error) {
	var claims certificateClaims
	own := state{keys: map[string]ed25519.PublicKey{a.key.ID: a.key.Public}} // A full catalog may lack this key.
	err := own.parseJWT(credential, &claims)
	if err != nil {
		err = a.state.Load().parseJWT(credential, &claims)
	}
	if err != nil { // Its broker may have started a moment ago.
		if err := a.syncForCaller(ctx); err != nil {
			return nil, err
		}
		err = a.state.Load().parseJWT(credential, &claims)
	}
	if err != nil {
		return nil, a.refuse(invalidToken())
	}
	if claims.Issuer != certificateIssuer {
		return nil, a.refuse(invalidToken())
	}
	chain, err := x509.ParseCertificates(claims.Chain)
	if err != nil {
		return nil, meta.Errorf(meta.ErrUnauthenticated, "another broker has sent a client's certificate that cannot be read: %v", err)
	}
	if len(chain) == 0 {
		return nil, a.refuse(invalidToken())
	}
	return chain, nil
}

func (a *Authority) refuseCertificate(reason, format string, args ...any) error {
	return a.refuse(&refusal{reason: reason, message: fmt.Sprintf(format, args...)})
}
