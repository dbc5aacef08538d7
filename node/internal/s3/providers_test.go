// SPDX-License-Identifier: Apache-2.0

package s3

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7/pkg/signer"

	"margay.dev/storage/tier"
)

// inMemory is a transport that calls a handler. It opens no socket, and resolves no name.
type inMemory http.HandlerFunc

func (handler inMemory) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	handler(w, r)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

func openInMemory(t *testing.T, host string, cfg Config, handler inMemory) *Store {
	t.Helper()
	cfg.Endpoint = &url.URL{Scheme: "https", Host: host}
	cfg.Region, cfg.Bucket = cmp.Or(cfg.Region, "eu-west-1"), cmp.Or(cfg.Bucket, "history")
	cfg.Credentials = cmp.Or(cfg.Credentials, Credentials{AccessKeyID: "id", SecretAccessKey: "secret"})
	s := &Store{cfg: cfg}
	if err := s.open(handler); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func TestRequestsGoToTheEndpoint(t *testing.T) {
	const regional, private = "s3.eu-west-1.amazonaws.com", "bucket.vpce-1a2b.s3.eu-west-1.vpce.amazonaws.com"
	for _, c := range []struct {
		host string
		cfg  Config
		want string
	}{
		{regional, Config{}, "history." + regional + "/x"},
		{regional, Config{Bucket: "a.b"}, regional + "/a.b/x"},
		{regional, Config{Addressing: PathStyle}, regional + "/history/x"},
		{private, Config{}, "history." + private + "/x"},
		{"s3.xx-new-9.amazonaws.com", Config{Region: "xx-new-9"}, "history.s3.xx-new-9.amazonaws.com/x"},
		{"s3.amazonaws.com", Config{}, "history." + regional + "/x"},
		{"store.test:9000", Config{}, "store.test:9000/history/x"},
		{"store.test:9000", Config{Addressing: VirtualHost}, "history.store.test:9000/x"},
	} {
		synctest.Test(t, func(t *testing.T) { // so that both signatures have the same time
			s := openInMemory(t, c.host, c.cfg, func(w http.ResponseWriter, r *http.Request) {
				want := c.want
				if r.URL.Query().Has("lifecycle") {
					want = strings.TrimSuffix(want, "x")
				}
				if r.URL.Host+r.URL.Path != want || r.Host != r.URL.Host {
					t.Errorf("got %s with the host %s, want %s", r.URL, r.Host, c.want)
				}
				signed := signer.SignV4(*r.Clone(t.Context()), "id", "secret", "", cmp.Or(c.cfg.Region, "eu-west-1"))
				if r.Header.Get("Authorization") != signed.Header.Get("Authorization") {
					t.Errorf("the signature does not fit %s", r.URL)
				}
				sound(w, r)
			})
			if err := errors.Join(put(t, s), get(t, s), s.Delete(t.Context(), "x")); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestOnlyUploadsAskForEncryption(t *testing.T) {
	for _, e := range []Encryption{{}, {Algorithm: "AES256"}, {Algorithm: "aws:kms", KMSKeyID: "alias/a"}} {
		got := map[string]Encryption{}
		s := openInMemory(t, "store.test", Config{Encryption: e}, func(w http.ResponseWriter, r *http.Request) {
			got[r.Method] = Encryption{r.Header.Get("X-Amz-Server-Side-Encryption"), r.Header.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id")}
			sound(w, r)
		})
		if err := errors.Join(put(t, s), get(t, s)); err != nil || got[http.MethodPut] != e || got[http.MethodGet] != (Encryption{}) {
			t.Errorf("with %v: got %v and %v", e, got, err)
		}
	}
}

func TestOneChangeOfANameEachSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var changed time.Time
		s := openInMemory(t, "store.test", Config{}, func(w http.ResponseWriter, r *http.Request) {
			if time.Since(changed) < time.Second {
				sendError(w, http.StatusTooManyRequests, "SlowDown")
				return
			}
			changed = time.Now()
			sound(w, r)
		})
		if err := errors.Join(put(t, s), put(t, s), s.Delete(t.Context(), "x")); err != nil {
			t.Error(err)
		}
		changed = time.Now().Add(time.Hour)
		for _, err := range []error{put(t, s), get(t, s), s.Delete(t.Context(), "x")} {
			if !errors.Is(err, tier.ErrUnavailable) || !strings.Contains(err.Error(), "SlowDown") {
				t.Errorf("in a longer outage: %v", err)
			}
		}
	})
}

func TestKeysOutlastAnOutageOfSTS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var down atomic.Bool
		role := Credentials{TokenFile: writeFile(t, "token"), RoleARN: "arn", STSEndpoint: "https://sts.test"}
		s := openInMemory(t, "store.test", Config{Credentials: role}, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Host != "sts.test":
				sound(w, r)
			case down.Load():
				<-r.Context().Done()
			default:
				fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
					<AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>a</AccessKeyId><SecretAccessKey>s</SecretAccessKey>
					<Expiration>%s</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`,
					time.Now().Add(time.Hour).Format(time.RFC3339))
			}
		})
		for minute := range 105 { // the keys that are renewed in minute 49 last until minute 109
			down.Store(minute > 50)
			began := time.Now()
			if err := get(t, s); err != nil || time.Since(began) > 0 {
				t.Fatalf("in minute %d: got %v after %v", minute, err, time.Since(began))
			}
			time.Sleep(time.Minute)
		}
		time.Sleep(5 * time.Minute)
		if err := get(t, s); !strings.Contains(fmt.Sprint(err), "tier.role_arn") {
			t.Errorf("after the expiry: %v", err)
		}
		down.Store(false)
		if err := get(t, s); err != nil {
			t.Errorf("after the outage: %v", err)
		}
	})
}

// standInForRoles serves keys as EC2, ECS and Pod Identity do.
func standInForRoles(w http.ResponseWriter, r *http.Request) {
	const roles = "GET /latest/meta-data/iam/security-credentials/"
	proof := cmp.Or(r.Header.Get("X-Aws-Ec2-Metadata-Token-Ttl-Seconds"), r.Header.Get("X-Aws-Ec2-Metadata-Token"), r.Header.Get("Authorization"))
	switch r.Method + " " + r.URL.Path + " " + proof {
	case "PUT /latest/api/token 60":
		io.WriteString(w, "instance")
	case roles + " instance":
		io.WriteString(w, "broker\n")
	case roles + "broker instance", "GET /v2/task ", "GET /v1/credentials pod":
		io.WriteString(w, `{"AccessKeyId": "role", "SecretAccessKey": "s", "Token": "session", "Expiration": "2100-01-01T00:00:00Z"}`)
	case "GET /moved ":
		http.Redirect(w, r, "/v2/task", http.StatusFound)
	case "GET /empty ":
		io.WriteString(w, "{}")
	default:
		w.WriteHeader(http.StatusUnauthorized)
	}
}

func TestRolesOfInstancesAndContainers(t *testing.T) {
	var valid atomic.Value
	valid.Store("role")
	bucket, standIn := serve(t, acceptOnly(&valid)), serve(t, standInForRoles)
	for source, fault := range map[Credentials]string{
		{InstanceEndpoint: standIn}:               "",
		{ContainerEndpoint: standIn + "/v2/task"}: "",
		{ContainerEndpoint: standIn + "/v1/credentials", ContainerTokenFile: writeFile(t, "pod\n")}: "",

		{ContainerEndpoint: standIn + "/v1/credentials"}: "status 401",
		{ContainerEndpoint: standIn + "/moved"}:          "status 302",
		{ContainerEndpoint: standIn + "/empty"}:          "no key",
	} {
		err := get(t, open(t, bucket, Config{Credentials: source}))
		if (err == nil) != (fault == "") || !strings.Contains(fmt.Sprint(err), fault) {
			t.Errorf("%+v: got %v, want %q", source, err, fault)
		}
	}
}
