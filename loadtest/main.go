package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"runtime/pprof"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/loadtest/runner/command"
	"github.com/varve-io/varve/loadtest/runner/local"
	"github.com/varve-io/varve/loadtest/runner/workload"
)

func main() {
	// Brokers have sessions of their own: whatever would end us has to end them first.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	signal.Ignore(syscall.SIGPIPE)
	if err := new(program).command().ExecuteContext(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "loadtest:", err)
		os.Exit(1)
	}
}

type program struct {
	flags   command.Flags
	options local.Options
	cluster workload.Cluster
	profile string
}

func (p *program) command() *cobra.Command {
	cmd := &cobra.Command{
		Use:  "loadtest WORKLOAD",
		Long: "Start a cluster, put load and faults on it, verify every record, and report.\n\n" + command.Examples(true),
		Args: cobra.MaximumNArgs(1), SilenceErrors: true, SilenceUsage: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cmd.Help()
			}
			w, err := p.workload(cmd, args[0])
			if err != nil {
				return err
			}
			if p.flags.Print {
				return command.Print(cmd.OutOrStdout(), w)
			}
			return p.run(cmd, w)
		},
	}
	set := cmd.Flags()
	p.flags.Bind(set)
	set.IntVar(&p.cluster.Nodes, "nodes", 0, "brokers to start (default: the workload's, or 1)")
	set.StringVar(&p.cluster.Store, "store", "", "the object store: dir or minio (default: the workload's, or dir)")
	set.StringToStringVar(&p.cluster.Flags, "flag", nil, "a flag of the brokers, as `NAME=VALUE`; may be repeated")
	set.StringVar(&p.options.Programs.Varve, "varve", "", "the `binary` to run (default: built from this tree)")
	set.StringVar(&p.options.Dir, "dir", ".stack/loadtest", "`directory` for the cluster's data, on the disk to be measured")
	set.StringVar(&p.profile, "cpu-profile", "", "write a CPU profile of the runner and the SDK to this `file`")
	return cmd
}

func (p *program) workload(cmd *cobra.Command, name string) (workload.Workload, error) {
	w, err := p.flags.Workload(name)
	if err != nil {
		return w, err
	}
	command.Override(cmd.Flags(), "nodes", &w.Cluster.Nodes, p.cluster.Nodes)
	command.Override(cmd.Flags(), "store", &w.Cluster.Store, p.cluster.Store)
	if w.Cluster.Flags == nil {
		w.Cluster.Flags = map[string]string{}
	}
	maps.Copy(w.Cluster.Flags, p.cluster.Flags)
	_, err = w.Resolve()
	return w, err
}

func (p *program) run(cmd *cobra.Command, w workload.Workload) error {
	ctx, errs := cmd.Context(), cmd.ErrOrStderr()
	if p.profile != "" {
		file, err := os.Create(p.profile)
		if err != nil {
			return err
		}
		defer file.Close()
		if err := pprof.StartCPUProfile(file); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	fmt.Fprintln(errs, "starting a cluster; what it needs is built first, which can take minutes once")
	system, err := local.Start(ctx, p.options, w)
	if err != nil {
		return err
	}
	fmt.Fprintln(errs, "serving on", system.Cluster.Servers)
	err = p.flags.Run(ctx, system, w, cmd.OutOrStdout(), errs)
	if !p.flags.Keep() && (err == nil || ctx.Err() != nil) {
		return errors.Join(err, system.Close())
	}
	dir, stopping := system.Stop()
	fmt.Fprintln(errs, "logs and data are kept in", dir)
	return errors.Join(err, stopping)
}
