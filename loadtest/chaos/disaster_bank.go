package main

import (
	"context"

	"github.com/varve-io/varve/loadtest/check/bank"
)

const bankNamespace = namespace + "-bank"

// startBank starts transactions in new streams, which a later cluster audits.
func (d *disaster) startBank(ctx context.Context, name string, archive bool) (stop func(), err error) {
	if d.bank == nil {
		if _, err := d.load.client.CreateNamespace(ctx, bankNamespace, nil, ""); err != nil {
			return nil, err
		}
	}
	if d.bank, err = bank.Create(ctx, d.load.client, bankNamespace+"/"+name, archive); err != nil {
		return nil, err
	}
	return d.bank.Start(ctx, d.load.client), nil
}

func (d *disaster) auditBank(ctx context.Context) {
	transfers, err := d.bank.Audit(ctx, d.load.client)
	d.expect(err, "the sum of all accounts is right after %d transfers, and a group has copied each once", transfers)
}
