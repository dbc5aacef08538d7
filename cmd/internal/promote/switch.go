// SPDX-License-Identifier: Apache-2.0

package promote

import (
	"context"
	"errors"
	"fmt"

	"margay.dev/cmd/internal/standby"
	"margay.dev/wire/code"
)

// ErrNoLongerPlanned means that an earlier promotion cannot count as a planned switch.
var ErrNoLongerPlanned = errors.New("an earlier promotion has ended the copying, and the primary may have accepted writes since")

// Switch configures a planned switch.
type Switch struct {
	// Follow reaches the primary with an operator's key. Its Source.Wait bounds each wait.
	Follow standby.Options
	// NewSite is the address that the primary's refusals name.
	NewSite string
	// Step is called at the start of each step that may take long.
	Step func(what string)

	// Fenced is set by [Run] once the primary may be read-only. A failure never lifts that, because the
	// operator may already have promoted another standby.
	Fenced bool
}

// complete returns once the standby has everything that the primary will ever acknowledge. The result is
// the version of its read-only mode. earlier is the report of an interrupted promotion, or nil.
func (s *Switch) complete(ctx context.Context, d *standby.Dir, earlier *Report) (uint64, error) {
	if earlier != nil {
		return earlier.ReadOnlyVersion, s.confirm(ctx, earlier.ReadOnlyVersion, ErrNoLongerPlanned)
	}
	// This precedes the fence, so that its duration is no outage, and damage can still be copied again. It also
	// proves that the context names this standby's primary.
	s.Step("verifying the copy and catching up with the primary")
	if err := d.Verify(ctx, s.Follow); err != nil {
		return 0, err
	}
	s.Step("making the primary read-only")
	version, err := s.fence(ctx)
	if err != nil {
		return 0, fmt.Errorf("make the primary read-only: %w", err)
	}
	s.Step("copying the last writes")
	if err := d.CatchUp(ctx, s.Follow); err != nil {
		return 0, err
	}
	return version, s.confirm(ctx, version, errors.New("the primary's read-only mode was lifted during the switch"))
}

func (s *Switch) fence(ctx context.Context) (uint64, error) {
	primary := s.Follow.Source
	_, err := primary.REST.SetReadOnly(ctx, s.NewSite)
	s.Fenced = !errors.Is(err, code.PermissionDenied) && !errors.Is(err, code.BadRequest)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, primary.Wait)
	defer cancel()
	status, err := primary.REST.AwaitReadOnly(ctx)
	return status.Version, err
}

// confirm returns lifted unless the primary has been read-only ever since a version.
func (s *Switch) confirm(ctx context.Context, version uint64, lifted error) error {
	status, err := s.Follow.Source.REST.ReadOnly(ctx)
	if err != nil {
		return err
	}
	s.Fenced = status.Enabled
	if !status.Enabled || status.Version != version {
		return lifted
	}
	return nil
}

// retire removes the promoted standby from the primary's list, where it would soon count as silent.
func (s *Switch) retire(ctx context.Context, name string, r *Report) {
	if name == "" {
		return
	}
	if err := s.Follow.Source.REST.ForgetStandby(ctx, name); err != nil && !errors.Is(err, code.NotFound) {
		r.warn("Run `margay standby forget %s` on the old primary, which still lists this standby: %v.", name, err)
	}
}
