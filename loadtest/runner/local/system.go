package local

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/varve-io/varve/infra/store/minio"
	"github.com/varve-io/varve/infra/testkit/disk"
	"github.com/varve-io/varve/infra/testkit/front"
	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/driver/varve"
	"github.com/varve-io/varve/loadtest/runner/workload"
)

// Namespace holds the streams of every protocol.
const Namespace = "bench"

// Options say what runs, and where.
type Options struct {
	// Programs that are needed and not named are built, which works in the module's root only.
	Programs cluster.Programs
	// Dir is on the disk to be measured. The cluster gets a new directory in it.
	Dir string
	// BucketDir, unless empty, holds the bucket in place of Dir. It gets a new directory too.
	BucketDir string
	// Kafka gives each broker a Kafka port. Cluster.KafkaServers has their addresses.
	Kafka bool
	// TLS turns on TLS for clients and between brokers, with a new CA.
	TLS bool
}

// System is a running cluster: a [driver.System], [driver.Meter] and [driver.Injector].
type System struct {
	*varve.Target
	Cluster *cluster.Cluster
	TLS     *tls.Config // for clients; nil without Options.TLS

	setting cluster.Setting
	seed    uint64
	bucket  string        // the new directory in Options.BucketDir, if there is one
	store   *minio.Server // nil when the bucket is a directory
	front   *front.Front  // nil unless a fault needs it
}

// Start starts the cluster of a workload, and returns when it answers. ctx bounds the start only.
func Start(ctx context.Context, o Options, w workload.Workload) (*System, error) {
	w, err := w.Resolve()
	if err != nil {
		return nil, err
	}
	s := &System{seed: w.Seed, setting: cluster.Setting{
		Programs: o.Programs, Brokers: w.Cluster.Nodes, Defaults: true,
		RealDisks: !w.Has(workload.PowerLoss, workload.DiskFull), RealNetwork: !w.Has(workload.Partition), RealClocks: !w.Has(workload.ClockJump),
	}}
	for _, name := range slices.Sorted(maps.Keys(w.Cluster.Flags)) {
		s.setting.Flags = append(s.setting.Flags, "--"+name+"="+w.Cluster.Flags[name])
	}
	if o.Kafka {
		s.setting.KafkaNamespace = Namespace
	}
	if o.BucketDir != "" {
		if s.bucket, err = os.MkdirTemp(o.BucketDir, "varve-bucket-"); err != nil {
			return nil, fmt.Errorf("make a directory for the bucket: %w", err)
		}
	}
	if err := s.start(ctx, o, &w); err != nil {
		return nil, errors.Join(fmt.Errorf("start a cluster: %w", err), s.Close())
	}
	return s, nil
}

func (s *System) start(ctx context.Context, o Options, w *workload.Workload) (err error) {
	if err := s.prepare(ctx, o.Dir); err != nil {
		return err
	}
	if o.TLS {
		s.setting.Certs, err = cluster.NewCerts(ctx, s.setting.Varve, filepath.Join(s.setting.Dir, "certs"), s.setting.Brokers)
		if err != nil {
			return err
		}
		s.TLS = s.setting.Certs.Client
	}
	if err := s.startStore(ctx, w); err != nil {
		return err
	}
	if s.Cluster, err = cluster.New(ctx, s.setting); err != nil {
		return err
	}
	if err := s.Cluster.Start(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	s.Target, err = varve.OpenTLS(ctx, s.Cluster.Servers, Namespace, s.TLS)
	return err
}

// prepare makes the directory and the programs.
func (s *System) prepare(ctx context.Context, parent string) (err error) {
	if parent, err = filepath.Abs(parent); err == nil {
		err = os.MkdirAll(parent, 0o700)
	}
	if err == nil {
		s.setting.Dir, err = os.MkdirTemp(parent, "varve-")
	}
	if err == nil && s.setting.Varve == "" {
		s.setting.Varve, err = server.Build(ctx, s.setting.Dir)
	}
	if err == nil && s.setting.Forget == "" && !s.setting.RealDisks {
		s.setting.Forget, err = disk.Build(ctx, s.setting.Dir)
	}
	return err
}

func (s *System) objects() string { return filepath.Join(cmp.Or(s.bucket, s.setting.Dir), "objects") }

func (s *System) startStore(ctx context.Context, w *workload.Workload) (err error) {
	const bucket, prefix = "varve", "load"
	if w.Cluster.Store == "dir" {
		s.setting.Objects = "dir://" + s.objects()
		return os.Mkdir(s.objects(), 0o700)
	}
	if s.store, err = minio.Start(ctx, minio.Options{Dir: s.objects()}); err != nil {
		return err
	}
	s.setting.Objects, s.setting.Env = s.store.URL(bucket, prefix), s.store.Env()
	if w.Has(workload.StoreSlow, workload.StoreFailing) {
		if s.front, err = front.New(s.store.Endpoint(), bucket, prefix); err != nil {
			return err
		}
		if s.setting.Objects, err = s.front.Before(s.setting.Objects); err != nil {
			return err
		}
	}
	return s.store.MakeBucket(ctx, bucket)
}

// Describe is [driver.Target]'s.
func (s *System) Describe() driver.Description {
	d := s.Target.Describe()
	delete(d.Settings, "servers")
	d.Settings["flags"], d.Settings["object store"] = "defaults", "a directory"
	if len(s.setting.Flags) > 0 {
		d.Settings["flags"] = strings.Join(s.setting.Flags, " ")
	}
	if s.TLS != nil {
		d.Settings["TLS"] = "for clients and between brokers"
	}
	if s.store != nil {
		d.Settings["object store"] = "MinIO"
	}
	if s.bucket != "" {
		d.Settings["object store"] += " in " + filepath.Dir(s.bucket)
	}
	if s.front != nil {
		d.Settings["object store"] += ", through a proxy in the runner"
	}
	if !s.setting.RealDisks {
		d.Settings["disks"] = "simulated (FUSE, in memory)"
	}
	if !s.setting.RealNetwork {
		d.Settings["network"] = "through proxies in the runner"
	}
	return d
}

// Processes is [driver.System]'s: the brokers, and then the object store.
func (s *System) Processes() (all []driver.Process) {
	for i, b := range s.Cluster.Brokers {
		all = append(all, driver.Process{Name: cluster.Name(i), PID: b.PID(), Dir: s.Cluster.Data(i)})
	}
	if s.store == nil {
		return append(all, driver.Process{Name: "bucket", Dir: s.objects()})
	}
	return append(all, driver.Process{Name: "minio", PID: s.store.PID(), Dir: s.objects()})
}

// Kill is [driver.System]'s.
func (s *System) Kill(node int) error {
	s.Cluster.Brokers[node].Kill()
	return nil
}

// Restart is [driver.System]'s. A broker answers only once most of the others run.
func (s *System) Restart(ctx context.Context, node int) error {
	s.Cluster.Brokers[node].Start()
	return s.Cluster.Brokers[node].Serving(ctx)
}

// Stop ends every process and leaves their directory, which it returns, for a look at the logs.
// It is called in place of Close.
func (s *System) Stop() (dir string, err error) {
	if s.Cluster != nil {
		err = s.Cluster.Close()
	}
	if s.front != nil {
		err = errors.Join(err, s.front.Close())
	}
	if s.store != nil {
		s.store.Kill()
	}
	return s.setting.Dir, err
}

// Close is [driver.System]'s.
func (s *System) Close() error {
	dir, err := s.Stop()
	return errors.Join(err, os.RemoveAll(dir), os.RemoveAll(s.bucket))
}
