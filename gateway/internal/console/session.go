// SPDX-License-Identifier: Apache-2.0

package console

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// A session's secret has two halves. Scripts cannot read the half in the cookie. The other half,
// the proof, is in the page's storage, because browsers send cookies to every port of a host.
const proofHeader = "Margay-Session"

const maxSignInBody = 2 * token.MaxSize

// signInRequest has either an API key or token, or the code of a link.
type signInRequest struct {
	Credential string `json:"credential"`
	Code       string `json:"code"`
}

type signInResponse struct {
	access
	Proof string `json:"proof"`
}

func readSignIn(r *http.Request) (in signInRequest, err error) {
	var body []byte
	if r.ContentLength <= maxSignInBody {
		body, err = io.ReadAll(io.LimitReader(r.Body, maxSignInBody+1))
	}
	if r.ContentLength > maxSignInBody || len(body) > maxSignInBody {
		return in, code.New(code.TooLarge, "the body is larger than %d bytes", maxSignInBody)
	}
	if err != nil || json.Unmarshal(body, &in) != nil || (in.Code == "") == (in.Credential == "") {
		return in, code.New(code.BadRequest, "send a JSON object with either credential or code")
	}
	return in, nil
}

func (c *console) signIn(w http.ResponseWriter, r *http.Request) (any, error) {
	in, err := readSignIn(r)
	if err != nil {
		return nil, err
	}
	if err := c.checkInstance(in.Code); err != nil {
		return nil, err
	}
	var l *login
	if in.Code == "" {
		l, err = c.newLogin(r, in.Credential)
	} else if l = c.links.take(in.Code); l == nil {
		err = code.New(code.Unauthenticated, "the sign-in link has expired or was already used")
	}
	if err != nil {
		return nil, err
	}
	c.sessions.take(sessionSecret(r))
	half, proof := rand.Text(), c.newSecret()
	c.sessions.put(half+proof, l)
	setCookie(w, r, half, sessionLife)
	return signInResponse{*l.access.Load(), proof}, nil
}

// resume returns the session's token. A page adds ?renew after the API has refused that token.
func (c *console) resume(_ http.ResponseWriter, r *http.Request) (any, error) {
	if err := c.checkInstance(r.Header.Get(proofHeader)); err != nil {
		return nil, err
	}
	secret, renew := sessionSecret(r), r.URL.Query().Has("renew")
	l := c.sessions.get(secret)
	if l == nil {
		return nil, code.New(code.Unauthenticated, "the session has ended")
	}
	if renew || time.Since(l.access.Load().issued) >= tokenReuse {
		// While the control plane is down, the brokers still accept the previous token.
		switch fresh, err := c.authenticate(r, l.credential); {
		case err == nil:
			l.access.Store(fresh)
		case errors.Is(err, code.Unauthenticated):
			c.sessions.take(secret)
			return nil, code.New(code.Unauthenticated, "the session has ended: its credential expired or was revoked")
		case renew:
			return nil, err
		}
	}
	return l.access.Load(), nil
}

func (c *console) signOut(w http.ResponseWriter, r *http.Request) (any, error) {
	if err := c.checkInstance(r.Header.Get(proofHeader)); err != nil {
		return nil, err
	}
	c.sessions.take(sessionSecret(r))
	setCookie(w, r, "", -time.Second)
	return struct{}{}, nil
}

func sessionSecret(r *http.Request) string {
	cookie, err := r.Cookie(cookieName(r))
	if err != nil {
		return ""
	}
	return cookie.Value + r.Header.Get(proofHeader)
}

// cookieName includes the port, so that two consoles on one host keep separate sessions.
func cookieName(r *http.Request) string { return "margay" + (&url.URL{Host: r.Host}).Port() }

func setCookie(w http.ResponseWriter, r *http.Request, value string, life time.Duration) {
	http.SetCookie(w, &http.Cookie{
		Name: cookieName(r), Value: value, Path: sessionPath, MaxAge: int(life.Seconds()),
		HttpOnly: true, SameSite: http.SameSiteStrictMode,
		Secure: r.TLS != nil || strings.HasPrefix(r.Header.Get("Origin"), "https://"), // behind a TLS proxy
	})
}

// Links and sessions are in the memory of one process, but an address may lead to several. A link's code
// and a session's proof therefore name their process. Any other responds with status 421, and the page
// repeats the request until the load balancer sends it to the right one.

var errOtherInstance = errors.New("the secret is from another process")

// newSecret returns a link's code or a session's proof.
func (c *console) newSecret() string { return c.instance + "." + rand.Text() }

// checkInstance returns errOtherInstance if a secret names another process.
func (c *console) checkInstance(secret string) error {
	if instance, _, named := strings.Cut(secret, "."); named && instance != c.instance {
		return errOtherInstance
	}
	return nil
}

func writeMisdirected(w http.ResponseWriter) {
	// The page shows this only after its last attempt.
	cause := code.New(code.Unauthenticated, "the session has ended: its gateway has restarted, or is not reachable at this address")
	doc := control.NewProblem(cause, "")
	doc.Status, doc.Title = http.StatusMisdirectedRequest, http.StatusText(http.StatusMisdirectedRequest)
	w.Header().Set("Connection", "close") // a balancer of connections chooses again only for a new one
	writeDocument(w, doc)
}
