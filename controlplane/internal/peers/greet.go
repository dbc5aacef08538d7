// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/controlplane/internal/invite"
	"margay.dev/wire/code"
)

// Path is where a node's control port greets its peers.
const Path = "/internal/peers/v1"

const maxQuestion = 1 << 10

// question is the body of a request for a greeting. If it is not zero, the peer first checks that
// Address leads to the asking process, whose [greeting.Run] is Run.
//
// A node asks that before it joins or founds a cluster. Otherwise one that was started under a wrong name
// would replace the stopped member of that name, whose directory the cluster then refuses.
type question struct {
	Address string `json:"address,omitempty"`
	Run     string `json:"run,omitempty"`
}

// check returns [greeting.Unreached].
func (q question) check(ctx context.Context, secret SecretFile) string {
	if q.Address == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	_, g, err := greet(ctx, secret, q.Address, question{})
	if err == nil && g.Run == q.Run {
		return ""
	}
	if err == nil {
		err = errors.New("another process responds")
	}
	return fmt.Sprintf("it does not reach this node at %s (%v): check --name, and this node's entry in --peers", q.Address, err)
}

// MemberHandler serves [Path] on a member. It needs no catalog, because a member without a majority
// must still keep its peers from founding.
func MemberHandler(name string, secret SecretFile) http.Handler {
	return greeter(secret, func() greeting { return greeting{Name: name, State: stateMember} })
}

func greeter(secret SecretFile, self func() greeting) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		proof, err := secret.proof(r.TLS, responder)
		var q question
		switch {
		case secret == "":
			coordinator.WriteProblem(w, code.New(code.PermissionDenied, "it is a member without cluster.secret_file"))
		case err != nil: // the caller is not authenticated, so it does not learn the path
			coordinator.WriteProblem(w, code.New(code.Unavailable, "it cannot use its secret file"))
		case !secret.Proves(r):
			coordinator.WriteProblem(w, code.New(code.Unauthenticated, "%w", errOtherSecret))
		case json.NewDecoder(http.MaxBytesReader(w, r.Body, maxQuestion)).Decode(&q) != nil:
			coordinator.WriteProblem(w, code.New(code.BadRequest, "the body is not a peer's question"))
		default:
			unreached := q.check(r.Context(), secret)
			g := self()
			g.Unreached = unreached
			w.Header().Set(proofHeader, proof)
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(g) // the peer asks again
		}
	})
}

// greet connects to a peer, and returns its greeting once both sides have proved the secret. The
// connection closes when ctx ends.
func greet(ctx context.Context, secret SecretFile, address string, q question) (conn *invite.Conn, g greeting, err error) {
	// No certificate is known yet. The proofs authenticate this connection instead.
	if conn, err = invite.Dial(ctx, address, nil); err != nil {
		return nil, g, err
	}
	state := conn.State()
	proof, err := secret.proof(state, asker)
	if err != nil {
		return nil, g, err
	}
	conn.Header.Set(proofHeader, proof)
	header, err := conn.Post(ctx, Path, q, &g)
	if err != nil {
		return nil, greeting{}, withoutAdvice(err)
	}
	if err := secret.verify(state, responder, header); err != nil {
		return nil, greeting{}, err
	}
	return conn, g, nil
}

// withoutAdvice drops the remedy that an error code carries for clients.
func withoutAdvice(err error) error {
	if refusal, ok := errors.AsType[*code.Error](err); ok {
		return errors.New(refusal.Message)
	}
	return err
}
