// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"crypto/tls"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// planePatience leaves a client time for the brokers that the gateway knows if the control plane hangs.
const planePatience = time.Second

// seeds gives new clients the brokers to dial, which need not be those that the gateway started with.
// The gateway has no credential of its own, so it learns of brokers through its callers' clients.
type seeds struct {
	cfg   Config
	trust *tls.Config
	// latest is the client that connected last. It follows the list of brokers until it is closed.
	latest atomic.Pointer[client.Client]
	// replaced holds the seeds that took the place of the configured ones when none of those responded.
	replaced atomic.Pointer[[]string]
}

// dial connects a client for the credential.
func (s *seeds) dial(ctx context.Context, credential string, opts []client.Option) (*client.Client, error) {
	if m := s.cfg.management; m != nil {
		return m.plane.Connect(ctx, opts...)
	}
	first := s.cfg.Brokers
	if replaced := s.replaced.Load(); replaced != nil {
		first = *replaced
	}
	var unanswered atomic.Bool
	source := client.WithSeedSource(func(ctx context.Context) ([]string, error) {
		unanswered.Store(true)
		return s.others(ctx, credential), nil
	})
	c, err := client.Internal.Connect(ctx, strings.Join(first, ","), append(opts, source)...)
	if err != nil {
		return nil, err
	}
	s.latest.Store(c)
	// Seeds that are gone would delay every new client, and turn the refusal of a token into a timeout.
	if current := client.Internal.Brokers(c); unanswered.Load() && len(current) > 0 {
		s.replaced.Store(&current)
	}
	return c, nil
}

// others returns every address at which a broker may be.
func (s *seeds) others(ctx context.Context, credential string) []string {
	var known []string
	if c := s.latest.Load(); c != nil {
		known = client.Internal.Brokers(c)
	}
	listed, err := s.askControlPlane(ctx, credential)
	if err != nil {
		s.cfg.Logger.Debug("the gateway cannot list the brokers", "error", err)
	}
	return slices.Concat(listed, known, s.cfg.Brokers)
}

func (s *seeds) askControlPlane(ctx context.Context, credential string) ([]string, error) {
	plane, err := controlClient(s.cfg, s.trust, credential)
	if err != nil {
		return nil, err
	}
	defer plane.Close()
	ctx, cancel := context.WithTimeout(ctx, planePatience)
	defer cancel()
	return plane.BrokerAddresses(ctx)
}

// controlClient returns a client of the control plane that uses a caller's credential.
func controlClient(cfg Config, trust *tls.Config, credential string) (*control.Client, error) {
	k := control.ClientConfig{
		Address: strings.Join(cfg.ControlPlanes, ","), TLS: trust, UserAgent: "margay-gateway", Dial: cfg.dialPlane,
	}
	if isAPIKey(credential) {
		k.APIKey = credential
	} else {
		k.Token = credential
	}
	return control.NewClient(k)
}
