// SPDX-License-Identifier: Apache-2.0

package console

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"margay.dev/gateway/internal/recorder"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// tokenReuse is how long a session keeps returning the same token. The gateway holds a client for
// each distinct token, so tabs and reloads should share one.
const tokenReuse = 5 * time.Minute

// login is a credential that the control plane has accepted.
type login struct {
	credential   string // an API key or a token
	tenant, name string
	access       atomic.Pointer[access]
}

// access is what a page needs to call the API.
type access struct {
	Token  string         `json:"token"`
	Caller control.Caller `json:"caller"`
	issued time.Time
}

func (c *console) newLogin(r *http.Request, credential string) (*login, error) {
	credential = strings.TrimSpace(credential)
	if credential == "" || strings.ContainsFunc(credential, unicode.IsControl) {
		return nil, code.New(code.Unauthenticated, "an API key or a token is required")
	}
	a, err := c.authenticate(r, credential)
	if err != nil {
		return nil, err
	}
	l := &login{credential: credential, tenant: a.Caller.Tenant, name: a.Caller.Name}
	l.access.Store(a)
	return l, nil
}

func (c *console) authenticate(r *http.Request, credential string) (*access, error) {
	a := &access{Token: credential, issued: time.Now()}
	if strings.HasPrefix(credential, control.APIKeyPrefix) {
		body, _ := json.Marshal(control.TokenRequest{APIKey: credential}) // only a string
		var t control.TokenResponse
		err := c.call(r, http.MethodPost, "/v1/token", "", body, &t)
		if errors.Is(err, code.Overloaded) { // only invalid keys are throttled
			err = code.New(code.Unauthenticated, "the API key is not valid")
		}
		if err != nil {
			return nil, err
		}
		a.Token = t.Token
	}
	return a, c.call(r, http.MethodGet, "/v1/caller", a.Token, nil, &a.Caller)
}

// call makes an API request in this process, from the same address as r.
func (c *console) call(r *http.Request, method, path, token string, body []byte, out any) error {
	ctx, cancel := context.WithTimeout(r.Context(), 2*control.DefaultTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.RemoteAddr = r.RemoteAddr
	req.Header.Set("Content-Type", "application/json")
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	res := recorder.New()
	c.api.ServeHTTP(res, req)
	return decodeResponse(res.Status, res.Bytes(), out)
}
