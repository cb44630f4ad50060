package cluster

import (
	"context"
	"errors"
	"strings"
)

// AddBroker adds a broker that uses the catalog without being a member of it. The broker does not run yet.
func (c *Cluster) AddBroker(ctx context.Context) (*Broker, error) { return c.grow(ctx, false) }

// AddMember adds a broker whose flags name it as one more member of the catalog. The broker does
// not run yet, and the catalog does not know it before "varve cluster member add".
func (c *Cluster) AddMember(ctx context.Context) (*Broker, error) { return c.grow(ctx, true) }

func (c *Cluster) grow(ctx context.Context, member bool) (*Broker, error) {
	if !c.setting.Growable || !c.setting.RealNetwork {
		return nil, errors.New("adding a broker needs the settings Growable and RealNetwork")
	}
	if err := c.addPlace(member); err != nil {
		return nil, err
	}
	b := &Broker{}
	c.Brokers = append(c.Brokers, b)
	return b, c.prepare(ctx, len(c.Brokers)-1)
}

// Members returns the members of the catalog, each as NAME=URL.
func (c *Cluster) Members() (members []string) {
	for i, p := range c.places {
		if p.isMember {
			members = append(members, Name(i)+"="+c.url(p.peers))
		}
	}
	return members
}

// CatalogURL returns the URL at which a member of the catalog serves other brokers and its metrics.
func (c *Cluster) CatalogURL(broker int) string { return c.url(c.places[broker].catalog) }

// catalogFlags returns the flags with which a broker finds the catalog.
func (c *Cluster) catalogFlags(own place) []string {
	if own.isMember {
		return []string{
			"--catalog-peers", strings.Join(c.Members(), ","),
			"--catalog-peer-listen", c.url(own.member), "--catalog-listen", c.url(own.catalog),
		}
	}
	var endpoints []string
	for i, p := range c.places {
		if p.isMember {
			endpoints = append(endpoints, c.CatalogURL(i))
		}
	}
	return []string{"--catalog-endpoints", strings.Join(endpoints, ",")}
}
