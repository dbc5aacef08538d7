// SPDX-License-Identifier: Apache-2.0

package kafkalogin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

func TestTokenIsReusedOnlyUntilItExpires(t *testing.T) {
	expiringIn := func(life time.Duration) string {
		claims := jwt.RegisteredClaims{ExpiresAt: jwt.NewNumericDate(time.Now().Add(life))}
		return must(jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte("key")))
	}
	const lasting = `,"expires_in":86400`
	for name, c := range map[string]struct {
		token, fields string
		requests      int32
	}{
		"exp is ahead":               {expiringIn(24 * time.Hour), "", 1},
		"exp has passed":             {expiringIn(0), "", 2},
		"exp is before expires_in":   {expiringIn(0), lasting, 2},
		"opaque, with expires_in":    {"opaque", lasting, 1},
		"opaque, without expires_in": {"opaque", "", 2},
	} {
		var requests atomic.Int32
		issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			requests.Add(1)
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"access_token":%q%s}`, c.token, c.fields)
		}))
		l := must(directory(t.TempDir()).load("kcat.conf", plaintext+
			"sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.client.id=i\nsasl.oauthbearer.client.secret=s\n"+tokenEndpoint+"="+issuer.URL))
		greeting(t, l)
		greeting(t, l)
		issuer.Close()
		if requests.Load() != c.requests {
			t.Errorf("%s: two logins sent %d requests, want %d", name, requests.Load(), c.requests)
		}
	}
}
