package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/varve-io/varve/infra/testkit/front"
	"github.com/varve-io/varve/loadtest/cluster"
)

// layout says on what kind of cluster a scenario runs. Except for sharedCluster, it gets a new one, because
// a broker that is demoted repeatedly takes longer and longer to return.
type layout int

const (
	sharedCluster layout = iota
	ownCluster           // Each broker has its own proxy before the bucket.
	smallDisks           // The disks are tmpfs, because the catalog's reserve needs fallocate. Mounting them needs root.
	plainCluster         // The brokers have their default settings, real disks and a real network.
	fiveBrokers          // Two of them have no catalog member, and a shard has three replicas.
	lostOnMinIO          // A disaster loses these three brokers.
	lostOnVersity        // The same, with the Versity S3 Gateway as the object store.
)

// isLost reports whether the cluster is gone at the end of its scenario.
func (l layout) isLost() bool { return l == lostOnMinIO || l == lostOnVersity }

func (s *Stage) denyBucket(victim int) (heal func() error, err error) {
	s.fronts[victim].Disturb(front.Trouble{Deny: true})
	return func() error {
		s.fronts[victim].Disturb(front.Trouble{})
		return nil
	}, nil
}

func (s *Stage) stallDisk(victim int) (heal func() error, err error) {
	d := s.Brokers[victim].Disk
	return d.Heal, d.DelaySyncs(time.Hour)
}

func (s *Stage) slowDisk(victim int) (heal func() error, err error) {
	d := s.Brokers[victim].Disk
	return d.Heal, d.DelaySyncs(time.Second)
}

func (s *Stage) cutLink(victim int) (heal func() error, err error) {
	other := (victim + 1 + s.random.IntN(len(s.Brokers)-1)) % len(s.Brokers)
	s.cutEnds = [2]string{cluster.Name(victim), cluster.Name(other)}
	s.Network.Cut(victim, other)
	s.Network.Cut(other, victim)
	return func() error {
		s.Network.Heal()
		return nil
	}, nil
}

func (s *Stage) fillDisk(victim int) (heal func() error, err error) {
	f, err := os.Create(filepath.Join(s.mounts[victim], "filler"))
	if err != nil {
		return nil, err
	}
	heal = func() error { return errors.Join(f.Close(), os.Remove(f.Name())) }
	for block := make([]byte, 1<<20); err == nil; {
		_, err = f.Write(block)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		return nil, errors.Join(err, heal())
	}
	return heal, nil
}

// equip gives the brokers what a layout needs, before they start.
func (c *Cluster) equip(ctx context.Context, l layout) (err error) {
	for i, b := range c.Brokers {
		switch l {
		case ownCluster:
			err = c.addFront(b)
		case smallDisks:
			err = c.mountSmallDisk(ctx, filepath.Dir(c.Data(i)))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) addFront(b *cluster.Broker) error {
	f, err := front.New(c.store.Endpoint(), bucket, prefix)
	if err != nil {
		return err
	}
	c.fronts = append(c.fronts, f)
	objects, err := f.Before(c.objects)
	b.AddFlags("--objects", objects)
	return err
}

func (c *Cluster) mountSmallDisk(ctx context.Context, dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if out, err := exec.CommandContext(ctx, "mount", "-t", "tmpfs", "-o", "size=400m", "none", dir).CombinedOutput(); err != nil {
		return fmt.Errorf("mounting a small disk, which needs root: %w: %s", err, out)
	}
	c.mounts = append(c.mounts, dir)
	return nil
}
