package certs

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
)

// sharedName is the directory of a certificate for several brokers.
const sharedName = "shared"

// Request describes a certificate.
type Request struct {
	Name    string   // of its directory
	Brokers []string // that it is valid for
	Hosts   []string // host names and IP addresses by which clients reach them
}

// ParseRequest parses NAME=HOST[,HOST]... The name * stands for every broker.
func ParseRequest(text string) (Request, error) {
	name, hosts, _ := strings.Cut(text, "=")
	if hosts == "" {
		return Request{}, fmt.Errorf("%.200q is not NAME=HOST[,HOST]..., as in b1=b1.example.com,10.0.0.1", text)
	}
	if err := meta.BrokerID(name).Validate(); err != nil && name != anyBroker {
		return Request{}, err
	}
	if name == "." || name == ".." || name == CAFile || name == caKeyFile || name == CertFile {
		return Request{}, fmt.Errorf("%q cannot be the name of a broker's directory: choose another name", name)
	}
	r := Request{Name: name, Brokers: []string{name}}
	if name == anyBroker {
		r.Name = sharedName
	}
	for host := range strings.SplitSeq(hosts, ",") {
		host = strings.ToLower(strings.Trim(host, " []"))
		if ip := net.ParseIP(host); ip.IsUnspecified() || ip == nil && !isHostName(host) {
			return Request{}, fmt.Errorf("%.200q is not a host name or IP address that a client can dial: give it without a scheme or a port", host)
		}
		r.Hosts = append(r.Hosts, host)
	}
	return r, nil
}

func isHostName(host string) bool {
	for label := range strings.SplitSeq(strings.TrimPrefix(host, "*."), ".") {
		if label == "" || len(label) > 63 || strings.Trim(label, "abcdefghijklmnopqrstuvwxyz0123456789-_") != "" {
			return false
		}
	}
	return len(host) <= 253
}

// Share combines requests into one for a certificate that all their brokers use.
func Share(requests []Request) Request {
	all := Request{Name: sharedName}
	for _, r := range requests {
		all.Brokers, all.Hosts = append(all.Brokers, r.Brokers...), append(all.Hosts, r.Hosts...)
	}
	slices.Sort(all.Hosts)
	all.Hosts = slices.Compact(all.Hosts)
	return all
}

// Has reports whether there is a certificate with the name.
func (a *Authority) Has(name string) bool { return exists(filepath.Join(a.dir, name, CertFile)) }

// Issue writes a new key and certificate, which replace any of the same name. The certificate
// expires with the CA at the latest.
func (a *Authority) Issue(r Request, validFor time.Duration) error {
	now := time.Now()
	if now.After(a.signer.NotAfter) {
		return fmt.Errorf("the CA in %s expired on %s: create a new one with \"varve cert rotate-ca\"", a.dir, a.signer.NotAfter.Format(time.RFC3339))
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: r.Name}, NotBefore: now.Add(-backdate), NotAfter: now.Add(min(validFor, a.signer.NotAfter.Sub(now))),
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, broker := range r.Brokers {
		template.URIs = append(template.URIs, brokerURI(broker))
	}
	for _, host := range r.Hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	key, keyText, err := newKey()
	if err != nil {
		return err
	}
	leaf, err := sign(template, a.signer, key.Public(), a.key)
	if err != nil {
		return err
	}
	dir := filepath.Join(a.dir, r.Name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := writeFile(filepath.Join(dir, CAFile), encode(a.trusted...), 0o644); err != nil {
		return err
	}
	if err := writeFile(filepath.Join(dir, KeyFile), keyText, 0o600); err != nil {
		return err
	}
	return writeFile(filepath.Join(dir, CertFile), encode(leaf), 0o644)
}

// Renew issues the named certificates again, or all if no name is given, for the same brokers
// and hosts. It returns their names.
func (a *Authority) Renew(names []string, validFor time.Duration) ([]string, error) {
	all, err := issuedIn(a.dir)
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		names = all
	}
	var requests []Request
	for _, name := range names {
		if !slices.Contains(all, name) {
			return nil, fmt.Errorf("%s has no certificate %.200q: \"varve cert list\" shows those that it has", a.dir, name)
		}
		chain, err := readCertificates(filepath.Join(a.dir, name, CertFile))
		if err != nil {
			return nil, err
		}
		requests = append(requests, Request{Name: name, Brokers: brokersOf(chain[0]), Hosts: hostsOf(chain[0])})
	}
	for _, r := range requests {
		if err := a.Issue(r, validFor); err != nil {
			return nil, err
		}
	}
	return names, nil
}

func hostsOf(c *x509.Certificate) []string {
	hosts := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return hosts
}

// issuedIn returns the subdirectories that hold a certificate, without those that Kubernetes hides.
func issuedIn(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), "..") && exists(filepath.Join(dir, e.Name(), CertFile)) {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// Summary describes a certificate in a directory.
type Summary struct {
	File    string    `json:"file"`
	CA      bool      `json:"ca"`
	Issuer  string    `json:"issuer"`
	Brokers []string  `json:"brokers,omitempty"`
	Hosts   []string  `json:"hosts,omitempty"`
	Expires time.Time `json:"expires"`
	Problem string    `json:"problem,omitempty"` // why a broker would refuse to load it
}

// List describes the CAs and certificates in the directory of an [Authority] or of one broker.
func List(dir string) (all []Summary, err error) {
	names, err := issuedIn(dir)
	if err != nil {
		return nil, err
	}
	cas, err := readCertificates(filepath.Join(dir, CAFile))
	if err != nil {
		return nil, err
	}
	for _, c := range cas {
		all = append(all, Summary{File: CAFile, CA: true, Issuer: c.Issuer.CommonName, Expires: c.NotAfter})
	}
	if exists(filepath.Join(dir, CertFile)) {
		names = append(names, ".")
	}
	for _, name := range names {
		s := Summary{File: filepath.Join(name, CertFile)}
		if chain, err := readCertificates(filepath.Join(dir, s.File)); err == nil {
			s.Issuer, s.Brokers, s.Hosts, s.Expires = chain[0].Issuer.CommonName, brokersOf(chain[0]), hostsOf(chain[0]), chain[0].NotAfter
		}
		files, err := readFiles(filepath.Join(dir, s.File), filepath.Join(dir, name, KeyFile), filepath.Join(dir, name, CAFile))
		if err == nil {
			_, err = parseBroker(files, "", time.Now())
		}
		if err != nil {
			s.Problem = err.Error()
		}
		all = append(all, s)
	}
	return all, nil
}
