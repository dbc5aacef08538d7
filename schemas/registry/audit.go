// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"errors"
	"fmt"
	"net/http"

	"margay.dev/internal/audit"
	"margay.dev/schemas/registry/internal/state"
	"margay.dev/wire/code"
)

// record begins the audit entry of an authorized request.
func (c *call) record(action, detail string) audit.Finish {
	path := []string{"subjects"}
	if c.subject != "" {
		path = append(path, c.subject)
	}
	finish := c.server.cfg.Audit.Begin(audit.Command{
		Caller:   audit.CallerOf(c.user.claims, c.http.RemoteAddr),
		Action:   action,
		Resource: audit.InNamespace(c.user.tenant, c.user.namespace, path...),
		Detail:   detail,
	})
	return func(err error) { finish(auditResult(err)) }
}

// auditResult converts the registry's refusals to Margay's codes.
func auditResult(err error) error {
	refusal, decided := errors.AsType[*state.Error](err)
	switch {
	case err == nil, errors.Is(err, code.ReadOnly):
		return err
	case !decided: // an attempt may have been stored
		return code.OutcomeUnknown
	case refusal.Code/100 == http.StatusNotFound:
		return code.NotFound
	}
	return code.Conflict
}

func (c *call) deletionDetail() string {
	permanent := fmt.Sprint("permanent=", c.flag("permanent"))
	switch c.number {
	case 0:
		return permanent
	case state.Latest:
		return "version=latest " + permanent
	}
	return fmt.Sprintf("version=%d %s", c.number, permanent)
}

func (u configUpdate) detail() string {
	switch {
	case u.Normalize == nil:
		return "compatibility=" + u.Level
	case u.Level == "":
		return fmt.Sprint("normalize=", *u.Normalize)
	}
	return fmt.Sprintf("compatibility=%s normalize=%t", u.Level, *u.Normalize)
}
