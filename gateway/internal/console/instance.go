// SPDX-License-Identifier: Apache-2.0

package console

import (
	"crypto/rand"
	"errors"
	"net/http"
	"strings"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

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
