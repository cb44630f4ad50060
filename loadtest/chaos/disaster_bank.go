package main

import (
	"context"

	"github.com/varve-io/varve/loadtest/check/bank"
)

const bankNamespace = namespace + "-bank"

// startBank starts transactions in new streams, which a later cluster audits.
func (p *Play) startBank(ctx context.Context, name string, archive bool) (stop func(), err error) {
	if p.bank == nil {
		if _, err := p.load.client.CreateNamespace(ctx, bankNamespace, nil, ""); err != nil {
			return nil, err
		}
	}
	if p.bank, err = bank.Create(ctx, p.load.client, bankNamespace+"/"+name, archive); err != nil {
		return nil, err
	}
	return p.bank.Start(ctx, p.load.client), nil
}

func (p *Play) auditBank(ctx context.Context) {
	transfers, err := p.bank.Audit(ctx, p.load.client)
	p.check(err, "the sum of all accounts is right after %d transfers, and a group has copied each once", transfers)
}
