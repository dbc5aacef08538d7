// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"context"
	"net/http"

	"margay.dev/schemas/registry/internal/state"
	"margay.dev/wire/token"
)

// This file limits the reads of a user whose grants in the namespace are all limited to some record keys.
// Such a user needs the subjects of its own logs, the shared subjects, and any schema by its id.

// maySee reports whether the user may read a subject.
func (u *user) maySee(subject string) bool {
	if !u.narrow {
		return true
	}
	log, claims := u.logOf(subject)
	return log == "" || claims.Allows(token.Publish, log) || claims.Allows(token.Subscribe, log) || claims.ConsumeLimits(log) != nil
}

// errHidden is the same whether or not the subject exists.
func errHidden(subject string) error {
	return state.Errorf(forbidden, "the credential is limited to some keys of other logs: subject %q needs a grant on its log", subject)
}

// checkSubject checks the subject in the request's path, if there is one.
func (c *call) checkSubject(ctx context.Context) error {
	switch {
	case c.user.maySee(c.subject):
		return nil
	case c.http.Method == http.MethodGet:
		return c.checkVersion(ctx, c.subject, c.number)
	}
	return errHidden(c.subject)
}

// checkVersion returns nil if the user may read a version. A version that a schema refers to is open to
// all, because a client needs it to use that schema's id.
func (c *call) checkVersion(ctx context.Context, subject string, number int) error {
	if c.user.maySee(subject) {
		return nil
	}
	hidden := errHidden(subject)
	if number <= 0 { // a stored reference has a number
		return hidden
	}
	_, _, err := readKnown(ctx, c, func(st *state.State) (*state.Version, error) {
		v, err := st.Version(subject, number, state.WithDeleted)
		if err != nil {
			return nil, hidden
		}
		for range st.Referrers(v, state.WithDeleted) {
			return v, nil
		}
		return nil, hidden
	})
	return err
}
