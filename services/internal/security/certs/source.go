package certs

import (
	"context"
	"crypto/x509"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/services/internal/base/job"
)

const (
	// reloadEvery is the time between two reads of the files. Reading them, unlike watching them,
	// works with symbolic links, bind mounts and network file systems.
	reloadEvery = time.Second
	// WarnBefore is how long before its expiry a certificate is reported.
	WarnBefore = 14 * 24 * time.Hour
)

// Options say where a server's certificates are. Dir or Cert must be set.
type Options struct {
	Dir       string // holds the broker's files, itself or in the subdirectory Broker
	Broker    string
	Cert, Key string // the certificate for clients; empty means the broker's
	ClientCA  string // the CAs of the clients that log in by certificate; may be empty
	// Permissive lets connections between brokers use plaintext if the other end has no TLS.
	Permissive bool
	Logger     *slog.Logger
}

// Source holds the current certificates of a server. It is safe for concurrent use, and is a
// [prometheus.Collector].
type Source struct {
	opts           Options
	broker, public *slot // nil if not configured
	clients        *slot // likewise

	conns sync.Map // Its keys are weak pointers to each trustedConn.

	failures, plaintext prometheus.Counter
	expiry, trusted     *prometheus.Desc
}

// slot is a set of files that is reloaded as a whole.
type slot struct {
	paths   []string
	parse   func([]file, time.Time) (*credentials, error)
	current atomic.Pointer[credentials]
	loads   atomic.Uint64

	// Only Source.Run uses these fields.
	failures int // consecutive failed reloads
	reported string
}

// loaded returns the current credentials, or nil for a nil slot.
func (s *slot) loaded() *credentials {
	if s == nil {
		return nil
	}
	return s.current.Load()
}

// load reads the files and reports whether they replaced the credentials.
func (s *slot) load() (changed bool, err error) {
	files, err := readFiles(s.paths...)
	if err != nil || s.current.Load().madeFrom(files) {
		return false, err
	}
	c, err := s.parse(files, time.Now())
	if err != nil {
		return false, err
	}
	s.current.Store(c)
	s.loads.Add(1)
	return true, nil
}

// Load reads and checks the certificates.
func Load(o Options) (*Source, error) {
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	s := &Source{
		opts: o,
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "varve_tls_reload_failures_total", Help: "Attempts to load changed certificate files that were unusable. The previous certificates stay in use.",
		}),
		plaintext: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "varve_tls_plaintext_requests_total", Help: "Requests that arrived without TLS, served or refused, except health checks and scrapes.",
		}),
		expiry:  prometheus.NewDesc("varve_tls_certificate_expiry_timestamp_seconds", "Unix time at which a certificate in use expires.", []string{"certificate"}, nil),
		trusted: prometheus.NewDesc("varve_tls_trusted_cas", "Number of CAs that this broker trusts.", nil, nil),
	}
	if o.Dir != "" {
		dir := o.Dir
		if own := filepath.Join(dir, o.Broker); !exists(filepath.Join(dir, CertFile)) && exists(own) {
			dir = own
		}
		s.broker = &slot{
			paths: []string{filepath.Join(dir, CertFile), filepath.Join(dir, KeyFile), filepath.Join(dir, CAFile)},
			parse: func(files []file, now time.Time) (*credentials, error) {
				c, err := parseBroker(files, o.Broker, now)
				if err != nil {
					return nil, err
				}
				return c, checkUnrelated(c, s.clients.loaded())
			},
		}
		if _, err := s.broker.load(); err != nil {
			return nil, fmt.Errorf("--certs-dir: %w; broker %s needs its own %s and %s, and %s: see \"varve cert --help\"", err, o.Broker, CertFile, KeyFile, CAFile)
		}
	}
	if o.Cert != "" {
		s.public = &slot{paths: []string{o.Cert, o.Key}, parse: parsePair}
		if _, err := s.public.load(); err != nil {
			return nil, fmt.Errorf("--tls-cert: %w", err)
		}
	}
	if o.ClientCA != "" {
		s.clients = &slot{paths: []string{o.ClientCA}, parse: s.parseClientCAs}
		if _, err := s.clients.load(); err != nil {
			return nil, fmt.Errorf("--kafka-client-ca: %w", err)
		}
	}
	return s, nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// Mutual reports whether the server has a broker certificate. A nil Source has none.
func (s *Source) Mutual() bool { return s != nil && s.broker != nil }

// Permissive reports whether brokers may still connect without TLS.
func (s *Source) Permissive() bool { return s.opts.Permissive }

// Files returns the paths of the broker's certificate, key and CAs.
func (s *Source) Files() (cert, key, ca string) {
	return s.broker.paths[0], s.broker.paths[1], s.broker.paths[2]
}

// CountPlaintext counts a request that arrived without TLS.
func (s *Source) CountPlaintext() { s.plaintext.Inc() }

// ClientFacing returns the certificate that clients are shown.
func (s *Source) ClientFacing() *x509.Certificate { return s.clientFacing().chain[0] }

func (s *Source) clientFacing() *credentials {
	if s.public != nil {
		return s.public.current.Load()
	}
	return s.broker.current.Load()
}

// Expiry is the end of the validity of a certificate in use.
type Expiry struct {
	Certificate string // broker, ca, public or client-ca
	Path        string
	At          time.Time
}

// Expiries lists the certificates in use. Of several CAs it lists the issuer of the broker's certificate,
// and the clients' CA that expires first.
func (s *Source) Expiries() (all []Expiry) {
	if s.broker != nil {
		c := s.broker.current.Load()
		all = append(all, Expiry{"broker", s.broker.paths[0], c.chain[0].NotAfter}, Expiry{"ca", s.broker.paths[2], c.caExpiry})
	}
	if s.public != nil {
		all = append(all, Expiry{"public", s.public.paths[0], s.public.current.Load().chain[0].NotAfter})
	}
	if c := s.clients.loaded(); c != nil {
		all = append(all, Expiry{"client-ca", s.clients.paths[0], c.caExpiry})
	}
	return all
}

// Run reloads the files when they change, until ctx ends. Once a day it logs the certificates
// that expire soon.
func (s *Source) Run(ctx context.Context) error {
	reload := job.Periodic{Name: job.Certificates, Delay: reloadEvery, Every: reloadEvery, Pass: func(context.Context) error {
		s.reload(s.broker)
		s.reload(s.public)
		s.reload(s.clients)
		s.closeUntrusted(time.Now())
		return nil
	}}
	remind := job.Periodic{Name: job.Certificates, Every: 24 * time.Hour, Pass: func(context.Context) error {
		for _, e := range s.Expiries() {
			if time.Until(e.At) < WarnBefore {
				s.opts.Logger.Warn("a certificate expires soon: renew it", "file", e.Path, "expires", e.At)
			}
		}
		return nil
	}}
	return job.RunAll(ctx, reload.Run, remind.Run)
}

func (s *Source) reload(slot *slot) {
	if slot == nil {
		return
	}
	changed, err := slot.load()
	if changed {
		s.opts.Logger.Info("reloaded the certificates", "file", slot.paths[0], "expires", slot.current.Load().chain[0].NotAfter)
	}
	if err == nil {
		slot.failures, slot.reported = 0, ""
		return
	}
	// A single failure is normal, because files are replaced one after the other.
	if slot.failures++; slot.failures == 1 {
		return
	}
	s.failures.Inc()
	if err.Error() != slot.reported && (slot.reported == "" || slot.failures%60 == 0) {
		slot.reported = err.Error()
		s.opts.Logger.Error("cannot reload the certificates; the previous ones stay in use until the files are corrected", "error", err)
	}
}

// Describe implements [prometheus.Collector].
func (s *Source) Describe(out chan<- *prometheus.Desc) { prometheus.DescribeByCollect(s, out) }

// Collect implements [prometheus.Collector].
func (s *Source) Collect(out chan<- prometheus.Metric) {
	out <- s.failures
	out <- s.plaintext
	for _, e := range s.Expiries() {
		out <- prometheus.MustNewConstMetric(s.expiry, prometheus.GaugeValue, float64(e.At.Unix()), e.Certificate)
	}
	if s.broker != nil {
		out <- prometheus.MustNewConstMetric(s.trusted, prometheus.GaugeValue, float64(len(s.broker.current.Load().cas)))
	}
}
