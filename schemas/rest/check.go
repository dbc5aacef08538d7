// SPDX-License-Identifier: Apache-2.0

package rest

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"margay.dev/wire/code"
)

// Check reports whether a subject's compatibility level admits a schema, and if not, why. It changes nothing.
func (c *Client) Check(ctx context.Context, subject string, v *Version) (compatible bool, reasons []string, err error) {
	compatible, reasons, err = c.checkAt(ctx, subjectPath(subject)+"/versions", v)
	if !isAbsent(err) {
		return compatible, reasons, err
	}
	versions, listErr := c.Versions(ctx, subject, false)
	switch {
	case errors.Is(listErr, code.NotFound): // a subject's first schema only has to be valid
		_, err = c.parse(ctx, v.source())
		return err == nil, nil, err
	case listErr != nil:
		return false, nil, listErr
	}
	return c.checkEach(ctx, subject, versions, v)
}

// isAbsent reports whether a registry lacks a route, or what the route names.
func isAbsent(err error) bool {
	return errors.Is(err, code.NotFound) || errors.Is(err, code.Unsupported)
}

// checkEach serves a registry that compares with only one version in a request.
func (c *Client) checkEach(ctx context.Context, subject string, versions []int, v *Version) (compatible bool, reasons []string, _ error) {
	level, _, err := c.Setting(ctx, Compatibility, subject)
	if err != nil && !isAbsent(err) {
		return false, nil, err
	}
	rivals := []int{Latest}
	if strings.HasSuffix(level, "_TRANSITIVE") && len(versions) > 1 {
		rivals = append(slices.Clone(versions[:len(versions)-1]), Latest)
	}
	for _, version := range slices.Backward(rivals) {
		compatible, reasons, err = c.checkAt(ctx, versionPath(subject, version), v)
		if !compatible {
			break
		}
	}
	return compatible, reasons, err
}

func (c *Client) checkAt(ctx context.Context, path string, v *Version) (compatible bool, reasons []string, _ error) {
	var verdict struct {
		Compatible *bool    `json:"is_compatible"`
		Messages   []string `json:"messages"`
	}
	err := c.call(ctx, http.MethodPost, "/compatibility"+path+"?verbose=true", v, &verdict)
	switch {
	case errors.Is(err, code.OutcomeUnknown):
		return false, nil, code.New(code.Unavailable, "%s", code.From(err).Message)
	case err != nil:
		return false, nil, err
	case verdict.Compatible == nil:
		return false, nil, code.New(code.Unavailable, "%s does not respond like a schema registry", c)
	}
	return *verdict.Compatible, verdict.Messages, nil
}
