// SPDX-License-Identifier: Apache-2.0

package s3

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/node/s3test"
	"margay.dev/storage/tier"
	"margay.dev/storage/tier/tiertest"
)

// open requires an endpoint on loopback, so that no test can reach another server.
func open(t *testing.T, endpoint string, cfg Config) *Store {
	t.Helper()
	var err error
	if cfg.Endpoint, err = url.Parse(endpoint); err != nil || cfg.Endpoint.Hostname() != "127.0.0.1" {
		t.Fatalf("the endpoint %s is not on loopback: %v", endpoint, err)
	}
	cfg.Region, cfg.Bucket = "us-east-1", cmp.Or(cfg.Bucket, "history")
	cfg.Credentials = cmp.Or(cfg.Credentials, Credentials{AccessKeyID: "id", SecretAccessKey: "secret"})
	s, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func TestOnSeaweedFS(t *testing.T) {
	t.Parallel()
	server := s3test.Start(t)
	key := Credentials{AccessKeyID: server.AccessKeyID, SecretAccessKey: server.SecretAccessKey}
	tiertest.Conformance(t, func(t *testing.T) tier.Store {
		return open(t, server.Endpoint, Config{Bucket: server.Bucket, Prefix: t.Name(), Credentials: key})
	})
	t.Run("WrongSumIsNoOutage", func(t *testing.T) {
		s := open(t, server.Endpoint, Config{Bucket: server.Bucket, Prefix: t.Name(), Credentials: key})
		if err := s.Put(t.Context(), "x", strings.NewReader("x"), 1, tier.MD5{1}); err == nil || errors.Is(err, tier.ErrUnavailable) {
			t.Errorf("got %v", err)
		}
	})
	t.Run("SameURLOnAnotherServerIsACopy", func(t *testing.T) {
		cfg, owner := Config{Bucket: server.Bucket, Prefix: t.Name(), Credentials: key}, tier.Owner{Cluster: "c"}
		first := open(t, server.Endpoint, cfg)
		second := open(t, serve(t, httputil.NewSingleHostReverseProxy(first.cfg.Endpoint).ServeHTTP), cfg)
		for _, stores := range [][2]*Store{{first, second}, {second, first}} {
			claimed, other := stores[0], stores[1]
			if err := errors.Join(tier.Claim(t.Context(), claimed, owner), tier.CheckOwner(t.Context(), claimed, owner)); err != nil {
				t.Fatal(err)
			}
			if err := tier.CheckOwner(t.Context(), other, owner); !errors.Is(err, tier.ErrMoved) || !strings.Contains(err.Error(), claimed.Endpoint()) {
				t.Errorf("got %v, want an error that names %s", err, claimed.Endpoint())
			}
		}
	})
	t.Run("LifecycleRuleIsFound", func(t *testing.T) { testRuleOnSeaweedFS(t, server) })
	t.Run("WrongSettingsAreNamed", func(t *testing.T) {
		for want, cfg := range map[string]Config{
			`bucket "absent"`:          {Bucket: "absent", Credentials: key},
			`access_key_id "stranger"`: {Bucket: server.Bucket, Credentials: Credentials{AccessKeyID: "stranger", SecretAccessKey: "hush"}},
			"SignatureDoesNotMatch":    {Bucket: server.Bucket, Credentials: Credentials{AccessKeyID: key.AccessKeyID, SecretAccessKey: "hush"}},
		} {
			_, err := tier.ReadOwner(t.Context(), open(t, server.Endpoint, cfg))
			if text := fmt.Sprint(err); errors.Is(err, tier.ErrUnclaimed) || !strings.Contains(text, want) || strings.Contains(text, "hush") {
				t.Errorf("got %v, want %s", err, want)
			}
		}
	})
}

func serve(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func sendObject(w http.ResponseWriter, r *http.Request) {
	http.ServeContent(w, r, "", time.Now(), strings.NewReader("0123456789"))
}

func sendError(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
}

// A short or missing object would be reported as damage, and other bytes as records.
func TestFaultyResponsesAreErrors(t *testing.T) {
	t.Parallel()
	for name, handler := range map[string]http.HandlerFunc{
		"throttled": func(w http.ResponseWriter, _ *http.Request) { sendError(w, http.StatusServiceUnavailable, "SlowDown") },
		"range ignored": func(w http.ResponseWriter, r *http.Request) {
			r.Header.Del("Range")
			sendObject(w, r)
		},
		"broken off": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
			w.Header().Set("Content-Range", "bytes 2-5/10")
			w.Header().Set("Content-Length", "4")
			w.WriteHeader(http.StatusPartialContent)
			_, _ = io.WriteString(w, "23")
		},
	} {
		var requests atomic.Int64
		s := open(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			handler(w, r)
		}), Config{})
		if data, err := s.Get(t.Context(), "x", 2, 4); err == nil || errors.Is(err, tier.ErrNotFound) || requests.Load() > maxAttempts {
			t.Errorf("%s: got %q and %v after %d requests", name, data, err, requests.Load())
		}
	}
}

// acceptOnly serves an object to the key that valid holds, and calls every other one expired.
func acceptOnly(valid *atomic.Value) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.Header.Get("Authorization"), fmt.Sprintf("Credential=%s/", valid.Load())) && r.Header.Get("X-Amz-Security-Token") == "session" {
			sendObject(w, r)
		} else {
			sendError(w, http.StatusBadRequest, "ExpiredToken")
		}
	}
}

func TestRefusedKeysAreFetchedAgain(t *testing.T) {
	file := filepath.Join(t.TempDir(), "source")
	sts := serve(t, func(w http.ResponseWriter, r *http.Request) { // the key's id is the token
		_, _ = fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
			<AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>s</SecretAccessKey>
			<SessionToken>session</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration></Credentials>
			</AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`, r.FormValue("WebIdentityToken"))
	})
	for format, source := range map[string]Credentials{
		"[default]\naws_access_key_id = %s\naws_secret_access_key = s\naws_session_token = session\n": {File: file},
		"%s\n": {TokenFile: file, RoleARN: "arn", STSEndpoint: sts},
	} {
		var valid atomic.Value
		s := open(t, serve(t, acceptOnly(&valid)), Config{Credentials: source})
		for i, key := range []string{"first", "second"} {
			valid.Store(key)
			if err := os.WriteFile(file, fmt.Appendf(nil, format, key), 0o600); err != nil {
				t.Fatal(err)
			}
			_, err := s.Get(t.Context(), "x", 0, 1)
			if err != nil && i > 0 { // the caller's retry
				_, err = s.Get(t.Context(), "x", 0, 1)
			}
			if err != nil {
				t.Errorf("%+v with the %s key: %v", source, key, err)
			}
		}
	}
}

func TestFailedSourceHasNoFallback(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "environment")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "environment")
	endpoint := serve(t, func(_ http.ResponseWriter, r *http.Request) { t.Errorf("got a request for %s", r.URL) })
	dir := t.TempDir()
	other, absent := filepath.Join(dir, "other"), filepath.Join(dir, "absent")
	if err := os.WriteFile(other, []byte("[other]\naws_access_key_id = a\naws_secret_access_key = b\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, source := range []Credentials{{File: other}, {File: absent}, {TokenFile: absent, RoleARN: "arn", STSEndpoint: endpoint}} {
		_, err := open(t, endpoint, Config{Credentials: source}).Get(t.Context(), "x", 0, 1)
		if !strings.Contains(fmt.Sprint(err), dir) || errors.Is(err, tier.ErrNotFound) {
			t.Errorf("%+v: %v", source, err)
		}
	}
}
