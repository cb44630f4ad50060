package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/varve-io/varve/loadtest/check/bank"
)

// startBank starts a scenario's transactions. The returned function stops them and returns the violations.
func startBank(ctx context.Context, load *Load, scenario string) (finish func(context.Context) error) {
	if !slices.Contains([]string{"kill", "pause", "partition", "power", "blackout", "clock", "rolling"}, scenario) {
		return func(context.Context) error { return nil }
	}
	client := load.client()
	b, err := bank.Create(ctx, client, namespace+"/"+scenario, false)
	if err != nil {
		return func(context.Context) error { return err }
	}
	stop := b.Start(ctx, client)
	return func(ctx context.Context) error {
		stop()
		transfers, err := b.Audit(ctx, client)
		if err == nil {
			fmt.Printf("%s: %d transfers are whole, and were copied once\n", scenario, transfers)
		}
		return err
	}
}
