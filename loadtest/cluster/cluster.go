package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/varve-io/varve/infra/testkit/disk"
	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/infra/testkit/server"
)

// Programs are the binaries that a cluster runs.
type Programs struct {
	Varve  string
	Forget string // serves disks
}

// Build makes those that are not named, in dir. It must be called in the module's root.
func (p *Programs) Build(ctx context.Context, dir string) (err error) {
	if p.Varve == "" {
		if p.Varve, err = server.Build(ctx, dir); err != nil {
			return err
		}
	}
	if p.Forget == "" {
		p.Forget, err = disk.Build(ctx, dir)
	}
	return err
}

// Test is a TestMain: it goes to the module's root, builds the programs once, runs the tests,
// and returns the exit code.
func (p *Programs) Test(root string, run func() int) int {
	dir, err := os.MkdirTemp("", "varve-programs-")
	if err == nil {
		defer os.RemoveAll(dir)
		err = os.Chdir(root)
	}
	if err == nil && p.Varve == "" {
		p.Varve, err = server.TestBinary()
	}
	if err == nil {
		err = p.Build(context.Background(), dir)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return run()
}

// Setting is what a cluster is made of.
type Setting struct {
	Programs
	Dir     string // of everything that it leaves: logs, and the places of its disks
	Brokers int
	Fsync   string   // of the brokers: commit or periodic
	Objects string   // the bucket's URL
	Env     []string // credentials for it

	// KafkaNamespace, unless empty, gives each broker a Kafka port that serves this namespace.
	KafkaNamespace string
	// Certs, unless nil, turn on TLS for clients, between brokers and for the catalog. Clients need no token.
	Certs *Certs

	// Defaults leaves brokers their own settings, in place of Fsync and of sizes so small that
	// everything happens within seconds.
	Defaults bool
	Flags    []string // further ones for each broker
	// Each of these takes away what lets a kind of fault happen, and what that costs.
	RealDisks, RealNetwork, RealClocks bool

	// NoRestart leaves a broker down when its process exits. [Broker.Serving] then returns the reason.
	NoRestart bool
	// Growable gives the catalog its ports even with one broker, so that others can be added.
	Growable bool

	// Members, unless zero, is how many of the first brokers are members of the catalog. Shards then have the
	// default number of replicas.
	Members int

	defaultReplicas bool // If false, every broker has a replica of every shard.
}

// Cluster is brokers, their disks, and the network between them.
type Cluster struct {
	Brokers []*Broker
	Network *Network
	Servers string // the addresses of all, for clients
	// KafkaServers has the addresses of the Kafka ports, if the setting asks for them.
	KafkaServers string

	setting Setting
	places  []place
}

// New makes a cluster of which no broker runs yet.
func New(ctx context.Context, s Setting) (*Cluster, error) {
	c := &Cluster{setting: s}
	for range s.Brokers {
		c.Brokers = append(c.Brokers, &Broker{})
	}
	c.Network = NewNetwork(func(from net.Conn) int {
		pids := make([]int, len(c.Brokers))
		for i, b := range c.Brokers {
			pids[i] = b.PID()
		}
		return ownerOf(from, pids)
	})
	if err := c.lay(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *Cluster) lay(ctx context.Context) error {
	if err := os.MkdirAll(c.setting.Dir, 0o700); err != nil {
		return err
	}
	for i := range c.Brokers {
		if err := c.addPlace(c.setting.Members == 0 || i < c.setting.Members); err != nil {
			return err
		}
	}
	for i := range c.Brokers {
		if err := c.prepare(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// prepare gives a broker its command line, its clock and its disk.
func (c *Cluster) prepare(ctx context.Context, i int) (err error) {
	b, s := c.Brokers[i], c.setting
	b.Kafka, b.noRestart = c.places[i].kafka, s.NoRestart
	b.Options = server.Options{
		Binary: s.Varve, Address: c.places[i].listen, Args: append(c.args(i), s.Flags...),
		Log: c.path("%s.log", Name(i)), Env: s.Env,
	}
	if s.Certs != nil {
		b.Options.TLS = s.Certs.Client
	}
	if s.NoRestart {
		b.Options.Ready = startLimit
	}
	if !s.RealClocks {
		b.clock = c.path("%s.clock", Name(i))
	}
	if !s.RealDisks {
		b.Disk, err = disk.Mount(ctx, s.Forget, c.path("%s", Name(i)), 4<<30)
	}
	return err
}

// Start starts all brokers, and waits until they answer.
func (c *Cluster) Start(ctx context.Context) error {
	for _, b := range c.Brokers {
		b.Start()
	}
	return c.Serving(ctx)
}

// Name is a broker's, by its number from 0.
func Name(broker int) string { return fmt.Sprintf("broker-%d", broker+1) }

// Data is a broker's data directory.
func (c *Cluster) Data(broker int) string { return c.path("%s/data", Name(broker)) }

func (c *Cluster) path(format string, args ...any) string {
	return filepath.Join(c.setting.Dir, fmt.Sprintf(format, args...))
}

// place is where a broker is reached: listen is its own, the others are what the rest
// is told. A broker alone has no network before it.
type place struct {
	listen, public, member, peers, catalog, kafka string

	isMember bool // of the catalog
}

// addPlace reserves the addresses of one more broker.
func (c *Cluster) addPlace(isMember bool) error {
	p := place{isMember: isMember}
	var errs [6]error
	p.listen, errs[0] = loopback.Hold()
	p.member, errs[1] = loopback.Hold()
	p.catalog, errs[2] = loopback.Hold()
	p.public, p.peers = p.listen, p.member
	if c.setting.Brokers > 1 && !c.setting.RealNetwork {
		p.public, errs[3] = c.Network.Front(len(c.places), p.listen)
		p.peers, errs[4] = c.Network.Front(len(c.places), p.member)
	}
	if c.setting.KafkaNamespace != "" {
		// Only clients use this port, and the network cuts off no client, so it needs no front.
		p.kafka, errs[5] = loopback.Hold()
	}
	if err := errors.Join(errs[:]...); err != nil {
		return err
	}
	c.places = append(c.places, p)
	forClients := p.public
	if c.setting.Certs != nil {
		forClients = c.url(p.public)
	}
	c.Servers = strings.TrimPrefix(c.Servers+","+forClients, ",")
	c.KafkaServers = strings.TrimPrefix(c.KafkaServers+","+p.kafka, ",")
	return nil
}

// url returns the URL of one of the cluster's addresses.
func (c *Cluster) url(address string) string {
	if c.setting.Certs != nil {
		return "https://" + address
	}
	return "http://" + address
}

// args is the command line of a broker.
func (c *Cluster) args(i int) []string {
	places := c.places
	args := []string{
		"server", "--broker", Name(i), "--data", c.Data(i), "--runtime-dir", c.path("%s.run", Name(i)),
		"--listen", places[i].listen, "--objects", c.setting.Objects,
	}
	if !c.setting.Defaults {
		args = append(args, "--fsync", c.setting.Fsync, "--fsync-interval", "1s",
			"--wal-budget", "64MiB", "--segment-size", "1MiB", "--segment-age", "1s", "--sweep-interval", "2s", "--sweep-grace", "5s")
	}
	if c.setting.Certs != nil {
		args = append(args, "--certs-dir", c.setting.Certs.dirOf(i), "--auth=off")
	}
	if places[i].kafka != "" {
		args = append(args, "--kafka-listen", places[i].kafka, "--kafka-namespace", c.setting.KafkaNamespace)
	}
	if len(places) == 1 && !c.setting.Growable {
		return args
	}
	args = append(args, "--advertise", places[i].public, "--zone", Name(i))
	if !c.setting.defaultReplicas && c.setting.Members == 0 {
		args = append(args, "--replicas", fmt.Sprint(c.setting.Brokers))
	}
	return append(args, c.catalogFlags(places[i])...)
}

// Serving waits until every broker answers.
func (c *Cluster) Serving(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, max(2*time.Minute, c.Brokers[0].Options.Ready))
	defer cancel()
	for _, b := range c.Brokers {
		if err := b.Serving(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Blackout cuts the power of machines at one moment. Their brokers stay down.
func Blackout(brokers []*Broker, left disk.Left, seed func() uint64) error {
	for _, b := range brokers {
		b.Pause()
	}
	for _, b := range brokers {
		b.Kill()
	}
	for _, b := range brokers {
		if err := b.Cut(left, seed()); err != nil {
			return err
		}
	}
	return nil
}

// Close ends everything, and takes the disks away. Logs stay.
func (c *Cluster) Close() error {
	var errs []error
	for _, b := range c.Brokers {
		b.Kill()
		if b.Disk != nil {
			errs = append(errs, b.Disk.Close())
		}
	}
	c.Network.Close()
	return errors.Join(errs...)
}

// Emptied makes a directory, without what an earlier run left.
func Emptied(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	return dir, errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700))
}
