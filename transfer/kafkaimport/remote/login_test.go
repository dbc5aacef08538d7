// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/transfer/kafkalogin"
)

// logIn lists the topics of a broker on loopback, which offers one mechanism and judges its first message.
func logIn(t *testing.T, mechanism, settings string, judge func(message string) (reply string, ok bool)) error {
	t.Helper()
	broker, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	defer broker.Close()
	var admitted atomic.Bool
	broker.Control(func(request kmsg.Request) (kmsg.Response, error, bool) {
		broker.KeepControl()
		switch r := request.(type) {
		case *kmsg.SASLHandshakeRequest:
			response := r.ResponseKind().(*kmsg.SASLHandshakeResponse)
			if r.Mechanism != mechanism {
				response.ErrorCode = kerr.UnsupportedSaslMechanism.Code
			}
			return response, nil, true
		case *kmsg.SASLAuthenticateRequest:
			response := r.ResponseKind().(*kmsg.SASLAuthenticateResponse)
			reply, ok := judge(string(r.SASLAuthBytes))
			response.SASLAuthBytes = []byte(reply)
			if !ok {
				response.ErrorCode = kerr.SaslAuthenticationFailed.Code
			}
			admitted.Store(ok)
			return response, nil, true
		case *kmsg.MetadataRequest:
			if !admitted.Load() {
				t.Error("a request has arrived without a login")
			}
		}
		return nil, nil, false
	})
	file := filepath.Join(t.TempDir(), "client.properties")
	if err := os.WriteFile(file, []byte("security.protocol=SASL_PLAINTEXT\nsasl.mechanism="+mechanism+"\n"+settings), 0o600); err != nil {
		t.Fatal(err)
	}
	login, err := kafkalogin.Load(file, broker.ListenAddrs()[0], os.Getenv, t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	source, err := OpenSource(Endpoint{Login: *login}, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()
	_, err = source.Catalog(t.Context())
	return err
}

func TestOAuthLogsIn(t *testing.T) {
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, secret, _ := r.BasicAuth()
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token":"%s.%s.%s"}`, id, secret, r.FormValue("grant_type"))
	}))
	defer issuer.Close()
	judge := func(message string) (string, bool) { // RFC 7628
		return "", message == "n,,\x01auth=Bearer reader.right.client_credentials\x01pool=p\x01\x01"
	}
	settings := "sasl.oauthbearer.token.endpoint.url=" + issuer.URL +
		"\nsasl.jaas.config=x.OAuthBearerLoginModule required clientId='reader' extension_pool='p' clientSecret="
	if err := logIn(t, "OAUTHBEARER", settings+"'right';", judge); err != nil {
		t.Error(err)
	}
	if err := logIn(t, "OAUTHBEARER", settings+"'wrong';", judge); !HasCode(err, kerr.SaslAuthenticationFailed.Code) {
		t.Errorf("a wrong secret: got %v", err)
	}
}

// signature returns AWS's signature version 4 of the request to connect that a login's fields describe.
func signature(fields map[string]string, secret string) string {
	query := url.Values{}
	for name := range strings.FieldsSeq("Action X-Amz-Algorithm X-Amz-Credential X-Amz-Date X-Amz-Expires X-Amz-Security-Token X-Amz-SignedHeaders") {
		query.Set(name, fields[strings.ToLower(name)])
	}
	request := fmt.Sprintf("GET\n/\n%s\nhost:%s\n\nhost\n%x", query.Encode(), fields["host"], sha256.Sum256(nil))
	date, _, _ := strings.Cut(fields["x-amz-date"], "T")
	scope := []string{date, "eu-west-1", "kafka-cluster", "aws4_request"}
	signed := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", fields["x-amz-date"], strings.Join(scope, "/"), sha256.Sum256([]byte(request)))
	key := []byte("AWS4" + secret)
	for _, part := range append(scope, signed) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(part))
		key = mac.Sum(nil)
	}
	return fmt.Sprintf("%x", key)
}

func TestMSKLogsIn(t *testing.T) {
	profiles := filepath.Join(t.TempDir(), "credentials")
	if err := os.WriteFile(profiles, []byte("[reader]\naws_access_key_id=AKID\naws_secret_access_key=right\naws_session_token=s\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", profiles)
	t.Setenv("AWS_REGION", "eu-west-1")
	t.Setenv("AWS_ACCESS_KEY_ID", "AKID") // the environment comes first, so the machine's role is never asked for
	t.Setenv("AWS_SESSION_TOKEN", "s")
	judge := func(message string) (string, bool) {
		var fields map[string]string
		valid := json.Unmarshal([]byte(message), &fields) == nil && fields["action"] == "kafka-cluster:Connect" &&
			strings.HasPrefix(fields["x-amz-credential"], "AKID/") && fields["x-amz-signature"] == signature(fields, "right")
		return `{"version":"2020_10_22","request-id":"1"}`, valid
	}
	for _, c := range []struct {
		secret, option string
		refused        bool
	}{{secret: "right"}, {secret: "wrong", refused: true}, {secret: "wrong", option: "awsProfileName=reader"}} {
		t.Setenv("AWS_SECRET_ACCESS_KEY", c.secret)
		err := logIn(t, "AWS_MSK_IAM", "sasl.jaas.config=x.IAMLoginModule required "+c.option+";", judge)
		if (c.refused && !HasCode(err, kerr.SaslAuthenticationFailed.Code)) || (!c.refused && err != nil) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
