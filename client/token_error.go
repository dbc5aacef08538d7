// SPDX-License-Identifier: Apache-2.0

package client

import "margay.dev/wire/code"

// tokenError reports that the control plane issued no token, so that no broker was dialed.
type tokenError struct {
	address string
	cause   error
}

func (e *tokenError) Error() string { return "get a token from the control plane at " + e.address }
func (e *tokenError) Unwrap() error { return e.cause }

// ControlPlane returns the address that was asked. The command line uses it in its report.
func (e *tokenError) ControlPlane() string { return e.address }

// blameControlPlane rewrites the error of a first connection attempt if the API key was never
// exchanged. The code and class stay the same.
func (c *Client) blameControlPlane(err error) error {
	cached, ok := c.cfg.credential.(*cachedCredential)
	if !ok || c.http == nil {
		return err
	}
	if token, _, _ := cached.cached(); token != "" {
		return err
	}
	why, e := "no response in time", code.From(err)
	if last := cached.failure.Load(); last != nil {
		why = last.Message
	}
	out := code.New(e.Code, "%w: %s", &tokenError{c.cfg.httpURL, err}, why).WithClass(e.Class).Retry(e.RetryAfter)
	out.Details = e.Details
	return out
}
