// SPDX-License-Identifier: Apache-2.0

package promote

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"time"

	"margay.dev/transfer/standby"
	"margay.dev/wire/control"
)

// This file holds the checks that a switch makes while the primary still accepts writes.

// maxClockSkew is the difference between the sites' clocks from which the report has a warning.
const maxClockSkew = time.Minute

// ErrBrokersDown means that the read-only mode could not complete.
var ErrBrokersDown = errors.New("not every broker is up")

// BrokersDown returns [ErrBrokersDown] with their names, or nil if all brokers are up.
func BrokersDown(nodes []control.NodeDocument) error {
	var down []string
	for _, n := range nodes {
		if n.State == control.NodeDown {
			down = append(down, n.Name)
		}
	}
	if len(down) == 0 {
		return nil
	}
	return fmt.Errorf("%w (down: %s)", ErrBrokersDown, strings.Join(down, ", "))
}

// checkPrimary makes the quick checks, so that a mistake does not cost a verification of the whole copy.
func (s *Switch) checkPrimary(ctx context.Context, d *standby.Dir, h *handover, authority []byte) error {
	if err := (control.ReadOnlyRequest{NewSite: s.NewSite}).Validate(); err != nil {
		return err
	}
	// This is the first request, because another site's responses to the others would mislead.
	if err := s.retry(ctx, func() error { return d.CheckPrimary(ctx, s.Follow.Source.REST) }); err != nil {
		return err
	}
	order, err := s.readOrder(ctx, h)
	if err != nil {
		return err
	}
	if order.Version != 0 && order.Handover.ID == "" {
		s.warn("The primary has been read-only since %s, without a record of a switch. Check that no other standby was promoted.",
			order.Since.Format(time.RFC3339))
	}
	if err := s.retry(ctx, func() error { return s.checkStatus(ctx) }); err != nil {
		return err
	}
	if err := s.checkAuthority(authority); err != nil {
		return err
	}
	return s.awaitBrokers(ctx)
}

// checkStatus compares the clocks. It also proves the key, because the status needs the same permission as
// the fence.
func (s *Switch) checkStatus(ctx context.Context) error {
	sent := time.Now()
	status, err := s.Follow.Source.REST.Status(ctx)
	if err != nil {
		return err
	}
	if skew := max(sent.Sub(status.Time), time.Until(status.Time)); skew > maxClockSkew {
		s.warn("This host's clock differs from the primary's by %v. Correct it before you start the node: retention, expiry and schedules depend on it.",
			skew.Round(time.Second))
	}
	return nil
}

// checkAuthority refuses a CA that the primary's clients would not trust. Its name proves nothing, because
// two clusters can have the same.
func (s *Switch) checkAuthority(authority []byte) error {
	source := s.Follow.Source
	roots := cmp.Or(source.REST.LearnedRoots(), source.TLS.RootCAs)
	if roots == nil { // the context names no CA
		return nil
	}
	for _, ca := range control.ParseCAs(authority) {
		if _, err := ca.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}); err != nil {
			return fmt.Errorf("the primary's context does not trust the CA of --certs: %w", err)
		}
	}
	return nil
}

// awaitBrokers waits until every broker is up, because each must confirm the read-only mode.
func (s *Switch) awaitBrokers(ctx context.Context) error {
	return s.retry(ctx, func() error {
		nodes, err := s.Follow.Source.REST.Nodes(ctx)
		return cmp.Or(err, BrokersDown(nodes))
	})
}
