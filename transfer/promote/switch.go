// SPDX-License-Identifier: Apache-2.0

package promote

import (
	"context"
	"errors"
	"fmt"
	"time"

	"margay.dev/transfer/standby"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// retryPause separates two attempts of a request to the primary.
const retryPause = 200 * time.Millisecond

var (
	// ErrNoLongerPlanned means that an earlier promotion cannot count as a planned switch.
	ErrNoLongerPlanned = errors.New("an earlier promotion has ended the copying, and the primary may have accepted writes since")
	// ErrHandedOver means that another directory has taken over from the primary.
	ErrHandedOver = errors.New("another switch has come first")
)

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

	warnings []string // for the report
}

// complete returns once the standby has everything that the primary will ever acknowledge. The result is
// the primary's order. earlier is the report of an interrupted promotion, or nil. authority is the CA of
// [Options.Certs], or nil.
func (s *Switch) complete(ctx context.Context, d *standby.Dir, h *handover, earlier *Report, authority []byte) (control.ReadOnly, error) {
	if earlier != nil {
		return s.resume(ctx, h, earlier.ReadOnlyVersion, authority)
	}
	if err := s.prepare(ctx, d, h, authority); err != nil {
		return control.ReadOnly{}, err
	}
	s.Step("making the primary read-only")
	order, err := s.fence(ctx, h)
	if err != nil {
		return order, fmt.Errorf("make the primary read-only: %w", err)
	}
	s.Step("copying the last writes")
	if err := d.CatchUp(ctx, s.Follow); err != nil {
		return order, err
	}
	_, err = s.confirm(ctx, h, order.Version, errors.New("the primary's read-only mode was lifted during the switch"))
	return order, err
}

// prepare does all that can precede the fence. Its duration is then no outage, its failure changes nothing
// on the primary, and damage can still be copied again.
func (s *Switch) prepare(ctx context.Context, d *standby.Dir, h *handover, authority []byte) error {
	s.Step("checking the primary")
	if err := s.checkPrimary(ctx, d, h, authority); err != nil {
		return err
	}
	s.Step("verifying the copy and catching up with the primary")
	if err := d.Verify(ctx, s.Follow); err != nil {
		return err
	}
	// The verification may take hours, and proves only that each shard had a leader at its start.
	if err := d.CatchUp(ctx, s.Follow); err != nil {
		return err
	}
	return s.awaitBrokers(ctx)
}

// fence returns once no broker of the primary acknowledges a write.
func (s *Switch) fence(ctx context.Context, h *handover) (control.ReadOnly, error) {
	order, err := s.handOver(ctx, h, 0)
	if err != nil {
		return order, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.Follow.Source.Wait)
	defer cancel()
	// If the mode is lifted and set again meanwhile, the order's version fails the confirmation.
	_, err = s.Follow.Source.REST.AwaitReadOnly(ctx)
	return order, err
}

// resume continues a switch that had copied the last writes under a version of the read-only mode.
func (s *Switch) resume(ctx context.Context, h *handover, version uint64, authority []byte) (control.ReadOnly, error) {
	if _, err := s.confirm(ctx, h, version, ErrNoLongerPlanned); err != nil {
		return control.ReadOnly{}, err
	}
	if err := s.checkAuthority(authority); err != nil {
		return control.ReadOnly{}, err
	}
	return s.handOver(ctx, h, version)
}

// repeat checks that a finished switch has not been abandoned, and applies a changed [Switch.NewSite].
func (s *Switch) repeat(ctx context.Context, done *Report) error {
	if !done.Planned {
		return ErrNoLongerPlanned
	}
	order, err := s.confirm(ctx, &handover{ids: []string{done.Handover}}, done.ReadOnlyVersion, ErrNoLongerPlanned)
	if err != nil || s.NewSite == "" || s.NewSite == order.NewSite {
		return err
	}
	held := order.Handover
	request := control.HandoverRequest{ID: held.ID, Standby: held.Standby, Directory: held.Directory, NewSite: s.NewSite, Version: order.Version}
	if _, err := s.order(ctx, request); err != nil {
		return err
	}
	done.Changes = append(done.Changes, fmt.Sprintf("The old primary's refusals now name %s.", s.NewSite))
	return nil
}

// handOver makes the primary read-only, and has it record this directory. Unless version is zero, the mode
// must have lasted since then.
func (s *Switch) handOver(ctx context.Context, h *handover, version uint64) (control.ReadOnly, error) {
	request, err := h.renew()
	if err != nil {
		return control.ReadOnly{}, err
	}
	request.NewSite, request.Version = s.NewSite, version
	return s.order(ctx, request)
}

// order sends a request. One without an id only sets the mode: the stored report of a switch may have none.
func (s *Switch) order(ctx context.Context, request control.HandoverRequest) (control.ReadOnly, error) {
	rest := s.Follow.Source.REST
	var status control.ReadOnlyStatus
	err := s.retry(ctx, func() (err error) {
		if request.ID != "" {
			status, err = rest.HandOver(ctx, request)
		} else {
			status, err = rest.SetReadOnly(ctx, request.NewSite)
		}
		s.Fenced = s.Fenced || err == nil || code.From(err).Class != code.ClassFatal
		return err
	})
	switch {
	case errors.Is(err, code.AlreadyExists):
		err = fmt.Errorf("%w: %s", ErrHandedOver, code.From(err).Message)
	case errors.Is(err, code.Conflict), err == nil && request.Version != 0 && request.Version != status.Version:
		err = ErrNoLongerPlanned
	}
	return status.ReadOnly, err
}

// confirm returns lifted unless the primary has been read-only ever since a version.
func (s *Switch) confirm(ctx context.Context, h *handover, version uint64, lifted error) (control.ReadOnly, error) {
	order, err := s.readOrder(ctx, h)
	if err == nil && (order.Version == 0 || order.Version != version) {
		err = lifted
	}
	return order, err
}

// readOrder returns the primary's order, or [ErrHandedOver] if that names another directory.
func (s *Switch) readOrder(ctx context.Context, h *handover) (control.ReadOnly, error) {
	var status control.ReadOnlyStatus
	err := s.retry(ctx, func() (err error) {
		status, err = s.Follow.Source.REST.ReadOnly(ctx)
		return err
	})
	if err != nil {
		return control.ReadOnly{}, err
	}
	s.Fenced = status.Enabled
	return status.ReadOnly, h.adopt(status.Handover)
}

// retry calls try until it succeeds or fails permanently, for at most the source's Wait.
func (s *Switch) retry(ctx context.Context, try func() error) error {
	deadline := time.Now().Add(s.Follow.Source.Wait)
	for {
		err := try()
		refusal, coded := errors.AsType[*code.Error](err)
		temporary := errors.Is(err, ErrBrokersDown) || (coded && refusal.Class != code.ClassFatal)
		if !temporary || time.Now().After(deadline) || !wait.Sleep(ctx, retryPause) {
			return err
		}
	}
}

func (s *Switch) warn(format string, args ...any) {
	s.warnings = append(s.warnings, fmt.Sprintf(format, args...))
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
