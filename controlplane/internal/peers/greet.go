// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/controlplane/internal/invite"
	"margay.dev/wire/code"
)

// Path is where a node's control port greets its peers.
const Path = "/internal/peers/v1"

// MemberHandler serves [Path] on a member. It needs no catalog, because a member without a majority
// must still keep its peers from founding.
func MemberHandler(name string, secret SecretFile) http.Handler {
	return greeter(secret, func() greeting { return greeting{Name: name, State: stateMember} })
}

func greeter(secret SecretFile, self func() greeting) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		proof, err := secret.proof(r.TLS, responder)
		switch {
		case secret == "":
			coordinator.WriteProblem(w, code.New(code.PermissionDenied, "it is a member without cluster.secret_file"))
		case err != nil: // the caller is not authenticated, so it does not learn the path
			coordinator.WriteProblem(w, code.New(code.Unavailable, "it cannot use its secret file"))
		case !secret.Proves(r):
			coordinator.WriteProblem(w, code.New(code.Unauthenticated, "%w", errOtherSecret))
		default:
			w.Header().Set(proofHeader, proof)
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(self()) // the peer asks again
		}
	})
}

// greet connects to a peer, and returns its greeting once both sides have proved the secret. The
// connection closes when ctx ends.
func greet(ctx context.Context, secret SecretFile, address string) (conn *invite.Conn, g greeting, err error) {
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
	header, err := conn.Post(ctx, Path, struct{}{}, &g)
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
