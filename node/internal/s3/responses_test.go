// SPDX-License-Identifier: Apache-2.0

package s3

import (
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/wire/wait"
)

const content = "0123456789" // content of every object

func put(t *testing.T, s *Store) error {
	return s.Put(t.Context(), "x", strings.NewReader(content), int64(len(content)), md5.Sum([]byte(content)))
}

func get(t *testing.T, s *Store) error {
	_, err := tier.GetExact(t.Context(), s, "x", 0, int64(len(content)))
	return err
}

// sound responds as a bucket whose listing has eight pages.
func sound(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Method == http.MethodPut:
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum(body)))
	case r.Method == http.MethodDelete:
		w.WriteHeader(http.StatusNoContent)
	case r.URL.Query().Has("lifecycle"):
		sendError(w, http.StatusNotFound, "NoSuchLifecycleConfiguration")
	case r.URL.Query().Has("list-type"):
		page := r.URL.Query().Get("continuation-token") + "x"
		fmt.Fprintf(w, `<ListBucketResult><Contents><Key>a/%s</Key></Contents><IsTruncated>%t</IsTruncated>
			<NextContinuationToken>%[1]s</NextContinuationToken></ListBucketResult>`, page, len(page) < 8)
	default:
		sendObject(w, r)
	}
}

func TestEveryRequestSurvivesA503(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	s := open(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1)%2 == 1 {
			sendError(w, http.StatusServiceUnavailable, "SlowDown")
			return
		}
		sound(w, r)
	}), Config{})
	listed, err := s.List(t.Context(), "a/")
	if err := errors.Join(err, put(t, s), get(t, s), s.Delete(t.Context(), "x")); err != nil || len(listed) != 8 {
		t.Errorf("got %v, and listed %v", err, listed)
	}
}

func TestSilentGetIsRepeated(t *testing.T) {
	t.Parallel()
	for name, sent := range map[string]string{"before the header": "", "in the body": "012"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var requests atomic.Int64
			s := open(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
				if requests.Add(1) > 1 {
					sound(w, r)
					return
				}
				if sent != "" {
					w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
					io.WriteString(w, sent)
					w.(http.Flusher).Flush()
				}
				select {
				case <-r.Context().Done():
				case <-time.After(20 * time.Second):
					t.Error("the client is still waiting")
				}
			}), Config{})
			if err := get(t, s); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestPutNeedsAConfirmation(t *testing.T) {
	for name, c := range map[string]struct {
		etag, encryption, stored string
		ok                       bool
	}{
		"empty 200":           {},
		"empty 200 under KMS": {encryption: "aws:kms"},
		"another object":      {etag: "new", stored: "old"},
		"opaque ETag":         {etag: "new", stored: "new", ok: true},
		"KMS":                 {etag: "new", encryption: "aws:kms", ok: true},
		"MD5 in capitals":     {etag: fmt.Sprintf("%X", md5.Sum([]byte(content))), ok: true},
	} {
		s := open(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodHead {
				w.Header().Set("ETag", c.stored)
				sendObject(w, r)
				return
			}
			w.Header().Set("ETag", c.etag)
			w.Header().Set("X-Amz-Server-Side-Encryption", c.encryption)
		}), Config{})
		body := tier.CheckedBody{Reader: strings.NewReader(content)}
		if err := s.Put(t.Context(), "x", body, int64(len(content)), md5.Sum([]byte(content))); (err == nil) != c.ok {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestExpiringObjectIsRefusedButReadable(t *testing.T) {
	for header, want := range map[string]error{
		`expiry-date="Fri, 23 Dec 2112 00:00:00 GMT", rule-id="tidy"`: tier.ErrExpiring,
		"NotImplemented": nil,
	} {
		s := open(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Amz-Expiration", header)
			sound(w, r)
		}), Config{})
		if _, err := s.Get(t.Context(), tier.OwnerName, 0, 1); err != nil {
			t.Error(err)
		}
		for call, err := range map[string]error{
			"claim":  tier.Claim(t.Context(), s, tier.Owner{Cluster: "c"}),
			"verify": tier.Verify(t.Context(), s, tier.Object{Name: "x", Size: int64(len(content))}),
			"expiry": s.Expiry(),
		} {
			if !errors.Is(err, want) || (err != nil && !strings.Contains(err.Error(), "tidy")) {
				t.Errorf("%s: got %v, want %v", call, err, want)
			}
		}
	}
}

func TestArchivedObjectIsNotBlamedOnTheKey(t *testing.T) {
	s := open(t, serve(t, func(w http.ResponseWriter, _ *http.Request) { sendError(w, http.StatusForbidden, "InvalidObjectState") }), Config{})
	for _, err := range []error{get(t, s), tier.Verify(t.Context(), s, tier.Object{Name: "x", Size: 1})} {
		if !errors.Is(err, tier.ErrArchived) || strings.Contains(err.Error(), "access_key_id") {
			t.Errorf("got %v", err)
		}
	}
}

func writeFile(t *testing.T, text string) string {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestCredentialsFileAsPeopleTypeIt(t *testing.T) {
	var valid atomic.Value
	valid.Store("a#b;c")
	endpoint := serve(t, acceptOnly(&valid))
	for _, text := range []string{
		"[default] # prod\naws_access_key_id = a#b;c # new # key\naws_secret_access_key = #s\naws_session_token = session\t; old",
		"[default]\nAWS_ACCESS_KEY_ID=a#b;c\nAWS_Secret_Access_Key=s\nAWS_SECURITY_TOKEN=session\n",
		"\ufeff[default]\r\n  aws_access_key_id: a#b;c \r\n  aws_secret_access_key: s\r\n  aws_session_token: \"session\" # x\r\n",
	} {
		if err := get(t, open(t, endpoint, Config{Credentials: Credentials{File: writeFile(t, text)}})); err != nil {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestSlowUploadReportsItsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := strings.Repeat("x", 1<<20)
		sum := md5.Sum([]byte(data))
		s := openInMemory(t, "store.test", Config{Lifecycle: IgnoreLifecycle}, func(w http.ResponseWriter, r *http.Request) {
			for err := error(nil); err == nil; _, err = io.CopyN(io.Discard, r.Body, wait.Step) {
				time.Sleep(time.Second)
			}
			w.Header().Set("ETag", fmt.Sprintf(`"%x"`, sum))
		})
		ctx, cancel := wait.WithStallTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := s.Put(ctx, "x", strings.NewReader(data), int64(len(data)), sum); err != nil {
			t.Error(err)
		}
	})
}

func TestEveryRequestSurvivesARequestTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int64
		refusal := "RequestTimeout"
		s := openInMemory(t, "store.example", Config{}, func(w http.ResponseWriter, r *http.Request) {
			if requests.Add(1)%2 == 1 {
				sendError(w, http.StatusBadRequest, refusal)
				return
			}
			sound(w, r)
		})
		_, err := s.List(t.Context(), "a/")
		if err := errors.Join(err, put(t, s), get(t, s), s.Delete(t.Context(), "x")); err != nil {
			t.Error(err)
		}
		refusal = "InvalidArgument"
		requests.Store(0)
		if err := get(t, s); !strings.Contains(fmt.Sprint(err), refusal) {
			t.Errorf("a lasting refusal: got %v", err)
		}
	})
}
