//go:build system

package main

import (
	"os"
	"testing"
	"time"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/cluster"
)

// programs are built once for all tests.
var programs cluster.Programs

func TestMain(m *testing.M) { os.Exit(programs.Test("../..", m.Run)) }

// beat is short here: a second or two a scenario.
const beat = 300 * time.Millisecond

func start(t *testing.T, s cluster.Setting) *Cluster {
	t.Helper()
	s.Dir, s.Programs = t.TempDir(), programs
	c, err := NewCluster(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		for i := 0; t.Failed() && i < len(c.Brokers); i++ { // the logs go with the directory
			said, err := os.ReadFile(c.Brokers[i].Options.Log)
			t.Logf("the end of %s's log (%v):\n%s", cluster.Name(i), err, said[max(0, len(said)-16<<10):])
		}
	})
	return c
}

// Rows: C1, C2, C3, C4, W11
//
// The short form of the chaos runs: real processes, and disks that forget.
func TestC1_WhatIsAcknowledgedSurvives(t *testing.T) {
	short(t, "commit", "partition,fsync")
}

// Rows: D5, D13
//
// What is acknowledged before it is on disk survives as long as one whole copy does. Where
// none does, the run must find the loss, and all of it is announced.
func TestD5_NothingShortIsPromoted(t *testing.T) {
	all := short(t, "periodic", "D5,D13")
	if last := all[len(all)-1]; last.Count[check.Lost] == 0 {
		t.Error("nothing was lost where all power was cut")
	}
}

func short(t *testing.T, fsync, names string) (all []Result) {
	t.Parallel()
	c := start(t, cluster.Setting{Brokers: 3, Fsync: fsync})
	chosen, err := choose(names, 3)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range chosen {
		r := c.Run(t.Context(), s, 1, beat)
		if !r.OK() {
			t.Errorf("%s: %d acknowledged, %d given up; %q; %v", s.name, r.Acked, r.GivenUp, r.Examples, r.Err)
		}
		all = append(all, r)
	}
	return all
}
