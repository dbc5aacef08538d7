// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"strings"
	"time"
)

// seedSourceTimeout leaves [Connect] time for the seeds if their source hangs.
const seedSourceTimeout = 2 * time.Second

// SeedSource returns the current addresses of a cluster's brokers, as host:port. It must be safe for
// concurrent use.
type SeedSource func(ctx context.Context) ([]string, error)

// WithSeedSource sets where the client finds further seeds if none of its own responds. They use the
// transport of the first seed. If the seeds and an API key come from [WithContext], the default is to
// ask the control plane. Otherwise there is no source.
func WithSeedSource(source SeedSource) Option {
	return option(func(c *config) { c.seedSource = source })
}

// Brokers returns the addresses of the cluster's brokers, in the form that [Connect] takes. A connected
// client keeps them current. It returns none for a single node.
func (c *Client) Brokers() []string { return c.router.Brokers() }

// moreSeeds returns the addresses from the seed source, in the form that [Client.dial] takes.
func (c *Client) moreSeeds(ctx context.Context) (seeds []string) {
	source := c.cfg.seedSource
	if source == nil && c.cfg.contextSeeds && c.http != nil {
		source = c.http.BrokerAddresses
	}
	if source == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, seedSourceTimeout)
	defer cancel()
	var addresses []string
	var err error
	c.callbacks.run(func() { addresses, err = source(ctx) })
	if err != nil {
		c.cfg.logger.Debug("cannot find further seeds", "error", err)
		return nil
	}
	scheme := schemeQUIC
	if strings.HasPrefix(c.cfg.addresses[0], schemeTLS) {
		scheme = schemeTLS
	}
	for _, address := range addresses {
		if !strings.Contains(address, "://") {
			address = scheme + address
		}
		parsed, err := parseAddress(address)
		if err != nil {
			c.cfg.logger.Warn("ignoring a seed", "error", err)
		}
		seeds = append(seeds, parsed...)
	}
	return seeds
}
