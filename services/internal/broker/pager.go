package broker

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/catalog/paged"
	"github.com/varve-io/varve/services/internal/base/job"
)

// catalogPager packs the catalog's cold rows into pages while this broker is the controller.
type catalogPager struct {
	b     *Broker
	pager *paged.Pager // It is nil on other brokers.

	backlog          prometheus.Gauge
	pages, conflicts prometheus.Counter
}

func newCatalogPager(b *Broker) *catalogPager {
	p := &catalogPager{
		b: b,
		backlog: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "varve_catalog_page_backlog", Help: "Keys of the catalog that the controller found ready to be packed into pages.",
		}),
		pages: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "varve_catalog_pages_written_total", Help: "Pages of the catalog that this broker has written.",
		}),
		conflicts: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "varve_catalog_page_conflicts_total", Help: "Attempts to write pages of the catalog that met another write and are repeated.",
		}),
	}
	b.events.metrics.MustRegister(p.backlog, p.pages, p.conflicts)
	return p
}

func (p *catalogPager) run(ctx context.Context) error {
	every := paged.PagerInterval
	if p.b.opts.Paging.Age < 0 {
		every = time.Second
	}
	return job.Periodic{Name: job.CatalogPages, Pass: p.round, Every: every, Patience: time.Hour}.Run(ctx)
}

func (p *catalogPager) round(ctx context.Context) error {
	cat := p.b.opts.Catalog
	elected, unreachable := compactorHost{p.b}.elected(ctx)
	if unreachable != nil {
		return job.ErrAgain // The broker reports that elsewhere.
	}
	if !elected {
		p.pager = nil
		p.backlog.Set(0)
		return nil
	}
	defer job.Begin(ctx, job.CatalogPages)()
	if p.pager == nil {
		opt := p.b.opts.Paging
		opt.Packed = p.count
		p.pager = catalog.NewPager(cat, opt)
	}
	err := p.pager.Round(ctx)
	p.backlog.Set(float64(p.pager.Backlog()))
	return err
}

func (p *catalogPager) count(pages int) {
	p.pages.Add(float64(pages))
	if pages == 0 {
		p.conflicts.Inc()
	}
}
